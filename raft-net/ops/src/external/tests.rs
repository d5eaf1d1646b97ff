//! Proxies and redirects. Hosts under `.invalid` do not exist, so only a proxy can answer for them.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;
use url::Url;

use super::download::follow;
use super::{Document, Downloader, Proxies};

/// A server on loopback that remembers the heads of its requests, in lower case.
struct Server {
    address: String,
    heads: Arc<Mutex<Vec<String>>>,
}

impl Server {
    /// `respond` gets a request's target, and returns the status and further lines of the response's head.
    async fn start(respond: impl Fn(&str) -> String + Send + 'static) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let server = Self { address: listener.local_addr().unwrap().to_string(), heads: Arc::default() };
        let heads = server.heads.clone();

        tokio::spawn(async move {
            loop {
                let mut stream = BufReader::new(listener.accept().await.unwrap().0);
                let mut head = String::new();
                while stream.read_line(&mut head).await.unwrap() > 2 {}
                heads.lock().push(head.to_ascii_lowercase());

                let status = respond(head.split(' ').nth(1).unwrap());
                let rest = "Connection: close\r\nContent-Length: 10\r\n\r\n0123456789";
                stream.write_all(format!("HTTP/1.1 {status}\r\n{rest}").as_bytes()).await.unwrap();
            }
        });
        server
    }

    /// For each request so far, whether its head contains this text.
    fn saw(&self, text: &str) -> Vec<bool> {
        self.heads.lock().iter().map(|head| head.contains(text)).collect()
    }
}

fn proxies(variables: &[(&str, &str)]) -> Proxies {
    Proxies::read(|name| variables.iter().find(|(set, _)| *set == name).map(|(_, value)| (*value).to_owned()))
}

fn proxy_of(variables: &[(&str, &str)], url: &str) -> Option<String> {
    let proxy = proxies(variables).of(&url.parse().unwrap())?;
    proxy.uri().host().map(str::to_owned)
}

async fn get(variables: &[(&str, &str)], url: &str) -> Result<Document, String> {
    let downloader = Downloader::new(Err("no TLS".to_owned()), proxies(variables), 8).with_basic("secret");
    downloader.get(&url.parse().unwrap(), Duration::from_secs(60)).await
}

#[test]
fn the_variable_of_a_scheme_comes_before_all_proxy() {
    for all in ["ALL_PROXY", "all_proxy"] {
        let variables = [(all, "all.invalid"), ("https_proxy", " secure.invalid:3128\n"), ("HTTP_PROXY", "")];
        assert_eq!(proxy_of(&variables, "https://a.invalid").unwrap(), "secure.invalid");
        assert_eq!(proxy_of(&variables, "http://a.invalid").unwrap(), "all.invalid");
        assert_eq!(proxy_of(&variables[..1], "https://a.invalid").unwrap(), "all.invalid");
    }

    assert_eq!(proxy_of(&[("HTTPS_PROXY", "proxy.invalid")], "http://a.invalid"), None);
    assert_eq!(proxy_of(&[("ALL_PROXY", "socks5://proxy.invalid")], "https://a.invalid"), None);
}

#[test]
fn exceptions_and_this_machine_are_reached_directly() {
    let variables = [("ALL_PROXY", "proxy.invalid"), ("no_proxy", "a.invalid:443, *.b.invalid,192.0.2.0/24")];
    let is_proxied = |host: &str| proxy_of(&variables, &format!("https://{host}")).is_some();

    for host in ["store.invalid", "aa.invalid", "198.51.100.1"] {
        assert!(is_proxied(host), "{host}");
    }
    for host in ["s3.a.invalid", "s3.b.invalid", "192.0.2.7:9000"] {
        assert!(!is_proxied(host), "{host}");
    }
    for host in ["localhost", "b.localhost", "127.0.0.2", "[::1]:9000", "[::ffff:127.0.0.1]", "0.0.0.0"] {
        assert!(!is_proxied(host), "{host}");
    }

    assert_eq!(proxy_of(&[variables[0], ("NO_PROXY", "*")], "https://192.0.2.7"), None);
}

#[tokio::test]
async fn a_request_has_a_user_agent_and_its_body_a_limit() {
    let server = Server::start(|_| "200 OK".to_owned()).await;

    let document = get(&[], &format!("http://{}/keys#part", server.address)).await.unwrap();

    assert_eq!(document.body, b"01234567");
    assert_eq!(document.detour, None);
    assert_eq!(server.saw("get /keys http/1.1"), [true]);
    assert_eq!(server.saw("user-agent: flotilla/"), [true]);
}

#[tokio::test]
async fn a_login_follows_redirects_only_within_its_server() {
    let proxy = Server::start(|target| {
        let response = match target {
            "http://a.invalid/old/1" => "301 Moved\r\nLocation: 2",
            "http://a.invalid/old/2" => "307 Moved\r\nLocation: //b.invalid/3",
            "http://b.invalid/3" => "302 Moved\r\nLocation: http://a.invalid/4",
            "http://a.invalid/port" => "308 Moved\r\nLocation: http://a.invalid:81/",
            _ => "200 OK",
        };
        response.to_owned()
    })
    .await;
    let address = format!("http://ann:p@ss@{}", proxy.address);

    for url in ["http://a.invalid/old/1", "http://a.invalid/port"] {
        let document = get(&[("http_proxy", &address)], url).await.unwrap();
        assert_eq!(document.status, 200);
        assert!(document.lost_login);
    }

    assert_eq!(proxy.saw("authorization: basic secret"), [true, true, false, false, true, false]);
    assert_eq!(proxy.saw("proxy-authorization: basic yw5uonbac3m="), [true; 6]);
}

#[tokio::test]
async fn a_circle_of_redirects_ends() {
    let server = Server::start(|_| "302 Found\r\nLocation: /".to_owned()).await;

    let why = get(&[], &format!("http://{}", server.address)).await.unwrap_err();

    assert_eq!(why, "the server redirected more than 10 times: check the URL");
    assert_eq!(server.saw("get / "), [true; 11]);
}

#[test]
fn a_redirect_never_drops_the_encryption() {
    let secure: Url = "https://a.invalid/keys".parse().unwrap();
    let plain: Url = "http://a.invalid/keys".parse().unwrap();
    assert_eq!(follow(&secure, "//b.invalid/k").unwrap().as_str(), "https://b.invalid/k");
    assert_eq!(follow(&plain, secure.as_str()), Ok(secure.clone()));

    for (location, cause) in [
        ("HTTP://a.invalid/keys?signature", "from https to http://a.invalid, which is not encrypted"),
        ("file:///keys", "neither http nor https"),
        ("https://ann:hidden@b.invalid", "contains a login"),
        ("https://[", "an invalid URL"),
    ] {
        let why = follow(&secure, location).unwrap_err();
        assert!(why.contains(cause), "{why}");
    }
}

#[tokio::test]
async fn a_refusing_proxy_is_named_with_its_variable_and_without_its_password() {
    let proxy = Server::start(|_| "407 Login".to_owned()).await;
    let address = format!("http://ann:hidden@{}", proxy.address);
    let expected = format!(
        "cannot reach a.invalid (through the proxy {}): the proxy returned 407. Check the user and the password of \
         the proxy in all_proxy",
        proxy.address
    );

    for url in ["https://a.invalid", "http://a.invalid"] {
        assert_eq!(get(&[("all_proxy", &address)], url).await.unwrap_err(), expected);
    }

    assert_eq!(proxy.saw("connect a.invalid:443 "), [true, false]);
    assert_eq!(proxy.saw("user-agent: flotilla/"), [true, true]);
    assert_eq!(proxy.saw("proxy-authorization: basic yw5uomhpzgrlbg=="), [true, true]);
}
