//! Keeps the admin port free while `mysqld` is not running.
//!
//! The port is in Linux's range for outgoing connections. If one of them gets it, `mysqld` cannot start.

use std::{io, net::IpAddr};

use tokio::net::TcpSocket;

/// MySQL's default `admin_port`.
const PORT: u16 = 33062;

/// Binds the port without listening. Linux then assigns it to no outgoing connection, but `mysqld` can listen on it.
pub(crate) fn reserve(address: IpAddr) -> io::Result<TcpSocket> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    socket.set_reuseaddr(true)?;
    socket.bind((address, PORT).into())?;
    Ok(socket)
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn reserved_port_is_available_only_to_a_listener() {
        let address = IpAddr::from([127, 78, 0, 1]);
        let _reserved = reserve(address).unwrap();
        let outgoing = TcpSocket::new_v4().unwrap().bind((address, PORT).into());
        assert_eq!(outgoing.unwrap_err().kind(), io::ErrorKind::AddrInUse);
        TcpListener::bind((address, PORT)).await.unwrap();
    }
}
