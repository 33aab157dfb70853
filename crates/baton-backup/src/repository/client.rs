//! Rebuilds the client of an object store when its credentials change, and retries failed requests.

use std::{
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use object_store::{BackoffConfig, ObjectStore, RetryConfig};
use tokio::time::{Instant, sleep};

use super::{Repository, Settings};
use crate::{
    Kind, Result,
    store::{Credentials, Location, short_message},
};

/// Time for which a handle from `Repository::patient` retries a request, and the pause between two attempts.
const PATIENCE: Duration = Duration::from_secs(3600);
const PAUSE: Duration = Duration::from_secs(2);

/// The client that all handles of a repository share.
#[derive(Debug)]
pub(super) struct Client {
    pub(super) location: Location,
    current: Mutex<Current>,
}

#[derive(Clone, derive_more::Debug)]
struct Current {
    #[debug(skip)]
    credentials: Option<Credentials>,
    /// Whether uploads send a checksum. S3 Object Lock requires one, but some stores reject it.
    checksums: bool,
    #[debug(skip)]
    store: Arc<dyn ObjectStore>,
}

impl Current {
    fn new(location: &Location, credentials: Option<Credentials>, checksums: bool) -> Result<Self> {
        let backoff =
            BackoffConfig { init_backoff: Duration::from_millis(200), max_backoff: Duration::from_secs(5), base: 3.0 };
        let retry = RetryConfig { backoff, max_retries: 5, retry_timeout: Duration::from_secs(150) };
        let invalid = |why| Kind::InvalidSettings.error(format!("failed to open {}: {why}", location.url()));
        let store = location.client(credentials.as_ref(), retry, checksums).map_err(invalid)?;
        Ok(Self { credentials, checksums, store })
    }
}

impl Client {
    pub(super) fn new(settings: &Settings) -> Result<Self> {
        let current = Current::new(&settings.location, settings.credentials.clone(), false)?;
        Ok(Self { location: settings.location.clone(), current: Mutex::new(current) })
    }

    fn lock(&self) -> MutexGuard<'_, Current> {
        self.current.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn renew(&self, settings: &Settings) -> Result<()> {
        let mut current = self.lock();
        if settings.location == self.location && settings.credentials != current.credentials {
            *current = Current::new(&self.location, settings.credentials.clone(), current.checksums)?;
            tracing::info!("using the changed credentials of the repository");
        }
        Ok(())
    }

    fn add_checksums(&self) -> Result<()> {
        let mut current = self.lock();
        *current = Current::new(&self.location, current.credentials.clone(), true)?;
        Ok(())
    }
}

impl Repository {
    /// Sends a request with the current credentials. `action` and `name` describe it in an error.
    pub(super) async fn attempt<T, F>(
        &self,
        action: &str,
        name: &str,
        request: impl Fn(Arc<dyn ObjectStore>) -> F,
    ) -> Result<T>
    where
        F: Future<Output = object_store::Result<T>>,
    {
        let (started, mut waiting) = (Instant::now(), None);
        loop {
            let Current { checksums, store, .. } = self.client.lock().clone();
            let why = match Box::pin(request(store)).await {
                Ok(result) => return Ok(result),
                Err(error) => short_message(&error),
            };
            if !checksums && (why.contains("Content-MD5") || why.contains("x-amz-checksum")) {
                self.client.add_checksums()?;
                continue;
            }
            let error = Kind::RepositoryUnavailable.error(format!("failed to {action} {}: {why}", self.place(name)));
            let Some(progress) = self.patience.as_ref().filter(|_| started.elapsed() < PATIENCE) else {
                return Err(error);
            };
            if waiting.replace(progress.wait(format!("the repository: {why}"))).is_none() {
                tracing::warn!(%error, "a request to the repository failed; repeating it for an hour");
            }
            sleep(PAUSE).await;
        }
    }
}
