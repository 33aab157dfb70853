//! Points an HAProxy backend server to the primary, using the Runtime API (section 9.3 of HAProxy's management guide).

use std::{net::IpAddr, str::FromStr, time::Duration};

use thiserror::Error;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    time::{Instant, sleep, timeout},
};

use crate::core::model::id::ServerAddr;

/// Maximum size of a response, in bytes.
const RESPONSE_MAX: u64 = 1 << 20;
/// First version that applies `set server addr` in a background task, after it has replied.
const DEFERS_SINCE: (u32, u32) = (2, 9);
/// Interval between reads of the server's address while a change is pending.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Error from reading or updating an HAProxy server.
#[derive(Debug, Error)]
pub(crate) enum HaProxyError {
    /// The connection to the Runtime API failed, or its response was too long.
    #[error("request to the HAProxy Runtime API at {0} failed: {1}")]
    Unreachable(String, std::io::Error),
    /// HAProxy did not respond in time.
    #[error("HAProxy at {0} did not respond in time")]
    Late(String),
    /// HAProxy has no such backend server.
    #[error("HAProxy at {0} has no backend server {1}; check haproxy.server in spec.routing.proxies")]
    NoServer(String, String),
    /// The primary's address is a host name, but the Runtime API requires an IP address.
    #[error(
        "cannot route HAProxy to {0}: the Runtime API accepts only IP addresses; list the MySQL servers by \
         IP address"
    )]
    NotAnAddress(ServerAddr),
    /// HAProxy did not apply the new address.
    #[error("HAProxy at {0} did not change the address of backend server {1}: {2}")]
    Refused(String, String, String),
}

/// Backend server of an HAProxy instance.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct BackendServer {
    /// Address of the stats socket, as `host:port`.
    pub address: String,
    /// Server as `backend/server`.
    pub server: String,
}

impl BackendServer {
    /// Points the backend server to `to` and closes its existing sessions. Does nothing if the address is already
    /// correct. Returns whether the address changed.
    ///
    /// # Errors
    /// [`HaProxyError`]. If the response was lost, the address may have been changed anyway.
    pub(crate) async fn point_to(&self, to: &ServerAddr, limit: Duration) -> Result<bool, HaProxyError> {
        let host = IpAddr::from_str(to.host()).map_err(|_| HaProxyError::NotAnAddress(to.clone()))?;
        let wanted = Some((host, to.port()));
        // Stop polling before the timeout, so that the error for a rejected command can quote HAProxy's reply.
        let (started, poll_limit) = (Instant::now(), limit - limit / 4);
        let work = async {
            if self.read_address().await? == wanted {
                return Ok(false);
            }
            let (server, port) = (&self.server, to.port());
            // Open sessions would stay on the old primary. Send both commands in one line, so that they are closed
            // even if the reply is lost: the next attempt finds the address correct and does nothing.
            let shutdown = format!("shutdown sessions server {server}");
            let reply = self.request(&format!("set server {server} addr {host} port {port}; {shutdown}")).await?;
            while self.read_address().await? != wanted {
                if started.elapsed() >= poll_limit {
                    return Err(HaProxyError::Refused(self.address.clone(), server.clone(), reply.trim().to_owned()));
                }
                sleep(POLL_INTERVAL).await;
            }
            if self.defers_changes().await? {
                // A client that reconnected before the change took effect is on the old primary again.
                self.request(&shutdown).await?;
            }
            Ok(true)
        };
        timeout(limit, work).await.unwrap_or_else(|_| Err(HaProxyError::Late(self.address.clone())))
    }

    /// Reads the address to which the server currently points.
    pub(crate) async fn current(&self, limit: Duration) -> Result<Option<(IpAddr, u16)>, HaProxyError> {
        timeout(limit, self.read_address()).await.unwrap_or_else(|_| Err(HaProxyError::Late(self.address.clone())))
    }

    /// Checks whether this HAProxy applies an address change after its reply. Assumes so for an unknown version.
    async fn defers_changes(&self) -> Result<bool, HaProxyError> {
        let info = self.request("show info").await?;
        let version = info.lines().find_map(|line| line.strip_prefix("Version: ")).unwrap_or_default();
        let mut numbers = version.split(['.', '-']).map_while(|number| number.parse::<u32>().ok());
        Ok(numbers.next().zip(numbers.next()).is_none_or(|version| version >= DEFERS_SINCE))
    }

    /// Reads the address of the backend server. `None` if it has no address yet.
    async fn read_address(&self) -> Result<Option<(IpAddr, u16)>, HaProxyError> {
        let (backend, server) = self.server.split_once('/').unwrap_or((&self.server, ""));
        let state = self.request(&format!("show servers state {backend}")).await?;
        let column = |name: &str| {
            let names = state.lines().find_map(|line| line.strip_prefix("# "))?;
            names.split_whitespace().position(|found| found == name)
        };
        let found = || {
            let (name, addr, port) = (column("srv_name")?, column("srv_addr")?, column("srv_port")?);
            let rows = state.lines().skip(1).filter(|line| !line.starts_with('#'));
            let mut rows = rows.map(|line| line.split_whitespace().collect::<Vec<_>>());
            let row = rows.find(|row| row.get(name) == Some(&server))?;
            Some((row.get(addr)?.parse().ok(), row.get(port)?.parse().ok()))
        };
        let (addr, port) = found().ok_or_else(|| HaProxyError::NoServer(self.address.clone(), self.server.clone()))?;
        Ok(addr.zip(port))
    }

    /// Sends one command line on a new connection, because HAProxy closes the connection after each.
    async fn request(&self, command: &str) -> Result<String, HaProxyError> {
        let work = async {
            let mut stream = TcpStream::connect(&self.address).await?;
            stream.write_all(format!("{command}\n").as_bytes()).await?;
            let mut response = Vec::new();
            let mut limited = stream.take(RESPONSE_MAX + 1);
            limited.read_to_end(&mut response).await?;
            if limited.limit() == 0 {
                return Err(std::io::Error::other(format!(
                    "the response is larger than the limit of {RESPONSE_MAX} bytes"
                )));
            }
            Ok(String::from_utf8_lossy(&response).into_owned())
        };
        work.await.map_err(|error| HaProxyError::Unreachable(self.address.clone(), error))
    }
}

#[cfg(test)]
mod tests;
