//! The driver options and the deadline that all of Baton's MySQL clients share. [`crate::error`] classifies the driver's
//! errors.
//!
//! The driver's `Debug` output includes the password, so a type that holds a connection must skip that field.

use std::time::Duration;

use baton_core::model::id::ServerAddr;
use futures::TryFutureExt;
use mysql_async::{ClientIdentity, OptsBuilder, SslOpts};
use tokio::time::timeout;

use crate::{
    error::SessionError,
    options::{Tls, TlsMode},
};

/// Maximum packet size of Baton's own statements, in bytes.
pub(crate) const PACKET_MAX: usize = 16 << 20;
/// Maximum packet size of a connection that streams the rows of users' tables, in bytes. It is MySQL's largest.
pub const STREAMING_PACKET_MAX: usize = 1 << 30;
/// Idle time after which the server closes one of Baton's own sessions (`wait_timeout`), in seconds.
const IDLE_S: usize = 3600;

/// Adds the options of every connection: a user and a password, and the maximum packet size in bytes. The driver does
/// not switch to a socket that the server names.
pub(crate) fn log_in(builder: OptsBuilder, (user, password): (&str, &str), packet_max: usize) -> OptsBuilder {
    builder.user(Some(user)).pass(Some(password)).prefer_socket(false).max_allowed_packet(Some(packet_max))
}

/// Adds the options of a TCP connection: the address, a user and a password, and the maximum packet size in bytes.
pub fn over_tcp(builder: OptsBuilder, addr: &ServerAddr, credentials: (&str, &str), packet_max: usize) -> OptsBuilder {
    log_in(builder, credentials, packet_max).ip_or_hostname(addr.host()).tcp_port(addr.port())
}

/// Adds the options of a session that runs Baton's own SQL. `program` is sent as the connection attribute `program_name`.
pub(crate) fn own_session(builder: OptsBuilder, program: &str) -> OptsBuilder {
    builder.stmt_cache_size(0).wait_timeout(Some(IDLE_S)).connect_attribute("program_name", program)
}

/// Returns the TLS options for a server. Its certificate must have `name`, or by default the host name.
pub(crate) fn ssl_opts(tls: &Tls, name: Option<&String>) -> SslOpts {
    let verify = matches!(tls.mode, TlsMode::VerifyCa | TlsMode::VerifyIdentity);
    let roots = tls.ca.iter().map(|ca| ca.0.clone().into()).collect();
    let identity =
        tls.client.as_ref().map(|(cert, key)| ClientIdentity::new(cert.0.clone().into(), key.0.clone().into()));
    SslOpts::default()
        .with_root_certs(roots)
        .with_disable_built_in_roots(tls.ca.is_some())
        .with_danger_accept_invalid_certs(!verify)
        .with_danger_skip_domain_validation(tls.mode != TlsMode::VerifyIdentity)
        .with_danger_tls_hostname_override(name.cloned())
        .with_client_identity(identity)
}

/// Returns the output of `work`, or [`SessionError::silent`] with `label` if it takes longer than `limit`. The connection
/// must be dropped after that error.
// An `async fn` would hold `work` twice, and the driver's futures are large.
pub fn within<F: Future>(
    label: &str,
    limit: Duration,
    work: F,
) -> impl Future<Output = Result<F::Output, SessionError>> {
    timeout(limit, work).map_err(move |_| SessionError::silent(label, ms(limit)))
}

/// Converts a duration to whole milliseconds.
pub(crate) fn ms(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
