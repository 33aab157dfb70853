//! Telemetry event for updates of client routing: DNS names, proxies, Consul keys and the replica Service.

use std::time::Duration;

use baton_core::model::id::ClusterKey;

use crate::{
    event::{Event, EventType, KubernetesEvent},
    metrics::Metrics,
};

/// An update of a DNS name, a proxy, Consul keys or the replica Service succeeded or failed.
#[derive(Debug, Clone, Copy)]
pub struct RouteChanged<'a> {
    /// Affected cluster.
    pub cluster: &'a ClusterKey,
    /// Display name of the DNS name, proxy, Consul keys or Service that was updated.
    pub route: &'a str,
    /// Servers to which clients are now routed, or would have been if the update had succeeded.
    pub to: &'a str,
    /// Duration of the routing update.
    pub took: Duration,
    /// Success, or the error message.
    pub result: Result<(), &'a str>,
}

impl Event for RouteChanged<'_> {
    fn emit(&self, metrics: &Metrics) {
        let Self { cluster, route, to, took, .. } = self;
        metrics.route(cluster, self.result.is_ok());
        let took_ms = u64::try_from(took.as_millis()).unwrap_or(u64::MAX);
        match self.result {
            Ok(()) if to.is_empty() => tracing::info!(%cluster, route, took_ms, "route now points to no server"),
            Ok(()) => tracing::info!(%cluster, route, took_ms, to, "route updated"),
            Err(error) => tracing::warn!(%cluster, route, took_ms, to, error, "failed to update the route"),
        }
    }

    fn kubernetes(&self) -> Vec<KubernetesEvent> {
        let note =
            |error: &str| format!("failed to update {}, so clients may reach the wrong server: {error}", self.route);
        let event = |error: &str| KubernetesEvent::new(EventType::Warning, "NotRouted", self.route, &note(error));
        self.result.err().map(event).into_iter().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_failures_produce_kubernetes_events() {
        let cluster = ClusterKey { namespace: "default".to_owned(), name: "shop".to_owned() };
        let events = |result| {
            let took = Duration::ZERO;
            let event = RouteChanged { cluster: &cluster, route: "proxy edge", to: "10.0.0.2:3306", took, result };
            event.kubernetes().into_iter().map(|event| event.note).collect::<Vec<_>>()
        };
        assert_eq!(events(Ok(())), Vec::<String>::new());
        assert_eq!(
            events(Err("timed out")),
            ["failed to update proxy edge, so clients may reach the wrong server: timed out"]
        );
    }
}
