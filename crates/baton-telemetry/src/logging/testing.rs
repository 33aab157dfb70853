//! Captures log lines in tests.
#![allow(clippy::unwrap_used, reason = "only tests use this module")]

use std::sync::{Arc, Mutex};

use super::{Format, LevelControl, subscriber};

/// Log output captured by a test.
#[derive(Debug, Clone, Default)]
pub struct Lines(pub(super) Arc<Mutex<Vec<u8>>>);

impl std::io::Write for Lines {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        self.0.lock().unwrap().extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

impl Lines {
    /// Joins the values of the fields `names` of a logged line with `|`. A missing field is empty.
    pub fn fields(line: &serde_json::Value, names: &[&str]) -> String {
        let text = |value: &serde_json::Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        names.iter().map(|name| line.get(name).map(text).unwrap_or_default()).collect::<Vec<_>>().join("|")
    }

    /// Runs `act` and returns each line that it logged as JSON, without the timestamp.
    pub fn of(level: &str, act: impl FnOnce(&LevelControl)) -> Vec<serde_json::Value> {
        let lines = Self::default();
        let writer = lines.clone();
        let (subscriber, control) = subscriber(&level.parse().unwrap(), Format::Json, move || writer.clone());
        tracing::subscriber::with_default(subscriber, || act(&control));
        let text = String::from_utf8(lines.0.lock().unwrap().clone()).unwrap();
        text.lines().map(without_time).collect()
    }
}

fn without_time(line: &str) -> serde_json::Value {
    let mut line: serde_json::Value = serde_json::from_str(line).unwrap();
    assert!(line.as_object_mut().unwrap().remove("timestamp").is_some());
    line
}
