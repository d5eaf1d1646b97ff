//! `broker queue`, from the creation of a queue to its deletion.

use std::process::{Command, Output, Stdio};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};

use crate::support::{self, Shell, text, until};

/// A worker that runs a shell script.
fn worker(shell: &Shell, flags: &str, script: &str) -> Command {
    let mut command = shell.command(&format!("queue work {flags}"), b"");
    command.args(["--", "sh", "-c", script]);
    command
}

fn work(shell: &Shell, flags: &str, script: &str) -> Output {
    let output = support::output(&mut worker(shell, flags, script));
    assert!(output.status.success(), "{output:?}");
    output
}

/// The numbers of waiting, delayed, running and failed jobs.
fn counts(shell: &Shell, queue: &str) -> Value {
    let shown = shell.json(&format!("queue describe {queue}"));
    json!(["waiting", "delayed", "running", "failed"].map(|name| &shown[name]))
}

fn jobs(shell: &Shell, words: &str) -> Vec<String> {
    let shown = shell.json(&format!("queue jobs {words}"));
    let line = |job: &Value| format!("{} {} {}", job["offset"], job["state"], job["value"]).replace('"', "");
    shown["jobs"].as_array().unwrap().iter().map(line).collect()
}

#[test]
fn a_job_fails_with_its_reason_is_redriven_and_leaves_with_its_queue() {
    let shell = Shell::start();
    shell.fails("queue send mail hello", "queue 'mail' does not exist");
    shell.fails("queue create mail --attempts 0", "invalid --attempts: use 1 to 1000, or unlimited");
    assert_eq!(shell.ok("topic list"), "");

    assert_eq!(shell.json("queue create mail --attempts 2 --backoff 0")["created"], true);
    let again = shell.json("queue create mail --lock 1s");
    let settings = ["attempts", "backoff_ms", "lock_ms", "max_fetch"].map(|name| &again["settings"][name]);
    assert_eq!(json!([again["created"], settings]), json!([false, [2, 0, 1_000, 1]]));
    shell.fails("queue create mail --partitions 2", "already exists with a different number of partitions");

    shell.ok("queue send mail good bad");
    let script = r#"job=$(cat); echo "$job $JOB_ID $JOB_ATTEMPT"; [ "$job" = good ] || { printf 'first\nno such user\n' >&2; exit 3; }"#;
    assert_eq!(text(&work(&shell, "mail -n 3", script).stdout), "good 0:0 1\nbad 0:1 1\nbad 0:1 2\n");
    until("the job is a dead letter", || {
        let letter = shell.ok("consume mail.dead --from-beginning -f %v~%h");
        letter.contains("__dlq.errors.reason=exit status 3: first | no such user").then_some(())
    });
    until("it counts as failed", || (counts(&shell, "mail") == json!([0, 0, 0, 1])).then_some(()));

    shell.ok("queue redrive mail");
    assert_eq!(counts(&shell, "mail"), json!([1, 0, 0, 0]));
    assert_eq!(shell.json("queue list")["queues"][0]["name"], "mail");

    shell.ok("group reset-offsets audit --topic mail --to earliest");
    shell.fails("queue delete mail", "group 'audit' also reads topic 'mail'");
    shell.ok("group delete audit");
    assert_eq!(shell.json("queue delete mail")["topics"], json!(["mail", "mail.dead"]));
    assert_eq!([shell.ok("topic list"), shell.ok("group list")], ["", ""]);
    shell.fails("queue delete mail", "does not exist");
    assert_eq!(shell.json("queue create mail")["settings"]["attempts"], 5);
    assert_eq!(counts(&shell, "mail"), json!([0, 0, 0, 0]));
}

#[test]
fn names_that_are_taken_and_dead_letter_topics_that_cannot_work_are_refused() {
    let shell = Shell::shared();
    shell.ok("topic create orders");
    shell.fails("queue create orders", "topic 'orders' exists, and is not a queue");
    shell.fails("queue delete orders", "queue 'orders' does not exist");
    shell.ok("group reset-offsets readers --topic orders --to earliest");
    shell.fails("queue create readers", "is the name of a consumer group");

    shell.ok("queue create taken");
    let alter = |topic| format!("group alter taken -c errors.deadletterqueue.topic.name={topic}");
    shell.fails(&alter("absent"), "topic 'absent' does not exist");
    shell.fails(&alter("taken"), "would come back as a job");
    shell.fails(&alter("orders"), "does not accept dead letters");

    shell.ok("queue send taken job");
    let mut missing = shell.command("queue work taken", b"");
    let output = support::output(missing.args(["--", "/no/such/program"]));
    assert!(text(&output.stderr).contains("cannot run '/no/such/program'") && !output.status.success());
    assert_eq!(text(&work(&shell, "taken -n 1", "echo $JOB_ATTEMPT").stdout), "1\n");
}

#[test]
fn a_scheduled_job_can_be_seen_and_cancelled_and_a_postponed_one_keeps_its_attempts() {
    let shell = Shell::shared();
    shell.ok("queue create timed --attempts 2");
    shell.ok("queue send timed now");
    shell.ok("queue send timed --delay 2d later");
    shell.ok("queue send timed unwanted");
    assert_eq!(jobs(&shell, "timed"), ["0 waiting now", "1 scheduled later", "2 waiting unwanted"]);
    assert_eq!(jobs(&shell, "timed --state scheduled"), ["1 scheduled later"]);

    shell.ok("queue cancel timed 0:2");
    shell.fails("queue cancel timed 0:2", "already finished or cancelled");
    shell.fails("queue cancel timed 0:3", "no such record");
    let postponing = "timed -n 3 --postpone-status 75 --postpone-for 1ms";
    assert_eq!(text(&work(&shell, postponing, "cat; echo $JOB_ATTEMPT; exit 75").stdout), "now1\n".repeat(3));
    work(&shell, "timed -n 1", "true");

    assert_eq!(counts(&shell, "timed"), json!([0, 1, 0, 0]));
    shell.ok("queue cancel timed 0:1");
    assert_eq!((counts(&shell, "timed"), jobs(&shell, "timed")), (json!([0, 0, 0, 0]), vec![]));
}

#[test]
fn a_worker_renews_its_locks_and_finishes_its_running_jobs_at_sigterm() {
    let shell = Shell::shared();
    shell.ok("queue create slow --lock 3s --backoff 0");
    shell.ok("queue send slow a b c");
    let gate = tempfile::tempdir().unwrap();
    let script = format!("cat; until [ -e {}/open ]; do sleep 0.1; done", gate.path().display());
    let running =
        support::spawn(worker(&shell, "slow -c 2", &script).stdout(Stdio::piped()).stderr(Stdio::null()));

    // The third job waits for longer than a lock lasts.
    until("two jobs run", || (counts(&shell, "slow") == json!([1, 0, 2, 0])).then_some(()));
    let age = || shell.json("queue describe slow")["oldest_waiting_ms"].as_u64().unwrap();
    let begun = age();
    until("the locks have been renewed", || (age() > begun + 3_500).then_some(()));
    assert_eq!(jobs(&shell, "slow"), ["0 running a", "1 running b", "2 waiting c"]);
    shell.fails("queue cancel slow 0:0", "a worker is running the job");
    shell.fails("queue delete slow", "has workers");

    kill_process(Pid::from_child(&running), Signal::TERM).unwrap();
    std::fs::write(gate.path().join("open"), "").unwrap();
    let output = running.wait_with_output().unwrap();
    assert!(output.status.success() && output.stdout.len() == 2, "{output:?}");
    assert_eq!(jobs(&shell, "slow"), ["2 waiting c"]);

    let output = work(&shell, "slow -n 1 --timeout 100ms", "sleep 100");
    assert!(
        text(&output.stderr).contains("job 0:2 failed after 1 attempt: killed after --timeout"),
        "{output:?}"
    );
}
