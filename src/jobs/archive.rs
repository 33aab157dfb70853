//! Implements `baton job archive`, the process of a cluster's archiver Deployment.

use std::{
    convert::Infallible,
    future::pending,
    io,
    net::SocketAddr,
    path::{Path, PathBuf},
    sync::{Arc, OnceLock},
};

use serde::{Deserialize, Serialize};
use tokio::{
    signal::unix::{SignalKind, signal},
    sync::watch,
};
use tokio_util::sync::CancellationToken;

use crate::backup::{archiver::Archiver, assignments, files, protocol::Assignment, repository};

/// Settings of the process.
#[derive(Debug)]
pub(crate) struct Settings {
    /// Listen address for the operator's requests.
    pub(crate) address: SocketAddr,
    /// Directory with the certificate of that port.
    pub(crate) tls: PathBuf,
    /// Directory with room for the largest transaction.
    pub(crate) spool: PathBuf,
    /// File to write [`Saved`] to.
    pub(crate) repository_file: Option<PathBuf>,
}

/// The current repository, for `baton repository` in the archiver's pod.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Saved {
    pub(crate) repository: repository::Settings,
    pub(crate) history: String,
}

/// Archives until SIGTERM, and then uploads what is left.
///
/// # Errors
/// The process cannot listen on its port.
pub(crate) async fn run(settings: Settings) -> io::Result<()> {
    let (mut term, stop) = (signal(SignalKind::terminate())?, CancellationToken::new());
    let stopper = stop.clone();
    tokio::spawn(async move {
        term.recv().await;
        stopper.cancel();
    });
    let archiver = Arc::new(OnceLock::<Archiver>::new());
    let reporter = Arc::clone(&archiver);
    let report = move || reporter.get().map(Archiver::report).unwrap_or_default();
    let listening = assignments::listen(settings.address, settings.tls, report);
    let Some(assignments) = stop.run_until_cancelled(listening).await.transpose()? else { return Ok(()) };
    let archiver = archiver.get_or_init(|| Archiver::new(assignments.clone(), settings.spool.join("segment")));
    tokio::select! {
        () = Box::pin(archiver.run(&stop)) => Ok(()),
        never = save(assignments, settings.repository_file.as_deref()) => match never {},
    }
}

async fn save(mut assignments: watch::Receiver<Assignment>, path: Option<&Path>) -> Infallible {
    while let Some(path) = path {
        let Assignment { repository, history, .. } = assignments.borrow_and_update().clone();
        let text = serde_json::to_string(&Saved { repository, history: history.id }).map_err(io::Error::from);
        if let Err(error) = text.and_then(|text| files::write(path, &text)) {
            tracing::warn!(%error, "failed to save the repository's settings for kubectl baton find-drop");
        }
        if assignments.changed().await.is_err() {
            break;
        }
    }
    pending().await
}
