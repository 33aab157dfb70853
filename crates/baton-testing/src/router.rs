//! Runs a real MySQL Router on a loopback port that routes clients to a DNS name.

use std::{fs, path::Path, time::Duration};

use baton_core::model::id::ServerAddr;
use tokio::net::TcpStream;

use super::{
    folder::Folder,
    process::{Process, run},
    servers::FixtureError,
    topology::{eventually, free_port},
};

/// Shell script that mounts the file `$1` over `/etc/resolv.conf` and then executes the remaining arguments.
const ASKING: &str = "mount --bind \"$1\" /etc/resolv.conf && shift && exec \"$@\"";

/// A running MySQL Router. Stops when dropped.
#[derive(Debug)]
pub struct Router {
    /// Listen address for clients.
    pub addr: ServerAddr,
    _folder: Folder,
    _process: Process,
}

impl Router {
    /// Starts a router, configured as in docs/routing.md, that routes to `to`. It resolves that name with the DNS
    /// server at the address `names`.
    ///
    /// # Errors
    /// Fails if the router cannot be installed or does not start.
    pub async fn start(to: &str, names: &str) -> Result<Self, FixtureError> {
        let program = run(concat!(env!("CARGO_MANIFEST_DIR"), "/../../dev/debian/fetch.sh"), &["mysqlrouter"])?;
        let (program, folder, addr) = (program.trim(), Folder::new()?, free_port()?);
        let path = |name: &str| folder.path().join(name).to_string_lossy().into_owned();
        let home = folder.path().to_string_lossy();
        fs::write(path("resolv.conf"), format!("nameserver {names}\n"))?;
        let config = format!(
            "[DEFAULT]\nplugin_folder = {program}/usr/lib/mysqlrouter/plugin\nruntime_folder = {home}\n\
             data_folder = {home}\nlogging_folder =\nunknown_config_option = error\n[logger]\nlevel = INFO\n\
             [routing:shop]\nbind_address = {}\nbind_port = {}\ndestinations = {to}\n\
             routing_strategy = first-available\nprotocol = classic\nconnect_timeout = 1\n\
             [host_cache]\nenabled = false\n",
            addr.host(),
            addr.port()
        );
        fs::write(path("router.conf"), config)?;
        let launcher = Path::new(program).join("mysqlrouter").to_string_lossy().into_owned();
        let args =
            ["--mount", "sh", "-c", ASKING, "sh", &path("resolv.conf"), &launcher, "--config", &path("router.conf")];
        let process = Process::start("unshare", &args.map(str::to_owned), Path::new(&path("log")))?;
        let answers = async || Ok(TcpStream::connect(addr.to_string()).await.is_ok());
        eventually("MySQL Router accepts connections", Duration::from_secs(120), answers).await?;
        Ok(Self { addr, _folder: folder, _process: process })
    }
}
