//! Logging in JSON or plain text, with a level that can be changed at runtime.
//!
//! Logs go to standard error. Standard output is reserved for the output of commands.

use std::io::{IsTerminal, stderr};

use tracing::Subscriber;
use tracing_subscriber::{
    EnvFilter, Layer, Registry,
    field::RecordFields,
    filter::{LevelFilter, filter_fn},
    fmt::{
        FormatFields, MakeWriter,
        format::{DefaultFields, FmtSpan, Writer},
        layer,
    },
    layer::SubscriberExt,
    reload,
    util::SubscriberInitExt,
};

use crate::core::report::printable;

/// Maximum length of a log level string, in bytes.
pub(crate) const LEVEL_LEN_MAX: usize = 1024;

/// Log output format.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Format {
    /// One JSON object per line.
    Json,
    /// Human-readable text.
    Text,
}

impl Format {
    /// Returns the text format if standard error is a terminal, otherwise JSON.
    pub fn automatic() -> Self {
        if stderr().is_terminal() { Self::Text } else { Self::Json }
    }
}

/// Error from setting up logging or changing the log level.
#[derive(Debug, thiserror::Error)]
pub enum LogError {
    /// The string is neither a log level nor a list of filter directives.
    #[error(
        "{text:?} is not a log level; use error, warn, info, debug, trace, or directives such as \
         info,baton::mysql=debug"
    )]
    Level {
        /// Invalid input, truncated.
        text: String,
    },
    /// Another logger is installed in this process.
    #[error("failed to set up logging: another logger is already installed")]
    Installed,
    /// The logger has been dropped.
    #[error("the logger has shut down")]
    Ended,
}

/// Validated log level or list of filter directives.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Level(String);

impl std::str::FromStr for Level {
    type Err = LogError;

    /// Parses a level or a list of directives. Directives are used unchanged.
    ///
    /// A bare `info`, `debug` or `trace` applies only to Baton. Libraries stay at `warn`, because their debug output
    /// would drown Baton's. The errors of kube about an unreachable API server are also turned off: kube logs many per
    /// second, and Baton reports the problem once.
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let text = text.trim();
        let wrong = || LogError::Level { text: text.chars().take(80).collect() };
        if text.is_empty() || text.len() > LEVEL_LEN_MAX {
            return Err(wrong());
        }
        let directives = match text.parse::<LevelFilter>() {
            Ok(level) if level > LevelFilter::WARN => format!("warn,kube_client::client::builder=off,baton={text}"),
            _ => text.to_owned(),
        };
        EnvFilter::try_new(&directives).map_err(|_| wrong())?;
        Ok(Self(directives))
    }
}

impl std::fmt::Display for Level {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}

impl Level {
    fn filter(&self) -> EnvFilter {
        // The manual names the crate `baton-mysql` like a module of Baton.
        EnvFilter::new(self.0.replace("baton::mysql", "baton_mysql"))
    }
}

/// Changes the level of a running logger.
#[derive(Debug, Clone)]
pub struct LevelControl {
    filter: reload::Handle<EnvFilter, Registry>,
}

impl LevelControl {
    /// Sets the log level.
    ///
    /// # Errors
    /// [`LogError::Ended`] if the logger has been dropped.
    pub fn set(&self, level: &Level) -> Result<(), LogError> {
        self.filter.reload(level.filter()).map_err(|_| LogError::Ended)
    }

    /// Returns the active filter directives.
    ///
    /// # Errors
    /// [`LogError::Ended`] if the logger has been dropped.
    pub fn get(&self) -> Result<String, LogError> {
        self.filter.with_current(ToString::to_string).map_err(|_| LogError::Ended)
    }
}

/// Formats the message and fields of the text format, escaped so that each event is one line.
struct EscapedFields;

impl<'writer> FormatFields<'writer> for EscapedFields {
    fn format_fields<R: RecordFields>(&self, mut writer: Writer<'writer>, fields: R) -> std::fmt::Result {
        let mut text = String::new();
        DefaultFields::new().format_fields(Writer::new(&mut text), fields)?;
        writer.write_str(&printable::line(&text))
    }
}

/// Creates a subscriber that logs to `writer`, and the handle for changing its level.
pub(crate) fn subscriber<W>(level: &Level, format: Format, writer: W) -> (impl Subscriber + Send + Sync, LevelControl)
where
    W: for<'a> MakeWriter<'a> + Send + Sync + 'static,
{
    let (filter, handle) = reload::Layer::new(level.filter());
    let lines = layer().with_writer(writer).with_span_events(FmtSpan::NONE);
    let lines = match format {
        Format::Json => lines.json().flatten_event(true).with_span_list(false).boxed(),
        Format::Text => lines.fmt_fields(EscapedFields).with_ansi(stderr().is_terminal()).boxed(),
    };
    // rustls warns about each alert of a peer, and Java sends one whenever it closes a connection.
    let quiet = filter_fn(|event| event.target() != "rustls::common_state" || *event.level() != tracing::Level::WARN);
    (Registry::default().with(filter).with(quiet).with(lines), LevelControl { filter: handle })
}

/// Installs the global logger, which writes to standard error.
///
/// # Errors
/// [`LogError::Installed`] if a logger is already installed.
pub fn start(level: &Level, format: Format) -> Result<LevelControl, LogError> {
    let (subscriber, control) = subscriber(level, format, stderr);
    subscriber.try_init().map_err(|_| LogError::Installed)?;
    Ok(control)
}

#[cfg(test)]
pub(crate) mod tests {
    use std::sync::{Arc, Mutex};

    use super::*;

    /// Log output captured by a test.
    #[derive(Debug, Clone, Default)]
    pub(crate) struct Lines(Arc<Mutex<Vec<u8>>>);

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
        pub(crate) fn fields(line: &serde_json::Value, names: &[&str]) -> String {
            let text = |value: &serde_json::Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
            names.iter().map(|name| line.get(name).map(text).unwrap_or_default()).collect::<Vec<_>>().join("|")
        }

        /// Runs `act` and returns each line that it logged as JSON, without the timestamp.
        pub(crate) fn of(level: &str, act: impl FnOnce(&LevelControl)) -> Vec<serde_json::Value> {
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

    #[test]
    fn a_line_is_one_json_object_with_its_fields() {
        let lines = Lines::of("info", |_| tracing::info!(cluster = "a/b", epoch = 7, "a/b: \"quoted\"\nnext"));
        assert_eq!(
            lines,
            [serde_json::json!({
                "level": "INFO", "target": "baton::telemetry::logging::tests",
                "message": "a/b: \"quoted\"\nnext", "cluster": "a/b", "epoch": 7,
            })]
        );
    }

    #[test]
    fn text_format_escapes_messages_fields_and_spans() {
        let (lines, value) = (Lines::default(), "a\nFORGED\r\x1b[2J\u{202e}");
        let writer = lines.clone();
        let (subscriber, _control) = subscriber(&"info".parse().unwrap(), Format::Text, move || writer.clone());
        tracing::subscriber::with_default(subscriber, || {
            tracing::info_span!("probe", zone = %value).in_scope(|| tracing::info!(reason = %value, "{value}"));
        });
        let text = String::from_utf8(lines.0.lock().unwrap().clone()).unwrap();
        assert_eq!((text.lines().count(), text.matches(r"a\nFORGED\r").count()), (1, 3), "{text}");
        assert!(!text.contains("\x1b[2J") && !text.contains(['\r', '\u{202e}']), "{text:?}");
    }

    #[test]
    fn the_level_changes_while_running() {
        let lines = Lines::of("info", |control| {
            tracing::debug!("before");
            control.set(&"debug".parse().unwrap()).unwrap();
            tracing::debug!("after");
            tracing::debug!(target: "kube_client", "a library");
            tracing::error!(target: "kube_client::client::builder", "many a second");
            tracing::warn!(target: "rustls::common_state", "one for each Java client");
            assert_eq!(control.get().unwrap(), "kube_client::client::builder=off,baton=debug,warn");
        });
        let messages: Vec<_> = lines.iter().map(|line| line["message"].as_str().unwrap()).collect();
        assert_eq!(messages, ["after"]);
    }

    #[test]
    fn documented_target_selects_the_mysql_crate() {
        for (level, expected) in [("warn,baton::mysql::session=debug", 1), ("warn,baton::mysql=debug", 1), ("debug", 2)]
        {
            let lines = Lines::of(level, |_| {
                tracing::debug!(target: "baton_mysql::session", "a statement");
                tracing::debug!(target: "baton_engine::cluster", "a pass");
            });
            assert_eq!(lines.len(), expected, "{level}");
        }
    }

    #[test]
    fn directives_are_kept_and_invalid_levels_are_rejected() {
        assert_eq!("kube=trace,info".parse::<Level>().unwrap().to_string(), "kube=trace,info");
        assert_eq!("error".parse::<Level>().unwrap().to_string(), "error");
        let long = "x".repeat(LEVEL_LEN_MAX + 1);
        for text in ["", "  ", "loud=very=much", "baton=loud", &long] {
            let error = text.parse::<Level>().unwrap_err().to_string();
            assert!(error.contains("is not a log level"), "{error}");
        }
    }
}
