//! Panics and shutdown. A test that may end its process runs in a child process.

use std::process::Command;
use std::sync::Arc;

use super::*;

/// Runs the calling test again in a child process, where it runs `server`. Returns its exit code and standard error.
fn in_child_process(server: impl Future<Output = ()>) -> (Option<i32>, String) {
    const IS_CHILD: &str = "FLOTILLA_TEST_IS_CHILD";
    if std::env::var_os(IS_CHILD).is_some() {
        ServerRuntime::new().unwrap().run(server);
        std::process::exit(0);
    }
    let child = Command::new(std::env::current_exe().unwrap())
        .args([std::thread::current().name().unwrap(), "--exact", "--nocapture"])
        .env(IS_CHILD, "1")
        .output()
        .unwrap();
    let stderr = String::from_utf8(child.stderr).unwrap();
    assert!(stderr.contains("on purpose"), "the panic is printed: {stderr}");
    (child.status.code(), stderr)
}

fn fail() {
    panic!("on purpose");
}

#[test]
fn the_panic_of_a_background_task_ends_the_process_and_names_the_task() {
    let (code, stderr) = in_child_process(async {
        let tasks = BackgroundTasks::default();
        tasks.spawn("retention", async { fail() });
        tasks.tracker.close();
        tasks.tracker.wait().await;
    });
    assert_eq!(code, Some(70), "{stderr}");
    let expected = format!("error: the background task 'retention' panicked at {}:", file!());
    assert!(stderr.lines().last().unwrap().starts_with(&expected), "{stderr}");
}

#[test]
fn a_task_without_a_name_ends_the_process_whichever_task_has_spawned_it() {
    let (code, stderr) = in_child_process(async {
        let _ = tokio::spawn(isolated(async { tokio::spawn(async { fail() }).await })).await;
    });
    assert_eq!(code, Some(70), "{stderr}");
    assert!(stderr.contains(&format!("error: a background task panicked at {}:", file!())), "{stderr}");
}

#[test]
fn isolated_tasks_blocking_work_and_other_runtimes_do_not_end_the_process() {
    let (code, stderr) = in_child_process(async {
        assert!(tokio::spawn(isolated(async { fail() })).await.unwrap_err().is_panic());
        assert!(tokio::task::spawn_blocking(fail).await.unwrap_err().is_panic());
        let other = tokio::runtime::Runtime::new().unwrap();
        assert!(other.spawn(async { fail() }).await.unwrap_err().is_panic());
        other.shutdown_background();
    });
    assert_eq!(code, Some(0), "{stderr}");
}

#[cfg(feature = "http")]
#[test]
fn the_panic_of_an_http_handler_closes_only_its_connection() {
    use axum::routing::get;

    use crate::http::client::{HttpClient, Tls};
    use crate::http::{ConnectionLimits, HttpServer};

    let (code, stderr) = in_child_process(async {
        let routes = axum::Router::new().route("/fail", get(async || fail())).route("/", get(async || "ok"));
        let limits = ConnectionLimits::default();
        let server = HttpServer::serve(([127, 0, 0, 1], 0).into(), routes, limits, None).await.unwrap();
        let (client, address) = (HttpClient::new(Tls::Off, 100), server.address().try_into().unwrap());
        assert!(client.send(&address, "GET", "/fail", None).await.is_err());
        assert_eq!(client.send(&address, "GET", "/", None).await.unwrap().body, "ok");
    });
    assert_eq!(code, Some(0), "{stderr}");
}

#[tokio::test]
async fn stopped_tasks_have_dropped_what_they_held() {
    let (tasks, shared) = (BackgroundTasks::default(), Arc::new(()));
    let held = shared.clone();
    tasks.spawn("endless", async move {
        std::future::pending::<()>().await;
        drop(held);
    });
    tokio::task::yield_now().await;
    assert_eq!(Arc::strong_count(&shared), 2);
    tasks.stop().await;
    assert_eq!(Arc::strong_count(&shared), 1);
}
