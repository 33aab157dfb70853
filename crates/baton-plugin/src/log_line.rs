//! Parses pod logs, filters their lines by cluster or MysqlFailover record, and formats them for a terminal.

use baton_client::render::pods::PodNames;
use jiff::Timestamp;
use serde_json::{Map, Value};

/// One line of a pod's log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Line {
    /// Timestamp that Kubernetes recorded for the line.
    pub at: Timestamp,
    /// Name of the pod.
    pub pod: String,
    /// The line as the container wrote it.
    pub text: String,
}

/// Filter for the operator's log lines.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct LogFilter {
    /// The cluster as `namespace/name`.
    pub cluster: String,
    /// Name of the `MysqlFailover` to select. `None` selects all lines of the cluster.
    pub record: Option<String>,
}

impl LogFilter {
    /// Checks whether an operator log line matches this filter. Handles JSON lines, and text lines that end with
    /// `name=value` fields.
    pub(super) fn matches(&self, text: &str) -> bool {
        let (field, wanted) = match &self.record {
            Some(record) => ("recovery", record),
            None => ("cluster", &self.cluster),
        };
        match serde_json::from_str::<Map<String, Value>>(text) {
            Ok(fields) => fields.get(field).and_then(Value::as_str) == Some(wanted),
            Err(_) => text.split_whitespace().any(|word| {
                let value = word.strip_prefix(field).and_then(|rest| rest.strip_prefix('='));
                value.is_some_and(|value| value.trim_matches('"') == wanted)
            }),
        }
    }
}

/// Parses a pod log fetched with `timestamps=true`. Skips lines without a timestamp.
pub(super) fn lines(pod: &str, log: &str) -> Vec<Line> {
    let line = |line: &str| {
        let (at, text) = line.split_once(' ').unwrap_or((line, ""));
        Some(Line { at: at.parse().ok()?, pod: pod.to_owned(), text: text.to_owned() })
    };
    log.lines().filter_map(line).collect()
}

/// Formats one of the operator's JSON log lines as time, level, message and `key=value` fields. Omits the `target`
/// field, and the `cluster` field if it is `cluster`. Returns any other line unchanged.
pub(super) fn readable(text: &str, cluster: &str, pods: &PodNames) -> String {
    let Ok(mut fields) = serde_json::from_str::<Map<String, Value>>(text) else { return text.to_owned() };
    let mut take = |name: &str| fields.remove(name).as_ref().and_then(Value::as_str).map(str::to_owned);
    let (Some(time), Some(level), Some(message)) = (take("timestamp"), take("level"), take("message")) else {
        return text.to_owned();
    };
    fields.retain(|name, value| name != "target" && !(name == "cluster" && value.as_str() == Some(cluster)));
    let field = |(name, value): (String, Value)| match value {
        Value::String(text) => format!(" {name}={}", plain(pods.in_text(text))),
        other => format!(" {name}={other}"),
    };
    let fields: String = fields.into_iter().map(field).collect();
    format!("{time} {level:>5} {}{fields}", pods.in_text(message))
}

/// Quotes a field value if it is empty or contains whitespace.
fn plain(text: String) -> String {
    if text.is_empty() || text.contains(char::is_whitespace) { Value::String(text).to_string() } else { text }
}

#[cfg(test)]
mod tests {
    use super::*;

    const JSON: &str = r#"{"timestamp":"2026-12-20T10:00:00.123456Z","level":"INFO","message":"the primary is writable","server":"db-2:3306","cluster":"prod/shop","epoch":8,"recovery":"shop-8","reason":"two words","target":"baton::telemetry"}"#;

    fn about(record: Option<&str>) -> LogFilter {
        LogFilter { cluster: "prod/shop".to_owned(), record: record.map(str::to_owned) }
    }

    #[test]
    fn json_log_line_is_printed_with_its_fields() {
        let pods = PodNames::default();
        assert_eq!(
            readable(JSON, "prod/shop", &pods),
            "2026-12-20T10:00:00.123456Z  INFO the primary is writable epoch=8 reason=\"two words\" recovery=shop-8 \
             server=db-2:3306"
        );
        assert!(readable(JSON, "prod/crm", &pods).contains(" cluster=prod/shop "));
        for other in ["+ ./move-vip.sh", r#"{"level": 3}"#, "[1]"] {
            assert_eq!(readable(other, "prod/shop", &pods), other);
        }
    }

    #[test]
    fn filter_excludes_other_clusters_and_records() {
        let other = JSON.replace("prod/shop\"", "prod/shop-2\"");
        assert!(about(None).matches(JSON) && !about(None).matches(&other));
        assert!(about(Some("shop-8")).matches(JSON) && !about(Some("shop-80")).matches(JSON));
        let text = "2026-12-20T10:00:00Z  INFO baton: prod/shop: x cluster=prod/shop recovery=\"shop-8\"";
        assert!(about(None).matches(text) && about(Some("shop-8")).matches(text));
        assert!(!about(None).matches("2026-12-20T10:00:00Z  INFO baton: cluster=prod/shop-2"));
    }

    #[test]
    fn lines_without_a_timestamp_are_skipped() {
        let found = lines("baton-a", "2026-12-20T10:00:00.5Z one two\n2026-12-20T10:00:01Z\nunable to retrieve logs\n");
        assert_eq!(found.iter().map(|line| line.text.as_str()).collect::<Vec<_>>(), ["one two", ""]);
        assert!(found[0].at < found[1].at);
    }
}
