//! Makes the running server load its renewed certificate.

use std::{convert::Infallible, time::Duration};

use baton_core::instances::cause::{Cause, Problem};
use baton_mysql::dialect::instance::server::RELOAD_TLS;
use tokio::time::sleep;

use super::{files, manager::Manager};

const INTERVAL: Duration = Duration::from_secs(2);
/// The error of `ALTER INSTANCE RELOAD TLS` for unusable files. The server then keeps its certificate.
const ER_DA_SSL_LIBRARY_ERROR: u16 = 3888;

/// Reloads the certificate whenever its files change. It also does so once after the start, because a server can start
/// with unusable files and only log a warning.
pub(super) async fn reload(manager: &Manager) -> Infallible {
    let mut loaded = None;
    loop {
        match files::read_tls(&manager.settings.server_tls) {
            Ok(texts) if loaded.as_ref() == Some(&texts) => {}
            Ok(texts) => {
                loaded = None;
                // The statement has its own session, so that it cannot delay a report.
                match async { manager.connect().await?.execute(RELOAD_TLS).await }.await {
                    Ok(()) => {
                        tracing::info!("mysqld loaded its certificate");
                        loaded = Some(texts);
                        manager.update(|state| state.certificate_problem = None);
                    }
                    Err(error) if error.is(&[ER_DA_SSL_LIBRARY_ERROR]) => report(manager, &error.message),
                    Err(error) => tracing::debug!(%error, "failed to reload the server certificate"),
                }
            }
            Err(error) => {
                loaded = None;
                report(manager, &error.to_string());
            }
        }
        sleep(INTERVAL).await;
    }
}

fn report(manager: &Manager, error: &str) {
    let message =
        format!("mysqld cannot load its certificate: {error}; check tls.crt, tls.key and ca.crt in its Secret");
    let problem = Problem::new(Cause::InvalidCertificate, message);
    if manager.update(|state| state.certificate_problem.replace(problem.clone())) != Some(problem) {
        tracing::warn!(error, "mysqld cannot load its certificate");
    }
}
