//! The flags and exit codes of the `manager` binary, which are a contract.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::process::{Command, Output, Stdio};

fn manager(arguments: &[&str]) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_manager"));
    command.args(arguments).output().expect("the binary of this package can be run")
}

fn serve(id: &str, managers: &str) -> Output {
    let dir = tempfile::tempdir().expect("a temporary directory can be made");
    let data = dir.path().join("data");
    let data = data.to_str().expect("temporary directories have plain names");
    let (listen, http) = ("127.0.0.1:0", "127.0.0.1:0");
    manager(&[
        "serve",
        "--id",
        id,
        "--listen",
        listen,
        "--http",
        http,
        "--managers",
        managers,
        "--data",
        data,
    ])
}

fn stderr(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

#[test]
fn wrong_usage_exits_with_2_and_says_what_to_write() {
    let output = manager(&["serve"]);
    assert_eq!(output.status.code(), Some(2));
    for flag in ["--id", "--listen", "--managers", "--data"] {
        assert!(stderr(&output).contains(flag), "{}", stderr(&output));
    }
    for (list, hint) in [
        ("", "the list is empty"),
        ("127.0.0.1:7101", "has no '='"),
        ("101=127.0.0.1:http", "port"),
        ("101=a:1,101=b:1", "listed twice"),
    ] {
        let output = serve("101", list);
        assert_eq!(output.status.code(), Some(2), "{list}");
        assert!(stderr(&output).contains(hint), "{list}: {}", stderr(&output));
    }
    assert_eq!(serve("one", "1=a:1").status.code(), Some(2));
    let output = manager(&["rebalance"]);
    assert!(output.status.code() == Some(2) && stderr(&output).contains("--dry-run"), "{}", stderr(&output));
}

#[test]
fn a_manager_that_is_not_in_its_own_list_does_not_start() {
    let output = serve("104", "101=127.0.0.1:7101,102=127.0.0.1:7102");
    assert_eq!(output.status.code(), Some(2));
    assert!(stderr(&output).contains("manager 104 is not in the list of managers"), "{}", stderr(&output));
}

#[test]
fn help_shows_an_example_on_standard_output() {
    let output = manager(&["serve", "--help"]);
    assert_eq!(output.status.code(), Some(0));
    let help = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(help.contains("manager serve --id 101 --listen 127.0.0.1:7101"), "{help}");
}

#[test]
fn a_manager_says_when_it_is_ready_and_stops_cleanly_on_sigterm() {
    let dir = tempfile::tempdir().expect("a temporary directory can be made");
    let mut running = Command::new(env!("CARGO_BIN_EXE_manager"))
        .args(["serve", "--id", "101", "--listen", "127.0.0.1:0", "--http", "127.0.0.1:0"])
        .args(["--managers", "101=127.0.0.1:7101", "--data"])
        .arg(dir.path().join("data"))
        .env("RUST_LOG", "off")
        .stderr(Stdio::piped())
        .spawn()
        .expect("the binary of this package can be run");
    let mut stderr = BufReader::new(running.stderr.take().expect("stderr is piped"));
    let mut ready = String::new();
    stderr.read_line(&mut ready).expect("a line comes or the process ends");
    let killed = Command::new("sh").arg("-c").arg(format!("kill -TERM {}", running.id())).status();
    assert!(killed.is_ok_and(|status| status.success()));
    let mut rest = String::new();
    stderr.read_to_string(&mut rest).expect("the rest of the log is text");
    let status = running.wait().expect("the process can be waited for");
    assert!(ready.starts_with("manager 101 is ready: peers on 127.0.0.1:"), "{ready}{rest}");
    assert!(ready.contains("http://127.0.0.1:"), "{ready}");
    assert_eq!(status.code(), Some(0), "{rest}");
    assert!(rest.contains("manager 101 is stopping"), "{rest}");
}

/// `flotilla cluster partitions --problems | head` ended with a panic in a large cluster.
#[test]
fn a_reader_that_has_seen_enough_is_no_error() {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port is free");
    let mut asking = Command::new(env!("CARGO_BIN_EXE_manager"))
        .args([
            "partitions",
            "--problems",
            "--json",
            "--http",
            &listener.local_addr().expect("it is bound").to_string(),
        ])
        .stdout(Stdio::piped())
        .spawn()
        .expect("the binary of this package can be run");
    drop(asking.stdout.take());
    let (mut asked, _) = listener.accept().expect("the command asks");
    let request = BufReader::new(&asked).lines().map_while(Result::ok);
    assert!(request.take_while(|line| !line.is_empty()).count() > 0);
    let status = serde_json::json!({
        "problems": [], "manager": 101, "leader": 101, "managers_up": [101], "managers_down": [],
        "brokers": [], "partition_count": 0, "moving": null, "partitions": [], "problem_details": [],
    });
    asked
        .write_all(format!("HTTP/1.1 200 OK\r\n\r\n{status}").as_bytes())
        .expect("the command reads the answer");
    drop(asked);
    assert_eq!(asking.wait().expect("the process can be waited for").code(), Some(0));
}

#[test]
fn a_token_file_that_cannot_be_used_is_named_with_the_reason() {
    let output = manager(&["drain", "2", "--token-file", "no-such-file"]);
    assert_eq!(output.status.code(), Some(1));
    assert!(stderr(&output).contains("cannot use no-such-file: No such file"), "{}", stderr(&output));
}

/// The command made a certificate that no client accepted.
#[test]
fn a_certificate_is_for_a_host_without_a_port() {
    let output = manager(&["certs", "node", "1", "--host", "*.example,::1,10.0.0.1:9092"]);
    assert_eq!(output.status.code(), Some(2));
    assert!(stderr(&output).contains("invalid value '10.0.0.1:9092'"), "{}", stderr(&output));
}

/// Such a certificate let one node speak as another.
#[test]
fn a_certificate_does_not_get_the_name_of_another_node() {
    let parent = tempfile::tempdir().unwrap();
    let dir = parent.path().join("certs");
    let dir = dir.to_str().unwrap();
    assert!(manager(&["certs", "init", "--dir", dir]).status.success());
    for host in ["node-2.Flotilla.internal", "*.flotilla.internal"] {
        let output = manager(&["certs", "node", "1", "--dir", dir, "--host", host]);
        assert!(stderr(&output).contains(&format!("cannot contain the name '{host}'")), "{output:?}");
    }
}

#[test]
fn the_key_of_the_authority_is_outside_the_directory_that_nodes_get() {
    let parent = tempfile::tempdir().unwrap();
    let dir = parent.path().join("certs");
    let certs = |words: &[&str]| {
        manager(&[&["certs"], words, &["--dir", dir.to_str().unwrap()]].concat()).status.success()
    };

    assert!(certs(&["init"]));
    assert_eq!(std::fs::read_dir(&dir).unwrap().count(), 1, "only ca.pem");
    assert!(certs(&["node", "1"]));

    // An authority of an earlier version has its key in the directory.
    std::fs::rename(parent.path().join("certs-ca.key"), dir.join("ca.key")).unwrap();
    assert!(certs(&["node", "2"]));
}

#[test]
fn log_verify_refuses_a_directory_that_is_none_of_ours() {
    let dir = tempfile::tempdir().expect("a temporary directory can be made");
    let output =
        manager(&["log", "verify", dir.path().to_str().expect("temporary directories have plain names")]);
    assert_eq!(output.status.code(), Some(2));
    assert!(stderr(&output).contains("was started with"), "{}", stderr(&output));
}

#[test]
fn closed_pipes_do_not_change_the_exit_code() {
    let dir = tempfile::tempdir().expect("a temporary directory can be made");
    for (line, code) in [
        ("certs init", 0),
        ("certs node 1 --host *.queue.example", 0),
        ("certs client ann", 0),
        ("completions bash", 0),
        ("certs node 1 --dir absent", 1),
        ("log verify absent", 2),
        ("log recover absent --lost 1 --no-broker", 2),
    ] {
        let closed = || std::io::pipe().expect("a pipe").1;
        let mut command = Command::new(env!("CARGO_BIN_EXE_manager"));
        command.args(line.split(' ')).current_dir(&dir).stdout(closed()).stderr(closed());
        assert_eq!(command.status().expect("it runs").code(), Some(code), "{line}");
    }
}
