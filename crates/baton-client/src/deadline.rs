//! Deadlines and retries for calls to the API server.
//!
//! By default, the client library waits indefinitely for a response and silently retries calls, including POST, for
//! minutes. A failover cannot wait that long. [`configure`] turns the retries off, and [`within`] limits the wait.
//!
//! A call that timed out may still have taken effect. Callers therefore use deterministic object names, and read the
//! object again to find out. No safety rule depends on these deadlines, so they grow while the API server is slow.

use std::{
    future::Future,
    sync::{Mutex, OnceLock, PoisonError},
    time::Duration,
};

use baton_core::{election::Latency, model::time::Mono};
use tokio::time::Instant;

/// Longest wait for one call, unless the API server has been slow lately.
pub const CALL: Duration = Duration::from_secs(5);
/// Maximum number of attempts of a compare-and-swap while other writers cause conflicts.
pub const CAS_ATTEMPTS_MAX: u32 = 5;
/// Longest wait for all pages of a list that is not on the failover path.
pub const LIST: Duration = Duration::from_secs(60);
/// Duration of one watch request. The watch is restarted after that.
pub const WATCH: Duration = Duration::from_secs(60);
/// Read timeout of a connection. It is longer than a watch request, so that it closes only dead connections.
const READ_TIMEOUT: Duration = Duration::from_secs(75);
/// Timeout for establishing a connection.
pub(super) const CONNECT: Duration = Duration::from_secs(5);

/// The API server's recent latency, and the time from which its clock counts. All clusters of a process share it, so that
/// a failover need not run into a timeout to learn that the API server is slow.
static LATENCY: OnceLock<(Instant, Mutex<Latency>)> = OnceLock::new();

/// Makes the deadlines of this process grow while the API server is slow.
pub fn follow_latency() {
    LATENCY.get_or_init(|| (Instant::now(), Mutex::default()));
}

fn with_latency<T>(visit: impl FnOnce(&mut Latency, Mono) -> T) -> Option<T> {
    let (started, latency) = LATENCY.get()?;
    Some(visit(&mut latency.lock().unwrap_or_else(PoisonError::into_inner), Mono(whole_ms(started.elapsed()))))
}

fn whole_ms(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// Records the time that a call took, or after which it timed out.
pub fn observe(took_ms: u64) {
    with_latency(|latency, now| latency.observe(now, took_ms));
}

/// Returns `budget` plus the time that the API server's slow responses currently need.
pub fn extended(budget: Duration) -> Duration {
    budget.saturating_add(Duration::from_millis(allowance_ms()))
}

/// Returns the time that the API server's slow responses currently need, in milliseconds.
pub fn allowance_ms() -> u64 {
    with_latency(|latency, now| latency.allowance_ms(now)).unwrap_or(0)
}

/// Starts from the allowance that another process has found necessary.
pub fn adopt(allowance_ms: u64) {
    with_latency(|latency, now| latency.adopt(now, allowance_ms));
}

/// A failed call to the API server.
#[derive(Debug, thiserror::Error)]
pub enum CallError {
    /// The call timed out. It may or may not have taken effect.
    #[error("failed to {what}: the API server did not respond within {ms} ms")]
    Timeout {
        /// The attempted action, for example "read the Lease".
        what: &'static str,
        /// Time waited, in milliseconds.
        ms: u128,
    },
    /// The API server returned an error, or the connection failed.
    #[error("failed to {what}: {}", describe(error))]
    Api {
        /// The attempted action, for example "read the Lease".
        what: &'static str,
        /// The underlying error.
        error: kube::Error,
    },
}

/// Formats an error, using the API server's message and status code if it responded.
fn describe(error: &kube::Error) -> String {
    match error {
        // A conflict between field managers has causes, and its message names them.
        kube::Error::Api(status)
            if status.reason == "Conflict" && status.details.iter().all(|it| it.causes.is_empty()) =>
        {
            "another writer changed the object at the same time".to_owned()
        }
        kube::Error::Api(status) => format!("{} ({})", status.message, status.code),
        kube::Error::Service(_) => {
            let cause = anyhow::Chain::new(error).next_back().unwrap_or(error);
            format!("the connection to the API server failed: {cause}")
        }
        other => other.to_string(),
    }
}

impl CallError {
    /// Returns the API server's `Status` response, if there was one.
    fn status(&self) -> Option<&kube::core::Status> {
        match self {
            Self::Api { error: kube::Error::Api(status), .. } => Some(status),
            Self::Api { .. } | Self::Timeout { .. } => None,
        }
    }

    /// Checks whether the object does not exist.
    pub fn is_not_found(&self) -> bool {
        self.status().is_some_and(kube::core::Status::is_not_found)
    }

    /// Checks whether an object with this name already exists.
    pub fn is_already_exists(&self) -> bool {
        self.status().is_some_and(kube::core::Status::is_already_exists)
    }

    /// Checks whether the write conflicted with a change made since the object was read.
    pub fn is_conflict(&self) -> bool {
        !self.is_already_exists() && self.status().is_some_and(kube::core::Status::is_conflict)
    }

    /// Checks whether the API server denied permission (403).
    pub fn is_forbidden(&self) -> bool {
        self.status().is_some_and(kube::core::Status::is_forbidden)
    }

    /// Checks whether RBAC has denied the request, as opposed to a quota or an admission policy. Only the API server's
    /// message distinguishes them.
    pub fn is_denied_by_rbac(&self) -> bool {
        self.status().is_some_and(|status| status.is_forbidden() && status.message.contains("\" in API group \""))
    }

    /// Checks whether the API server does not serve this kind, for example because its CRD is missing. It then responds
    /// with plain text.
    pub fn is_unknown_kind(&self) -> bool {
        self.status().is_some_and(|status| status.message.contains("404 page not found"))
    }

    /// Checks whether the API server rejected the request with a 4xx status other than 429. The request then had no
    /// effect, and repeating it unchanged would not help.
    pub fn is_refusal(&self) -> bool {
        self.status().is_some_and(|status| (400..500).contains(&status.code) && status.code != 429)
    }
}

/// Disables the client's automatic retries, and sets its connect and read timeouts.
pub fn configure(config: &mut kube::Config) {
    config.default_retry = false;
    config.connect_timeout = Some(CONNECT);
    config.read_timeout = Some(READ_TIMEOUT);
}

/// Waits at most `budget` for `call`, or longer in an operator whose API server is slow. `what` completes the error message "failed to ...".
pub async fn within<T>(
    budget: Duration,
    what: &'static str,
    call: impl Future<Output = kube::Result<T>>,
) -> Result<T, CallError> {
    let (started, limit) = (Instant::now(), extended(budget));
    let result = tokio::time::timeout(limit, call).await;
    // A call with a longer budget is expected to be slow, and shows nothing about the others.
    if budget <= CALL {
        observe(whole_ms(started.elapsed()));
    }
    match result {
        Ok(result) => result.map_err(|error| CallError::Api { what, error }),
        Err(_) => Err(CallError::Timeout { what, ms: limit.as_millis() }),
    }
}

/// Calls [`within`] with the default deadline, [`CALL`].
pub async fn call<T>(what: &'static str, call: impl Future<Output = kube::Result<T>>) -> Result<T, CallError> {
    within(CALL, what, call).await
}

/// The outcome of one attempt of a compare-and-swap.
#[derive(Debug)]
pub enum Attempt<T, C> {
    /// The write succeeded, or was not needed.
    Done(T),
    /// Another writer changed the object first. Holds what the next attempt or the caller needs, such as the newer object
    /// or the error.
    Conflict(C),
}

/// Calls `attempt` again after each conflict, without a pause, at most `attempts` times in all. `attempt` receives the
/// previous conflict. The inner result is the last conflict if all attempts are used up.
///
/// # Errors
/// The first error of `attempt`.
pub async fn retry_on_conflict<T, C, E, F>(
    attempts: u32,
    mut attempt: impl FnMut(Option<C>) -> F,
) -> Result<Result<T, C>, E>
where
    F: Future<Output = Result<Attempt<T, C>, E>>,
{
    let (mut previous, mut count) = (None, 1);
    loop {
        match Box::pin(attempt(previous)).await? {
            Attempt::Done(value) => return Ok(Ok(value)),
            Attempt::Conflict(conflict) if count >= attempts => return Ok(Err(conflict)),
            Attempt::Conflict(conflict) => previous = Some(conflict),
        }
        count += 1;
    }
}

#[cfg(test)]
mod tests {
    use k8s_openapi::api::core::v1::ConfigMap;
    use kube::Api;

    use super::*;
    use crate::testing::{ApiServer, Fault};

    #[tokio::test]
    async fn call_to_an_unresponsive_api_server_times_out() {
        let server = ApiServer::new();
        server.set_faults(|_| Some(Fault::Hang));
        let api: Api<ConfigMap> = Api::default_namespaced(server.client());
        let error = within(Duration::from_millis(20), "read the ConfigMap", api.get("a")).await.unwrap_err();
        assert_eq!(error.to_string(), "failed to read the ConfigMap: the API server did not respond within 20 ms");
        assert!(!error.is_refusal());
    }

    #[tokio::test]
    async fn connection_failure_names_the_api_server_and_the_cause() {
        let refuse = tower::service_fn(|_| async {
            Err::<axum::http::Response<kube::client::Body>, _>(std::io::Error::other("connection refused"))
        });
        let api: Api<ConfigMap> = Api::default_namespaced(kube::Client::new(refuse, "default"));
        let error = call("read the ConfigMap", api.get("a")).await.unwrap_err().to_string();
        assert_eq!(error, "failed to read the ConfigMap: the connection to the API server failed: connection refused");
    }

    #[tokio::test]
    async fn lost_compare_and_swap_is_described_without_the_raw_response() {
        let server = ApiServer::new();
        server.set_faults(|_| Some(Fault::Refuse(409)));
        let api: Api<ConfigMap> = Api::default_namespaced(server.client());
        let error = call("write the status", api.get("a")).await.unwrap_err();
        assert!(error.is_conflict());
        assert_eq!(error.to_string(), "failed to write the status: another writer changed the object at the same time");
    }

    #[tokio::test(start_paused = true)]
    async fn conflicts_are_retried_without_a_pause_until_the_attempts_are_used_up() {
        let attempt = |previous: Option<u32>| async move {
            let count = previous.unwrap_or(0) + 1;
            Ok::<_, ()>(if count < 3 { Attempt::Conflict(count) } else { Attempt::Done(count) })
        };
        let started = Instant::now();
        assert_eq!(retry_on_conflict(3, attempt).await, Ok(Ok(3)));
        assert_eq!(retry_on_conflict(2, attempt).await, Ok(Err(2)));
        assert_eq!(started.elapsed(), Duration::ZERO);
    }

    #[tokio::test]
    async fn rejections_are_distinguished_from_unknown_outcomes() {
        let server = ApiServer::new();
        let api: Api<ConfigMap> = Api::default_namespaced(server.client());
        let error = call("read the ConfigMap", api.get("a")).await.unwrap_err();
        assert!(error.is_not_found() && error.is_refusal(), "{error}");
        server.set_faults(|_| Some(Fault::Refuse(503)));
        let error = call("read the ConfigMap", api.get("a")).await.unwrap_err();
        assert!(!error.is_not_found() && !error.is_refusal(), "{error}");
    }
}
