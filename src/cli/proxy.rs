//! The arguments of `baton proxy`.

use std::{io, net::SocketAddr, path::PathBuf, time::Duration};

use tokio::runtime::Builder;

use super::{
    instance::{Control, all_interfaces},
    raise_open_files_limit,
    runtime::block_on_with,
};
use crate::{
    controllers::proxy::{DRAIN_MAX_S, NOTICE},
    core::instances::protocol::READINESS_PORT,
    jobs::proxy,
    v1alpha1::mysql_cluster::MYSQL_PORT,
};

#[derive(Debug, clap::Args)]
pub(super) struct Proxy {
    /// Listen address for MySQL clients.
    #[arg(long, env = "BATON_PROXY_ADDRESS", default_value_t = all_interfaces(MYSQL_PORT))]
    address: SocketAddr,
    /// Listen address for the clients of the replica Service. Default: none.
    #[arg(long, env = "BATON_PROXY_READ_ADDRESS")]
    read_address: Option<SocketAddr>,
    /// Listen address for the kubelet's probe (/readyz).
    #[arg(long, env = "BATON_READINESS_ADDRESS", default_value_t = all_interfaces(READINESS_PORT))]
    readiness_address: SocketAddr,
    /// Directory with the tls.crt and tls.key that clients see.
    #[arg(long, env = "BATON_PROXY_TLS", default_value = "/etc/baton/tls")]
    tls: PathBuf,
    /// Time after SIGTERM in which clients can close their connections themselves.
    #[arg(long, env = "BATON_PROXY_DRAIN_SECONDS", default_value_t = NOTICE.as_secs())]
    #[arg(value_parser = clap::value_parser!(u64).range(..=DRAIN_MAX_S))]
    drain_seconds: u64,
    #[command(flatten)]
    control: Control,
}

pub(super) fn run(arguments: Proxy) -> io::Result<()> {
    let Proxy { address, read_address, readiness_address, tls, drain_seconds, control } = arguments;
    control.start_logging()?;
    raise_open_files_limit();
    let (control_address, control_tls) = (control.control_address, control.manager_tls);
    let drain_time = Duration::from_secs(drain_seconds);
    let settings =
        proxy::Settings { address, tls, read_address, readiness_address, control_address, control_tls, drain_time };
    block_on_with(&mut Builder::new_multi_thread(), proxy::run(settings))?
}
