//! Configuration of the clients of the API server.

pub mod load;
mod proxy;

use std::time::Duration;

use baton_core::election::Timing;
use kube::Config;

use super::deadline::CONNECT;

/// Time after which a silent connection is closed. It exceeds the longest timeout of a Lease request.
const SILENCE: Duration = Duration::from_secs(20);

/// Adapts `config` for the client that is used only for the leader election Lease.
///
/// Automatic retries are off, because the elector must know about every request. The elector also sets the timeout of each
/// request, so the timeouts here only close dead connections.
pub fn lease_config(mut config: Config, timing: Timing) -> Config {
    config.default_retry = false;
    config.connect_timeout = Some(CONNECT);
    config.write_timeout = Some(SILENCE);
    config.read_timeout = Some(SILENCE.max(Duration::from_millis(timing.lease_ms())));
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
        assert_eq!(config.connect_timeout, Some(Duration::from_secs(5)));
        assert_eq!(config.write_timeout, Some(Duration::from_secs(20)));
        assert_eq!(config.read_timeout, Some(Duration::from_secs(20)));
        assert!(config.reset_reader_on_write);
    }
}
