//! Telemetry event for writes to the API server. It shows whether an idle cluster causes no writes (safety.md, I12).

use crate::{
    event::Event,
    metrics::{Metrics, WriteOutcome},
};

/// A write to the API server succeeded or failed.
#[derive(Debug, Clone, Copy)]
pub struct ApiWritten<'a> {
    /// Kind of the object. It is a metric label, so it comes from a fixed set.
    pub kind: &'static str,
    /// Object as `namespace/name`.
    pub object: &'a str,
    /// Outcome of the write to the API server.
    pub outcome: WriteOutcome,
    /// Duration of the write, in milliseconds.
    pub took_ms: u64,
    /// Error message. Empty if the write was applied.
    pub error: &'a str,
}

impl Event for ApiWritten<'_> {
    fn emit(&self, metrics: &Metrics) {
        let Self { kind, object, outcome, took_ms, error } = *self;
        metrics.api_write(kind, outcome, took_ms);
        let label = outcome.label();
        match outcome {
            WriteOutcome::Applied => {
                tracing::debug!(kind, object, outcome = label, took_ms, "API server write succeeded");
            }
            WriteOutcome::Conflict => {
                tracing::info!(
                    kind,
                    object,
                    outcome = label,
                    took_ms,
                    error,
                    "API server write conflicted with another change"
                );
            }
            WriteOutcome::Refused | WriteOutcome::Failed => {
                tracing::warn!(kind, object, outcome = label, took_ms, error, "API server write failed");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::logging::testing::Lines;

    #[test]
    fn writes_are_counted_by_kind_and_outcome() {
        let metrics = Metrics::new("1").unwrap();
        let write =
            |outcome, error| ApiWritten { kind: "MysqlCluster", object: "prod/shop", outcome, took_ms: 5, error };
        let lines = Lines::of("info", |_| {
            write(WriteOutcome::Applied, "").emit(&metrics);
            write(WriteOutcome::Refused, "forbidden").emit(&metrics);
        });
        assert_eq!(lines.len(), 1, "a successful write is not logged at info");
        assert_eq!(
            Lines::fields(&lines[0], &["message", "kind", "object", "error"]),
            "API server write failed|MysqlCluster|prod/shop|forbidden"
        );
        let text = metrics.text().unwrap();
        for outcome in ["applied", "refused"] {
            let count = format!(r#"baton_api_write_seconds_count{{kind="MysqlCluster",outcome="{outcome}"}} 1"#);
            assert!(text.contains(&count), "{text}");
        }
    }
}
