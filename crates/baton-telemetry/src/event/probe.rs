//! Telemetry events for server probes. Probes run many times per second, so only changes are logged at the default
//! level.

use baton_core::model::{
    id::{ClusterKey, ServerAddr},
    observation::{Failure, FailureKind},
};

use crate::{event::Event, metrics::Metrics};

/// A probe succeeded.
#[derive(Debug, Clone, Copy)]
pub struct Probed<'a> {
    /// Cluster of the server.
    pub cluster: &'a ClusterKey,
    /// Probed server.
    pub server: &'a ServerAddr,
    /// Duration of the probe, in milliseconds.
    pub took_ms: u64,
}

impl Event for Probed<'_> {
    fn emit(&self, metrics: &Metrics) {
        let Self { cluster, server, took_ms } = self;
        metrics.probed(cluster, *took_ms);
        tracing::trace!(%cluster, %server, took_ms, "server probe succeeded");
    }
}

/// A probe failed.
#[derive(Debug, Clone, Copy)]
pub struct ProbeFailed<'a> {
    /// Cluster of the server.
    pub cluster: &'a ClusterKey,
    /// Probed server.
    pub server: &'a ServerAddr,
    /// Kind and message of the failure.
    pub failure: &'a Failure,
    /// Kind of failure of the previous probe. `None` if that probe did not fail.
    pub before: Option<FailureKind>,
}

impl Event for ProbeFailed<'_> {
    fn emit(&self, metrics: &Metrics) {
        let Self { cluster, server, failure, before } = self;
        let (kind, error) = (failure.kind.reason(), failure.message.as_str());
        metrics.probe_failed(cluster, failure.kind);
        if *before == Some(failure.kind) {
            tracing::debug!(%cluster, %server, kind, error, "server probe is still failing");
        } else {
            tracing::warn!(%cluster, %server, kind, error, "server probe failed");
        }
    }
}

/// A server responds again after failed probes.
#[derive(Debug, Clone, Copy)]
pub struct ServerBack<'a> {
    /// Cluster of the server.
    pub cluster: &'a ClusterKey,
    /// Probed server.
    pub server: &'a ServerAddr,
    /// Time since the first failed probe, in milliseconds.
    pub down_ms: u64,
}

impl Event for ServerBack<'_> {
    fn emit(&self, _: &Metrics) {
        let Self { cluster, server, down_ms } = self;
        tracing::info!(%cluster, %server, down_ms, "server responds to probes again");
    }
}

#[cfg(test)]
mod tests {
    use baton_core::model::time::Mono;

    use super::*;
    use crate::logging::testing::Lines;

    #[test]
    fn repeated_probe_failures_are_logged_once_and_always_counted() {
        let metrics = Metrics::new("1").unwrap();
        let cluster = ClusterKey { namespace: "prod".to_owned(), name: "shop".to_owned() };
        let server = "10.0.0.7:3306".parse().unwrap();
        let kind = FailureKind::Refused;
        let failure = Failure { at: Mono(1), kind, message: "connection refused".to_owned() };
        let lines = Lines::of("info", |_| {
            for before in [None, Some(kind), Some(kind), Some(FailureKind::Silent)] {
                ProbeFailed { cluster: &cluster, server: &server, failure: &failure, before }.emit(&metrics);
            }
            ServerBack { cluster: &cluster, server: &server, down_ms: 812 }.emit(&metrics);
        });
        let messages: Vec<_> =
            lines.iter().map(|line| Lines::fields(line, &["message", "server", "error", "down_ms"])).collect();
        assert_eq!(
            messages,
            [
                "server probe failed|10.0.0.7:3306|connection refused|",
                "server probe failed|10.0.0.7:3306|connection refused|",
                "server responds to probes again|10.0.0.7:3306||812",
            ]
        );
        assert_eq!(lines[0]["cluster"], "prod/shop");
        assert_eq!(lines[0]["kind"], "ConnectionRefused");
        let text = metrics.text().unwrap();
        assert!(text.contains(
            r#"baton_probe_failures_total{cluster="prod/shop",kind="ConnectionRefused",mysql_cluster="prod/shop"} 4"#
        ));
    }
}
