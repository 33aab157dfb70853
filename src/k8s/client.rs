//! Configuration of the clients of the API server.

pub mod load;
mod proxy;

use std::time::Duration;

use kube::Config;

use crate::core::election::Timing;

/// Adapts `config` for the client that is used only for the leader election Lease.
///
/// Automatic retries are off, because the elector must know about every request. Connecting and writing time out after
/// one retry period. Reading times out after one lease duration, which allows for a watch without events.
#[must_use]
pub fn lease_config(mut config: Config, timing: Timing) -> Config {
    let attempt = Duration::from_millis(timing.retry_ms());
    config.default_retry = false;
    config.connect_timeout = Some(attempt);
    config.write_timeout = Some(attempt);
    config.read_timeout = Some(Duration::from_millis(timing.lease_ms()));
    // Without this, the idle time of a pooled connection counts toward the read timeout of the next response.
    config.reset_reader_on_write = true;
    config
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lease_client_has_timeouts_and_no_retries() {
        let config = lease_config(Config::new("https://127.0.0.1:1".parse().unwrap()), Timing::FAST);
        assert!(!config.default_retry);
        assert_eq!(config.connect_timeout, Some(Duration::from_millis(400)));
        assert_eq!(config.write_timeout, Some(Duration::from_millis(400)));
        assert_eq!(config.read_timeout, Some(Duration::from_secs(3)));
        assert!(config.reset_reader_on_write);
    }
}
