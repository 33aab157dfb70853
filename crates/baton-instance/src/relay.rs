//! Forwards a loopback port to a donor that `CLONE INSTANCE` cannot use directly: one with an IPv6 address, which
//! `clone_valid_donor_list` does not accept, or one behind a load balancer. If the two connections of a clone reach
//! different servers, the clone fails, or hangs for minutes.

use std::{
    io,
    net::{Ipv4Addr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use baton_core::model::id::ServerAddr;
use baton_mysql::{dialect::instance::clone::is_logging_in, session::Session};
use tokio::{
    io::copy_bidirectional_with_sizes,
    net::{TcpListener, TcpStream},
    sync::Mutex,
    task::JoinSet,
    time::timeout,
};
use tokio_util::task::AbortOnDropHandle;

/// Number of connections after which any server is accepted. A gateway can report other IDs than the server does.
const ATTEMPTS_MAX: u32 = 40;
/// Timeout for getting a connection to the right server, in milliseconds.
const CONNECT_MS: u64 = 30_000;
/// Maximum number of connections. A clone opens at most `clone_max_concurrency`, which is 16.
const CONNECTIONS: usize = 32;
/// Size of the buffer for each direction, in bytes.
const BUFFER: usize = 64 * 1024;

/// A forwarded port. Dropping it closes all connections.
#[derive(Debug)]
pub(super) struct Relay {
    /// The address to connect to instead of the donor's.
    pub(super) address: SocketAddr,
    _task: AbortOnDropHandle<()>,
}

impl Relay {
    /// With `anchor`, all connections lead to the server of that session.
    pub(super) async fn start(donor: ServerAddr, anchor: Option<Session>) -> io::Result<Self> {
        let route = Arc::new(Route { donor, anchor: anchor.map(Mutex::new) });
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let address = listener.local_addr()?;
        let task = tokio::spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((client, _)) = listener.accept().await {
                while connections.try_join_next().is_some() {}
                if connections.len() < CONNECTIONS {
                    connections.spawn(forward(client, Arc::clone(&route)));
                }
            }
        });
        Ok(Self { address, _task: AbortOnDropHandle::new(task) })
    }
}

struct Route {
    donor: ServerAddr,
    anchor: Option<Mutex<Session>>,
}

impl Route {
    async fn connect(&self) -> io::Result<TcpStream> {
        let connect = || TcpStream::connect((self.donor.host(), self.donor.port()));
        let Some(anchor) = &self.anchor else { return connect().await };
        for _ in 1..ATTEMPTS_MAX {
            let (stream, mut greeting) = (connect().await?, [0; 256]);
            let len = stream.peek(&mut greeting).await?;
            let Some(query) = connection_id(&greeting[..len]).map(is_logging_in) else { continue };
            let found = anchor.lock().await.text_rows("a query on the donor", &query, CONNECT_MS).await;
            if !found.map_err(|error| io::Error::other(error.to_string()))?.is_empty() {
                return Ok(stream);
            }
        }
        connect().await
    }
}

/// Returns the ID in a server's greeting. It follows the packet's header, the protocol version 10, and the server version.
fn connection_id(greeting: &[u8]) -> Option<u32> {
    let rest = greeting.get(4..)?.strip_prefix(&[10])?;
    let version_end = rest.iter().position(|byte| *byte == 0)?;
    rest[version_end + 1..].first_chunk().copied().map(u32::from_le_bytes)
}

/// Copies one connection in both directions. An error closes it, and `CLONE INSTANCE` then reports the failure.
async fn forward(mut client: TcpStream, route: Arc<Route>) -> io::Result<()> {
    let mut donor = timeout(Duration::from_millis(CONNECT_MS), Box::pin(route.connect())).await??;
    client.set_nodelay(true)?;
    donor.set_nodelay(true)?;
    copy_bidirectional_with_sizes(&mut client, &mut donor, BUFFER, BUFFER).await.map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_whole_greeting_has_a_connection_id() {
        assert_eq!(connection_id(b"\x49\0\0\0\x0a8.4.2\0\x01\x01\0\0salt"), Some(257));
        assert_eq!(connection_id(b"\x49\0\0\0\x0a8.4.2\0\x01"), None);
        assert_eq!(connection_id(b"\x17\0\0\0\xff\x10\x04Too many connections"), None);
    }
}
