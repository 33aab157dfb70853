//! Telemetry event for finished hook runs.

use baton_core::model::{hook::Run, id::ClusterKey};

use crate::{
    event::{Event, EventType, KubernetesEvent},
    metrics::Metrics,
};

/// A hook run succeeded or failed.
#[derive(Debug, Clone, Copy)]
pub struct HookEnded<'a> {
    /// Affected cluster.
    pub cluster: &'a ClusterKey,
    /// Name of the MysqlFailover record that triggered the hook. Empty for a hook event that has no such record.
    pub record: &'a str,
    /// Hook name and triggering event.
    pub run: &'a Run,
    /// Name of the Job, if one was created.
    pub job: Option<&'a str>,
    /// Output of the hook, which may be empty, or the reason why it failed.
    pub result: Result<&'a str, &'a str>,
}

impl Event for HookEnded<'_> {
    fn emit(&self, metrics: &Metrics) {
        let Self { cluster, record, run: Run { hook, on }, job, .. } = self;
        metrics.hook(cluster, self.result.is_ok());
        match self.result {
            Ok(output) => {
                let output = Some(output).filter(|output| !output.is_empty());
                tracing::info!(%cluster, recovery = record, hook, job, event = ?on, output, "hook succeeded")
            }
            Err(error) => {
                tracing::warn!(%cluster, recovery = record, hook, job, event = ?on, error, "hook failed")
            }
        }
    }

    fn kubernetes(&self) -> Vec<KubernetesEvent> {
        let Run { hook, on } = self.run;
        let events = |error: &str| {
            let note = format!("{on:?} hook {hook} failed: {error}");
            KubernetesEvent::new(EventType::Warning, "HookFailed", &format!("{on:?}"), &note)
        };
        self.result.err().map(events).into_iter().collect()
    }
}

#[cfg(test)]
mod tests {
    use baton_core::model::hook;

    use super::*;

    #[test]
    fn only_failures_produce_kubernetes_events() {
        let cluster = ClusterKey { namespace: "default".to_owned(), name: "shop".to_owned() };
        let run = Run { hook: "page".to_owned(), on: hook::Event::PostFailover };
        let events = |result| {
            let event =
                HookEnded { cluster: &cluster, record: "shop-7", run: &run, job: Some("shop-7-hook-1"), result };
            event.kubernetes().into_iter().map(|event| event.note).collect::<Vec<_>>()
        };
        assert_eq!(events(Ok("ticket 42")), Vec::<String>::new());
        assert_eq!(events(Err("no such host")), ["PostFailover hook page failed: no such host"]);
    }
}
