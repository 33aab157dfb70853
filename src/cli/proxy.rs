//! The arguments of `baton proxy`.

use std::{io, net::SocketAddr, path::PathBuf, process::ExitCode};

use super::{
    fail,
    instance::{Control, all_interfaces},
    raise_open_files_limit,
};
use crate::{core::instances::protocol::READINESS_PORT, jobs::proxy, v1alpha1::mysql_cluster::MYSQL_PORT};

#[derive(Debug, clap::Args)]
pub(super) struct Proxy {
    /// Listen address for MySQL clients.
    #[arg(long, env = "BATON_PROXY_ADDRESS", default_value_t = all_interfaces(MYSQL_PORT))]
    address: SocketAddr,
    /// Listen address for the kubelet's probe (/readyz).
    #[arg(long, env = "BATON_READINESS_ADDRESS", default_value_t = all_interfaces(READINESS_PORT))]
    readiness_address: SocketAddr,
    /// Directory with the tls.crt and tls.key that clients see.
    #[arg(long, env = "BATON_PROXY_TLS", default_value = "/etc/baton/tls")]
    tls: PathBuf,
    #[command(flatten)]
    control: Control,
}

pub(super) fn run(arguments: Proxy) -> ExitCode {
    serve(arguments).map_or_else(|error| fail(&error.to_string(), 1), |()| ExitCode::SUCCESS)
}

fn serve(Proxy { address, readiness_address, tls, control }: Proxy) -> io::Result<()> {
    control.start_logging()?;
    raise_open_files_limit();
    let (control_address, control_tls) = (control.control_address, control.manager_tls);
    let settings = proxy::Settings { address, tls, readiness_address, control_address, control_tls };
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    let result = runtime.block_on(proxy::run(settings));
    runtime.shutdown_background();
    result
}
