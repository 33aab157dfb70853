//! Authentication with Kubernetes tokens. A token's holder has the permissions that Kubernetes RBAC grants. The result
//! of a token review is cached for a few seconds.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use data_encoding::HEXLOWER;
use futures::future::BoxFuture;
use secrecy::{ExposeSecret, SecretString};
use sha2::{Digest, Sha256};
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    time::{Instant, sleep},
};

use super::failures::PAUSE;

/// Lifetime of a cached token review.
const VALID: Duration = Duration::from_secs(10);
/// Maximum number of cached token reviews. The oldest is evicted first.
const ANSWERS: usize = 1024;
/// Maximum number of concurrent token reviews.
const TURNS: usize = 4;

/// The user that a token belongs to, and that user's permissions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Holder {
    /// Kubernetes user name.
    pub name: String,
    /// Whether the user may read all clusters that this operator manages.
    pub reads: bool,
    /// Whether the user may also change those clusters.
    pub changes: bool,
}

/// Token review by the Kubernetes API server.
pub trait Reviews: Send + Sync + 'static {
    /// Returns the holder of `token`, or `None` if the token is invalid. Returns an error message if the API server
    /// could not be queried.
    fn review<'a>(&'a self, token: &'a SecretString) -> BoxFuture<'a, Result<Option<Holder>, String>>;
}

/// Token reviewer with a cache that is keyed by token digest.
pub(super) struct Tokens {
    reviews: Arc<dyn Reviews>,
    known: Mutex<BTreeMap<String, (Holder, Instant)>>,
    turns: Arc<Semaphore>,
}

/// Returns the SHA-256 digest that is stored in place of a token.
pub(super) fn digest(token: &SecretString) -> String {
    HEXLOWER.encode(&Sha256::digest(token.expose_secret()))
}

impl Tokens {
    pub(super) fn new(reviews: Arc<dyn Reviews>) -> Self {
        Self { reviews, known: Mutex::default(), turns: Arc::new(Semaphore::new(TURNS)) }
    }

    fn known(&self) -> MutexGuard<'_, BTreeMap<String, (Holder, Instant)>> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the holder of `token` from the cache, unless the entry has expired.
    pub(super) fn remembers(&self, token: &SecretString) -> Option<Holder> {
        let known = self.known();
        let (holder, since) = known.get(&digest(token))?;
        (since.elapsed() < VALID).then(|| holder.clone())
    }

    /// Waits for a permit to send a token review to the API server.
    pub(super) async fn turn(&self) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.turns).acquire_owned().await.ok()
    }

    /// Reviews `token` and returns its holder, or `None` if the token is invalid. The permit `turn` is held until the
    /// review ends, even if the client disconnects earlier.
    pub(super) async fn ask(&self, token: &SecretString, turn: OwnedSemaphorePermit) -> Result<Option<Holder>, String> {
        // A browser sends many requests at once, so an earlier one may have cached the token while this one waited for
        // its permit.
        if let Some(holder) = self.remembers(token) {
            return Ok(Some(holder));
        }
        let (reviews, asked) = (Arc::clone(&self.reviews), token.clone());
        let review = async move {
            let holder = reviews.review(&asked).await;
            if !matches!(holder, Ok(Some(_))) {
                sleep(PAUSE).await;
            }
            drop(turn);
            holder
        };
        let holder = tokio::spawn(review).await.map_err(|error| error.to_string())??;
        if let Some(holder) = &holder {
            let mut known = self.known();
            known.retain(|_, (_, since)| since.elapsed() < VALID);
            if known.len() >= ANSWERS {
                let oldest = known.iter().min_by_key(|(_, (_, since))| *since).map(|(digest, _)| digest.clone());
                oldest.and_then(|oldest| known.remove(&oldest));
            }
            known.insert(digest(token), (holder.clone(), Instant::now()));
        }
        Ok(holder)
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    /// Fake API server that accepts every token.
    struct Server;

    impl Reviews for Server {
        fn review<'a>(&'a self, token: &'a SecretString) -> BoxFuture<'a, Result<Option<Holder>, String>> {
            let holder = Holder { name: token.expose_secret().to_owned(), reads: true, changes: false };
            async { Ok(Some(holder)) }.boxed()
        }
    }

    async fn ask(tokens: &Tokens, token: &str) -> Option<Holder> {
        let turn = tokens.turn().await.unwrap();
        tokens.ask(&token.into(), turn).await.unwrap()
    }

    #[tokio::test(start_paused = true)]
    async fn token_cache_expires_and_is_bounded() {
        let tokens = Tokens::new(Arc::new(Server));
        let ann = SecretString::from("ann");
        assert_eq!(tokens.remembers(&ann), None);
        let holder = ask(&tokens, "ann").await;
        assert_eq!(tokens.remembers(&ann), holder);
        tokio::time::advance(Duration::from_secs(1)).await;
        for number in 0..ANSWERS {
            ask(&tokens, &format!("{number}")).await;
        }
        assert_eq!(tokens.known().len(), ANSWERS);
        assert_eq!(tokens.remembers(&ann), None);
        tokio::time::advance(VALID).await;
        assert_eq!(tokens.remembers(&"7".into()), None);
    }
}
