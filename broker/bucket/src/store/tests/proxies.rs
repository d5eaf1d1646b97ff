//! Proxies. The host `store.invalid` does not exist, so only the proxy can answer for it.

use super::mock::{AWS_KEYS, Mock, assert_contains, open, refused, unavailable};

#[tokio::test]
async fn a_plain_request_is_forwarded_with_the_password_of_the_proxy() {
    let proxy = Mock::always(200, "x").await;
    let address = format!("http://ann:p@ss@127.0.0.1:{}", proxy.port);
    let store =
        open("http://store.invalid/b", None, &[AWS_KEYS[0], AWS_KEYS[1], ("HTTP_PROXY", &address)]).unwrap();

    assert_eq!(store.get("k", 0..1).await.unwrap(), "x");

    assert_eq!(proxy.lines(), ["GET http://store.invalid/b/k"]);
    assert_eq!(proxy.seen()[0].header("proxy-authorization"), "Basic YW5uOnBAc3M=");
    assert_contains(proxy.seen()[0].header("user-agent"), "flotilla/");
    assert!(!format!("{store:?}").contains("YW5u"));
}

#[tokio::test]
async fn a_refusing_proxy_is_named_without_its_password() {
    let proxy = Mock::always(407, "").await;
    let address = format!("http://ann:hidden@127.0.0.1:{}", proxy.port);
    let variables = [AWS_KEYS[0], AWS_KEYS[1], ("HTTP_PROXY", &address), ("HTTPS_PROXY", &address)];

    let tunnelled = refused(open("https://store.invalid/b", None, &variables).unwrap().delete("k").await);
    let forwarded = refused(open("http://store.invalid/b", None, &variables).unwrap().delete("k").await);

    assert_eq!(proxy.lines()[0], "CONNECT store.invalid:443");
    assert_eq!(proxy.seen()[0].header("proxy-authorization"), "Basic YW5uOmhpZGRlbg==");
    assert_contains(&tunnelled, "password of the proxy in HTTPS_PROXY");
    assert_contains(&forwarded, "password of the proxy in HTTP_PROXY");
    for why in [tunnelled, forwarded] {
        assert_contains(&why, &format!("store.invalid (through the proxy 127.0.0.1:{})", proxy.port));
        assert!(!why.contains("hidden"), "{why}");
    }
}

#[tokio::test]
async fn a_proxy_that_cannot_reach_the_store_suggests_an_exception() {
    let proxy = Mock::always(502, "").await;
    let variables = [AWS_KEYS[0], AWS_KEYS[1], ("HTTPS_PROXY", &proxy.url)];
    let store = open("https://store.invalid/b", None, &variables).unwrap();

    assert_contains(&unavailable(store.delete("k").await), "add the host to NO_PROXY");
}

#[tokio::test]
async fn a_store_on_loopback_ignores_the_proxy() {
    let proxy = Mock::always(502, "").await;
    let mock = Mock::always(204, "").await;
    let variables = [AWS_KEYS[0], AWS_KEYS[1], ("http_proxy", &proxy.url)];

    open(&format!("{}/b", mock.url), None, &variables).unwrap().delete("k").await.unwrap();

    assert_eq!(mock.lines(), ["DELETE /b/k"]);
    assert_eq!(proxy.seen().len(), 0);
}
