//! A loopback port that stays reserved while its server is stopped.

use std::net::{Ipv4Addr, SocketAddr};

use anyhow::{Context as _, Result};
use tokio::net::TcpSocket;

/// A free port that the system gives to no other test until this is dropped.
///
/// It refuses connections, unless a server listens on it. The server must set `SO_REUSEADDR`, as Rust and Go do.
#[derive(Debug)]
pub struct Port {
    _bound: TcpSocket,
    address: SocketAddr,
}

impl Port {
    pub fn reserve() -> Result<Port> {
        let socket = TcpSocket::new_v4()?;
        socket.set_reuseaddr(true)?;
        socket.bind((Ipv4Addr::LOCALHOST, 0).into()).context("reserve a loopback port")?;
        Ok(Port { address: socket.local_addr()?, _bound: socket })
    }

    pub fn address(&self) -> SocketAddr {
        self.address
    }
}

#[cfg(test)]
mod tests {
    use std::io::ErrorKind;
    use std::net::{TcpListener, TcpStream};

    use super::*;

    #[test]
    fn a_reserved_port_is_in_use_but_a_server_can_listen_on_it() {
        let port = Port::reserve().unwrap();
        let address = port.address();
        let other = TcpSocket::new_v4().unwrap().bind(address);
        assert_eq!(other.unwrap_err().kind(), ErrorKind::AddrInUse);
        assert_eq!(TcpStream::connect(address).unwrap_err().kind(), ErrorKind::ConnectionRefused);
        let _server = TcpListener::bind(address).unwrap();
        TcpStream::connect(address).unwrap();
    }
}
