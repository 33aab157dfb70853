//! Forwards a loopback port to a donor that has only an IPv6 address, which `clone_valid_donor_list` does not accept.

use std::{
    io,
    net::{Ipv4Addr, SocketAddr},
};

use tokio::{
    io::copy_bidirectional_with_sizes,
    net::{TcpListener, TcpStream},
    task::JoinSet,
};
use tokio_util::task::AbortOnDropHandle;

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
    pub(super) async fn start(donor: SocketAddr) -> io::Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let address = listener.local_addr()?;
        let task = tokio::spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((client, _)) = listener.accept().await {
                while connections.try_join_next().is_some() {}
                if connections.len() < CONNECTIONS {
                    connections.spawn(forward(client, donor));
                }
            }
        });
        Ok(Self { address, _task: AbortOnDropHandle::new(task) })
    }
}

/// Copies one connection in both directions. An error closes it, and `CLONE INSTANCE` then reports the failure.
async fn forward(mut client: TcpStream, donor: SocketAddr) -> io::Result<()> {
    let mut donor = TcpStream::connect(donor).await?;
    client.set_nodelay(true)?;
    donor.set_nodelay(true)?;
    copy_bidirectional_with_sizes(&mut client, &mut donor, BUFFER, BUFFER).await.map(drop)
}
