//! Runs a real HAProxy on loopback ports with two listeners. The operator sets the target of one through the Runtime
//! API. The other finds the primary with HTTP health checks.

use std::{fs, path::Path, time::Duration};

use baton_core::model::id::ServerAddr;
use tokio::net::TcpStream;

use super::{
    folder::Folder,
    process::{Process, run},
    servers::FixtureError,
    topology::{eventually, free_port},
};

/// HAProxy server whose address the operator sets, as `backend/server`.
pub const SERVER: &str = "told/primary";

/// A running HAProxy. Stops when dropped.
#[derive(Debug)]
pub struct Proxy {
    /// Address of the Runtime API.
    pub admin: String,
    /// Listener whose target is set through the Runtime API. Initially it points to a closed port.
    pub told: ServerAddr,
    /// Listener that routes to the server whose health check identifies it as the primary.
    pub asks: ServerAddr,
    args: Vec<String>,
    folder: Folder,
    process: Option<Process>,
}

impl Proxy {
    /// Starts HAProxy. The health check of each of `servers` requests `path`, followed by the server's address, from
    /// `checks` (a `host:port`).
    ///
    /// # Errors
    /// Fails if HAProxy cannot be installed or does not start.
    pub async fn start(servers: &[ServerAddr], checks: &str, path: &str) -> Result<Self, FixtureError> {
        Self::start_version("haproxy", servers, checks, path).await
    }

    /// Like [`Self::start`], with the HAProxy that `dev/debian/fetch.sh` provides under `name`.
    ///
    /// # Errors
    /// When HAProxy cannot be fetched or does not start.
    pub async fn start_version(
        name: &str,
        servers: &[ServerAddr],
        checks: &str,
        path: &str,
    ) -> Result<Self, FixtureError> {
        let folder = Folder::new()?;
        let [admin, told, asks] = [free_port()?, free_port()?, free_port()?];
        let (host, port) = checks.rsplit_once(':').unwrap_or((checks, ""));
        let checked: String = servers.iter().map(|addr| format!("  server {addr} {addr}\n")).collect();
        let (backend, server) = SERVER.split_once('/').unwrap_or_default();
        fs::write(
            folder.path().join("haproxy.cfg"),
            format!(
                "global\n  stats socket ipv4@{admin} level admin\n\
                 defaults\n  mode tcp\n  timeout connect 1s\n  timeout client 1h\n  timeout server 1h\n\
                 listen {backend}\n  bind {told}\n  server {server} 127.0.0.1:1\n\
                 listen asks\n  bind {asks}\n  option httpchk\n  http-check send meth GET uri-lf {path}/%[srv_name]\n  \
                 default-server check addr {host} port {port} inter 200ms fall 2 rise 1 on-marked-down shutdown-sessions\n\
                 {checked}"
            ),
        )?;
        let program = run(concat!(env!("CARGO_MANIFEST_DIR"), "/../../dev/debian/fetch.sh"), &[name])?;
        let config = folder.path().join("haproxy.cfg").to_string_lossy().into_owned();
        let program = Path::new(program.trim()).join("haproxy").to_string_lossy().into_owned();
        let args = vec![program, "-db".to_owned(), "-f".to_owned(), config];
        let mut proxy = Self { admin: admin.to_string(), told, asks, args, folder, process: None };
        proxy.restart().await?;
        Ok(proxy)
    }

    /// Stops HAProxy if it is running.
    pub fn stop(&mut self) {
        self.process = None;
    }

    /// Restarts HAProxy with its initial configuration, which discards changes made through the Runtime API.
    ///
    /// # Errors
    /// Fails if HAProxy does not start.
    pub async fn restart(&mut self) -> Result<(), FixtureError> {
        self.process = None;
        let Some((program, args)) = self.args.split_first() else { return Ok(()) };
        self.process = Some(Process::start(program, args, &self.folder.path().join("log"))?);
        let [told, asks] = [&self.told, &self.asks].map(ToString::to_string);
        let answers = async || {
            let mut all = true;
            for address in [&self.admin, &told, &asks] {
                all &= TcpStream::connect(address).await.is_ok();
            }
            Ok(all)
        };
        eventually("HAProxy accepts connections", Duration::from_secs(120), answers).await
    }
}
