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
const CACHE_TTL: Duration = Duration::from_secs(10);
/// Maximum number of cached token reviews. The oldest is evicted first.
const CACHE_SIZE: usize = 1024;
/// Maximum number of concurrent token reviews.
const CONCURRENT_REVIEWS: usize = 4;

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
    cache: Mutex<BTreeMap<String, (Holder, Instant)>>,
    permits: Arc<Semaphore>,
}

/// Returns the SHA-256 digest that is stored in place of a token.
pub(super) fn digest(token: &SecretString) -> String {
    HEXLOWER.encode(&Sha256::digest(token.expose_secret()))
}

impl Tokens {
    pub(super) fn new(reviews: Arc<dyn Reviews>) -> Self {
        Self { reviews, cache: Mutex::default(), permits: Arc::new(Semaphore::new(CONCURRENT_REVIEWS)) }
    }

    fn cache(&self) -> MutexGuard<'_, BTreeMap<String, (Holder, Instant)>> {
        self.cache.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the holder of `token` from the cache, unless the entry has expired.
    pub(super) fn cached(&self, token: &SecretString) -> Option<Holder> {
        let cache = self.cache();
        let (holder, since) = cache.get(&digest(token))?;
        (since.elapsed() < CACHE_TTL).then(|| holder.clone())
    }

    /// Waits for a permit to send a token review to the API server.
    pub(super) async fn permit(&self) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.permits).acquire_owned().await.ok()
    }

    /// Reviews `token` and returns its holder, or `None` if the token is invalid. The permit `permit` is held until the
    /// review ends, even if the client disconnects earlier.
    pub(super) async fn review(
        &self,
        token: &SecretString,
        permit: OwnedSemaphorePermit,
    ) -> Result<Option<Holder>, String> {
        // A browser sends many requests at once, so an earlier one may have cached the token while this one waited for
        // its permit.
        if let Some(holder) = self.cached(token) {
            return Ok(Some(holder));
        }
        let (reviews, owned) = (Arc::clone(&self.reviews), token.clone());
        let review = async move {
            let holder = reviews.review(&owned).await;
            if !matches!(holder, Ok(Some(_))) {
                sleep(PAUSE).await;
            }
            drop(permit);
            holder
        };
        let holder = tokio::spawn(review).await.map_err(|error| error.to_string())??;
        if let Some(holder) = &holder {
            let mut cache = self.cache();
            cache.retain(|_, (_, since)| since.elapsed() < CACHE_TTL);
            if cache.len() >= CACHE_SIZE {
                let oldest = cache.iter().min_by_key(|(_, (_, since))| *since).map(|(digest, _)| digest.clone());
                oldest.and_then(|oldest| cache.remove(&oldest));
            }
            cache.insert(digest(token), (holder.clone(), Instant::now()));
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

    async fn review(tokens: &Tokens, token: &str) -> Option<Holder> {
        let permit = tokens.permit().await.unwrap();
        tokens.review(&token.into(), permit).await.unwrap()
    }

    #[tokio::test(start_paused = true)]
    async fn token_cache_expires_and_is_bounded() {
        let tokens = Tokens::new(Arc::new(Server));
        let ann = SecretString::from("ann");
        assert_eq!(tokens.cached(&ann), None);
        let holder = review(&tokens, "ann").await;
        assert_eq!(tokens.cached(&ann), holder);
        tokio::time::advance(Duration::from_secs(1)).await;
        for number in 0..CACHE_SIZE {
            review(&tokens, &format!("{number}")).await;
        }
        assert_eq!(tokens.cache().len(), CACHE_SIZE);
        assert_eq!(tokens.cached(&ann), None);
        tokio::time::advance(CACHE_TTL).await;
        assert_eq!(tokens.cached(&"7".into()), None);
    }
}
