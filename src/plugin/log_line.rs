//! Parses pod logs, filters their lines by cluster or record, and formats them for a terminal.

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
pub(super) struct About {
    /// The cluster as `namespace/name`.
    pub cluster: String,
    /// Name of the `MysqlFailover` to select. `None` selects all lines of the cluster.
    pub record: Option<String>,
}

impl About {
    /// Checks whether an operator log line matches this filter. Handles JSON lines, and text lines that end with
    /// `name=value` fields.
    pub(super) fn concerns(&self, text: &str) -> bool {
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

/// Converts one of the operator's JSON log lines to its text log format. Returns any other line unchanged.
pub(super) fn readable(text: &str) -> String {
    let Ok(mut fields) = serde_json::from_str::<Map<String, Value>>(text) else { return text.to_owned() };
    let mut take = |name: &str| fields.remove(name).as_ref().and_then(Value::as_str).map(str::to_owned);
    let (Some(time), Some(level), Some(message)) = (take("timestamp"), take("level"), take("message")) else {
        return text.to_owned();
    };
    let target = take("target").map(|target| format!("{target}: ")).unwrap_or_default();
    let rest: String = fields.iter().map(|(name, value)| format!(" {name}={}", plain(value))).collect();
    format!("{time} {level:>5} {target}{message}{rest}")
}

/// Formats a field value. Strings are quoted only if they are empty or contain whitespace.
fn plain(value: &Value) -> String {
    match value {
        Value::String(text) if !text.is_empty() && !text.contains(char::is_whitespace) => text.clone(),
        other => other.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const JSON: &str = r#"{"timestamp":"2026-12-20T10:00:00.123456Z","level":"INFO","message":"prod/shop: db-2:3306 is writable","cluster":"prod/shop","epoch":8,"recovery":"shop-8","reason":"two words","target":"baton::telemetry"}"#;

    fn about(record: Option<&str>) -> About {
        About { cluster: "prod/shop".to_owned(), record: record.map(str::to_owned) }
    }

    #[test]
    fn json_log_line_is_converted_to_the_text_format() {
        assert_eq!(
            readable(JSON),
            "2026-12-20T10:00:00.123456Z  INFO baton::telemetry: prod/shop: db-2:3306 is writable cluster=prod/shop \
             epoch=8 reason=\"two words\" recovery=shop-8"
        );
        for other in ["+ ./move-vip.sh", r#"{"level": 3}"#, "[1]"] {
            assert_eq!(readable(other), other);
        }
    }

    #[test]
    fn filter_excludes_other_clusters_and_records() {
        let other = JSON.replace("prod/shop\"", "prod/shop-2\"");
        assert!(about(None).concerns(JSON) && !about(None).concerns(&other));
        assert!(about(Some("shop-8")).concerns(JSON) && !about(Some("shop-80")).concerns(JSON));
        let text = "2026-12-20T10:00:00Z  INFO baton: prod/shop: x cluster=prod/shop recovery=\"shop-8\"";
        assert!(about(None).concerns(text) && about(Some("shop-8")).concerns(text));
        assert!(!about(None).concerns("2026-12-20T10:00:00Z  INFO baton: cluster=prod/shop-2"));
    }

    #[test]
    fn lines_without_a_timestamp_are_skipped() {
        let found = lines("baton-a", "2026-12-20T10:00:00.5Z one two\n2026-12-20T10:00:01Z\nunable to retrieve logs\n");
        assert_eq!(found.iter().map(|line| line.text.as_str()).collect::<Vec<_>>(), ["one two", ""]);
        assert!(found[0].at < found[1].at);
    }
}
