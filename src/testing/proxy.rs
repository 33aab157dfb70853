//! A real HAProxy on loopback ports, with one proxy that is told the primary and one that asks for it.

use std::{fs, path::Path, time::Duration};

use tokio::net::TcpStream;

use super::{
    folder::Folder,
    process::{Process, run},
    servers::FixtureError,
    topology::{eventually, free_port},
};
use crate::core::id::ServerAddr;

/// The server that is told where to lead, as backend/server.
pub const SERVER: &str = "told/primary";

/// An HAProxy; it ends when dropped.
#[derive(Debug)]
pub struct Proxy {
    /// Its Runtime API.
    pub admin: String,
    /// Where clients reach the server that is told where to lead. At first that leads to nobody.
    pub told: ServerAddr,
    /// Where clients reach the server whose check says that it is the primary.
    pub asks: ServerAddr,
    args: Vec<String>,
    folder: Folder,
    process: Option<Process>,
}

impl Proxy {
    /// Starts one. `servers` are checked at `checks`, a `host:port`, with the path `path` and the address of each.
    ///
    /// # Errors
    /// When it cannot be made or does not start.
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
        let program = run(concat!(env!("CARGO_MANIFEST_DIR"), "/dev/debian/fetch.sh"), &[name])?;
        let config = folder.path().join("haproxy.cfg").to_string_lossy().into_owned();
        let program = Path::new(program.trim()).join("haproxy").to_string_lossy().into_owned();
        let args = vec![program, "-db".to_owned(), "-f".to_owned(), config];
        let mut proxy = Self { admin: admin.to_string(), told, asks, args, folder, process: None };
        proxy.restart().await?;
        Ok(proxy)
    }

    /// Ends it, if it runs.
    pub fn stop(&mut self) {
        self.process = None;
    }

    /// Starts it as it was at first: what it was told is forgotten.
    ///
    /// # Errors
    /// When it does not start.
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
        eventually("a proxy", Duration::from_secs(20), answers).await
    }
}
