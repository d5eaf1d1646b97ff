//! Opens the connections of hyper's pool: TCP, a tunnel through a proxy if there is one, and TLS.

use std::io;
use std::sync::Arc;

use hyper::header::USER_AGENT;
use hyper::{HeaderMap, Uri};
use hyper_util::client::legacy::connect::proxy::Tunnel;
use tokio::net::lookup_host;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::pki_types::ServerName;
use tokio_rustls::rustls::{self, CertificateError, ClientConfig};
use tower_service::Service;

use super::{AGENT, Proxies, host_of, is_https, is_localhost};
use crate::pool::{ConnectError, Connector, Io, Stream};
use crate::tcp;

/// The settings of TLS, or why there are none.
pub type Tls = Result<Arc<ClientConfig>, String>;

pub(super) fn connector(tls: Tls, proxies: Arc<Proxies>) -> Connector {
    let route = Route { tls, proxies };
    Connector::new(move |server| route.clone().connect(server))
}

#[derive(Clone)]
struct Route {
    tls: Tls,
    proxies: Arc<Proxies>,
}

impl Route {
    async fn connect(self, server: Uri) -> Result<Stream, ConnectError> {
        let Some(proxy) = self.proxies.of(&server) else {
            return self.connect_directly(&server).await;
        };

        if !is_https(&server) {
            return Ok(self.connect_directly(proxy.uri()).await?.forwarded());
        }

        let direct = connector(self.tls.clone(), Arc::new(Proxies::none()));
        let headers = HeaderMap::from_iter([(USER_AGENT, AGENT)]);
        let mut tunnel = Tunnel::new(proxy.uri().clone(), direct).with_headers(headers);
        if let Some(password) = proxy.basic_auth() {
            tunnel = tunnel.with_auth(password.clone());
        }
        let stream = tunnel.call(server.clone()).await?;
        self.encrypt(&server, stream.into_io()).await
    }

    async fn connect_directly(&self, server: &Uri) -> Result<Stream, ConnectError> {
        let host = host_of(server);
        let host = if is_localhost(host) { "localhost" } else { host };
        let port = server.port_u16().unwrap_or(if is_https(server) { 443 } else { 80 });

        let stream = tcp::connect(lookup_host((host, port)).await?).await?;
        stream.set_nodelay(true)?;

        if is_https(server) { self.encrypt(server, Box::new(stream)).await } else { Ok(Stream::new(stream)) }
    }

    async fn encrypt(&self, server: &Uri, stream: Box<dyn Io>) -> Result<Stream, ConnectError> {
        let name = ServerName::try_from(host_of(server).to_owned())?;
        let stream = TlsConnector::from(self.tls.clone()?).connect(name, stream).await;
        Ok(Stream::new(stream.map_err(with_remedy)?))
    }
}

fn with_remedy(failure: io::Error) -> ConnectError {
    match failure.get_ref().and_then(|cause| cause.downcast_ref::<rustls::Error>()) {
        Some(rustls::Error::InvalidCertificate(CertificateError::UnknownIssuer)) => {
            format!("{failure}. To trust a private or self-signed certificate, set SSL_CERT_FILE").into()
        }
        _ => failure.into(),
    }
}
