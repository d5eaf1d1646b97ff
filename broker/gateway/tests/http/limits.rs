//! Host names, size limits, and the shares of clients.

use manager_metadata::Setting;

use super::*;

async fn status_of(stream: &mut TcpStream) -> String {
    let mut start = [0; "HTTP/1.1 200".len()];
    timeout(DEADLINE, stream.read_exact(&mut start)).await.expect("in time").expect("a response");
    String::from_utf8_lossy(&start[9..]).into_owned()
}

#[tokio::test]
async fn only_allowed_host_names_are_accepted() {
    let server = Server::with_lines().await;
    let pages = [
        ("GET /topics", "200"),
        ("GET /", "200"),
        ("PUT /topics", "405"),
        ("PUT /", "405"),
        ("GET /no", "404"),
    ];
    for (page, status) in pages {
        for (host, status) in [("queue.allowed.example:8001", status), ("other.example", "403")] {
            let request = format!("{page} HTTP/1.1\r\nHost: {host}\r\n\r\n");
            assert_eq!(
                status_of(&mut server.open_from(1, request.as_bytes()).await).await,
                status,
                "{page}, {host}"
            );
        }
    }
}

#[tokio::test]
async fn a_message_may_be_as_large_as_its_topic_allows() {
    let server = Server::with_lines().await;
    server.broker.choose(Setting::MaxMessageBytes(3_000_000)).await;
    assert_eq!(server.post("/topics/lines/messages", &"x".repeat(2_999_900)).await.0, 201);
    for length in [2_999_990, 3_000_001] {
        let (status, response) = server.post("/topics/lines/messages", &"x".repeat(length)).await;
        assert!(status == 413 && response.to_string().contains("max.message.bytes=3000000"), "{response}");
    }
    for (length, status) in [(2_000_000, "201"), (20_000_000, "413")] {
        let head = "POST /topics/lines/messages HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked";
        let request = format!("{head}\r\n\r\n{length:x}\r\n{}\r\n0\r\n\r\n", "x".repeat(length));
        assert_eq!(status_of(&mut server.open_from(1, request.as_bytes()).await).await, status);
    }
}

#[tokio::test]
#[cfg_attr(target_os = "macos", ignore = "needs the loopback address 127.0.0.2")]
async fn a_client_that_does_not_read_its_responses_delays_only_itself() {
    let server = Server::with_lines().await;
    server.register("reader").await;
    // As JSON, this is 6 MB.
    assert_eq!(server.post("/topics/lines/messages", &"\0".repeat(1_000_000)).await.0, 201);
    let request = b"GET /topics/lines/messages?consumer=reader HTTP/1.1\r\nHost: h\r\n\r\n";
    let mut unread = Vec::new();
    for _ in 0..11 {
        let mut stream = server.open_from(2, request).await;
        assert_eq!(status_of(&mut stream).await, "200");
        unread.push(stream);
    }
    // Its share is used up, and these are more than may read at the same time.
    let mut waiting = Vec::new();
    for _ in 0..9 {
        waiting.push(server.open_from(2, request).await);
    }
    assert_eq!(server.read("consumer=reader").await.0[0].len(), 1_000_000);
    drop(unread);
    for mut stream in waiting {
        assert_eq!(status_of(&mut stream).await, "200");
    }
}

#[tokio::test]
#[cfg_attr(target_os = "macos", ignore = "needs the loopback address 127.0.0.2")]
async fn a_client_that_does_not_send_its_bodies_delays_only_itself() {
    let server = Server::with_lines().await;
    server.broker.choose(Setting::MaxMessageBytes(8_000_000)).await;
    let head = b"POST /topics/lines/messages HTTP/1.1\r\nHost: h\r\nContent-Length: 7000000\r\n\r\n";
    let mut stalled = Vec::new();
    for _ in 0..30 {
        stalled.push(server.open_from(2, head).await);
    }
    assert_eq!(server.post("/topics/lines/messages", &"x".repeat(7_000_000)).await.0, 201);
}

#[tokio::test]
#[cfg_attr(target_os = "macos", ignore = "needs the loopback address 127.0.0.2")]
async fn waiting_consumers_leave_room_for_other_requests_and_all_get_the_next_message() {
    // One thread builds all responses side by side, so the first deadline covers the work for every consumer.
    // The 20 consumers that this limit allows still outnumber the watches, the calls and the readers.
    let limits = HttpLimits { connections: 40, ..LIMITS };
    let server = Server::start_with(FakeBroker::with_lines(Commits::AtOnce), None, limits).await;
    server.register("reader").await;
    let request = b"GET /topics/lines/messages?consumer=reader&wait_ms=30000 HTTP/1.1\r\nHost: h\r\n\r\n";
    let mut waiting = Vec::new();
    for _ in 0..20 {
        waiting.push(server.open_from(1, request).await);
    }
    let problems = || server.gateway.usage().iter().filter_map(|usage| usage.problem()).collect::<Vec<_>>();
    let all_wait = async {
        while problems().is_empty() {
            tokio::task::yield_now().await;
        }
    };
    timeout(DEADLINE, all_wait).await.expect("they wait");
    assert!(problems()[0].starts_with("has reached its limit of 20 waiting HTTP consumers of one client"));
    assert_eq!(status_of(&mut server.open_from(1, request).await).await, "503");
    waiting.push(server.open_from(2, request).await);

    // The response to the watch is too large to be read.
    assert_eq!(server.post("/topics/lines/messages", &"x".repeat(70_000)).await.0, 201);
    for mut stream in waiting {
        let mut response = Vec::new();
        timeout(DEADLINE, stream.read_to_end(&mut response)).await.expect("in time").expect("a response");
        assert!(response.starts_with(b"HTTP/1.1 200") && response.len() > 70_000);
    }
    assert_eq!(problems(), [""; 0]);
}

#[tokio::test]
#[cfg_attr(target_os = "macos", ignore = "needs the loopback addresses 127.0.0.2 and 127.0.0.3")]
async fn an_address_that_does_not_read_a_large_list_gets_no_further_one() {
    let server = Server::with_lines().await;
    let request = b"GET /large HTTP/1.1\r\nHost: h\r\n\r\n";
    let mut unread = server.open_from(2, request).await;
    assert_eq!(status_of(&mut unread).await, "200");
    assert_eq!(status_of(&mut server.open_from(2, request).await).await, "503");
    assert_eq!(status_of(&mut server.open_from(3, request).await).await, "200");
    assert_eq!(
        status_of(&mut server.open_from(2, b"GET /topics HTTP/1.1\r\nHost: h\r\n\r\n").await).await,
        "200"
    );
    drop(unread);
    let again = async { while status_of(&mut server.open_from(2, request).await).await != "200" {} };
    timeout(DEADLINE, again).await.expect("its memory is free again");
}
