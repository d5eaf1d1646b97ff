//! The source of a node's incoming connections: a TCP port, or the listener of the application.

use std::fmt;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use tokio::net::{TcpListener, TcpStream};

use crate::runtime::config::StartError;
use crate::runtime::transport::{ClaimedListener, IncomingConnection};

/// The address of a node that has no TCP port.
pub(super) const NO_PORT: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::UNSPECIFIED), 0);

pub(super) enum Acceptor {
    Tcp(TcpListener),
    Custom(ClaimedListener),
}

/// A connection before any handshake.
pub(super) enum Accepted {
    Tcp(TcpStream),
    Custom(IncomingConnection),
}

/// The address of a caller. The listener of an application may not know it.
#[derive(Clone, Copy)]
pub(crate) struct Source(Option<SocketAddr>);

impl Acceptor {
    /// Opens the TCP port, unless the application has a listener. Also returns the address of the port, or [`NO_PORT`].
    pub(super) async fn open(
        custom: Option<ClaimedListener>,
        address: SocketAddr,
    ) -> Result<(Self, SocketAddr), StartError> {
        if let Some(listener) = custom {
            return Ok((Self::Custom(listener), NO_PORT));
        }

        let bind_error = |why| StartError::Bind { address, why };
        let listener = TcpListener::bind(address).await.map_err(bind_error)?;
        let bound = listener.local_addr().map_err(bind_error)?;
        Ok((Self::Tcp(listener), bound))
    }

    /// `None` if the application's listener is closed. Not cancel safe, because that listener need not be.
    pub(super) async fn accept(&mut self) -> io::Result<Option<(Accepted, Source)>> {
        match self {
            Self::Tcp(listener) => {
                let (tcp, from) = listener.accept().await?;
                Ok(Some((Accepted::Tcp(tcp), Source(Some(from)))))
            }
            Self::Custom(listener) => {
                let Some(incoming) = listener.accept().await? else { return Ok(None) };
                let from = Source(incoming.source());
                Ok(Some((Accepted::Custom(incoming), from)))
            }
        }
    }
}

impl Source {
    pub(super) fn ip(self) -> Option<IpAddr> {
        self.0.map(|address| address.ip())
    }
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Some(address) => address.fmt(f),
            None => f.write_str("unknown"),
        }
    }
}
