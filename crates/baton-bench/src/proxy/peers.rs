//! Starts HAProxy and MySQL Router, each on a host of its own like Baton's proxy.

use std::{fs, time::Duration};

use baton_core::model::id::ServerAddr;
use baton_testing::{
    folder::Folder,
    network::Host,
    process::{Process, run},
    topology::eventually,
};

use crate::manager::log;

/// A running proxy of another project.
pub(super) struct Peer {
    pub(super) address: ServerAddr,
    _process: Process,
    _folder: Folder,
}

fn install(name: &str) -> anyhow::Result<String> {
    Ok(run("dev/debian/fetch.sh", &[name])?.trim().to_owned())
}

impl Peer {
    /// Starts an HAProxy that forwards TCP.
    pub(super) async fn haproxy(host: &Host, server: &ServerAddr) -> anyhow::Result<Self> {
        let config = format!(
            "defaults\n  mode tcp\n  timeout connect 5s\n  timeout client 1h\n  timeout server 1h\n\
             listen mysql\n  bind :3306\n  server primary {server}\n"
        );
        Self::start(host, Folder::new()?, [&format!("{}/haproxy", install("haproxy-3")?), "-f"], &config).await
    }

    /// Starts a Router that ends the client's TLS, and uses TLS to the server if the client does.
    pub(super) async fn router(host: &Host, server: &ServerAddr, certificate: &Folder) -> anyhow::Result<Self> {
        let (program, folder) = (install("mysqlrouter")?, Folder::new()?);
        let (home, tls) = (folder.path().display().to_string(), certificate.path().display());
        let config = format!(
            "[DEFAULT]\nplugin_folder = {program}/usr/lib/mysqlrouter/plugin\nruntime_folder = {home}\ndata_folder = {home}\n\
             logging_folder =\n[routing:mysql]\nbind_address = 0.0.0.0\nbind_port = 3306\ndestinations = {server}\n\
             routing_strategy = first-available\nprotocol = classic\nclient_ssl_mode = PREFERRED\n\
             server_ssl_mode = AS_CLIENT\nclient_ssl_cert = {tls}/client-cert.pem\nclient_ssl_key = {tls}/client-key.pem\n"
        );
        Self::start(host, folder, [&format!("{program}/mysqlrouter"), "--config"], &config).await
    }

    async fn start(host: &Host, folder: Folder, [program, flag]: [&str; 2], config: &str) -> anyhow::Result<Self> {
        let file = folder.path().join("config");
        fs::write(&file, config)?;
        let args =
            [format!("--net={}", host.namespace()), program.to_owned(), flag.to_owned(), file.display().to_string()];
        let _process = Process::start("nsenter", &args, &log(program.rsplit('/').next().unwrap_or_default())?)?;
        let address = ServerAddr::new(&host.address().to_string(), 3306)?;
        let listens = async || Ok(tokio::net::TcpStream::connect(address.to_string()).await.is_ok());
        eventually(program, Duration::from_secs(60), listens).await?;
        Ok(Self { address, _process, _folder: folder })
    }
}
