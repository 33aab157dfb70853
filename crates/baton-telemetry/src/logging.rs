//! Logging in JSON or plain text, with a level that can be changed at runtime.
//!
//! Logs go to standard error. Standard output is reserved for the output of commands.
//!
//! Each line also has the fields of the enclosing spans of Baton, such as `cluster`. Create spans with `error_span!`:
//! `tracing` skips a span below the most verbose level that is enabled, without asking the filter.

use std::io::{IsTerminal, stderr};

use baton_core::report::printable;
use serde_json::{Map, Value};
use tracing::{Event, Metadata, Subscriber, subscriber::Interest};
use tracing_subscriber::{
    EnvFilter, Layer, Registry,
    field::RecordFields,
    filter::{LevelFilter, filter_fn},
    fmt::{
        FmtContext, FormatEvent, FormatFields, FormattedFields, MakeWriter,
        format::{DefaultFields, JsonFields, Writer},
        layer,
    },
    layer::{Context, SubscriberExt},
    registry::LookupSpan,
    reload,
    util::SubscriberInitExt,
};

/// Maximum length of a log level string, in bytes.
pub const LEVEL_LEN_MAX: usize = 1024;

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
    fn filter(&self) -> Filter {
        // The manual names the crate `baton-mysql` like a module of Baton.
        Filter(EnvFilter::new(self.0.replace("baton::mysql", "baton_mysql")))
    }
}

/// Applies the directives to events. Whatever the directives are, it enables the spans of Baton and no others.
#[derive(Debug)]
struct Filter(EnvFilter);

impl Layer<Registry> for Filter {
    fn register_callsite(&self, metadata: &'static Metadata<'static>) -> Interest {
        if metadata.is_span() { Interest::sometimes() } else { Layer::<Registry>::register_callsite(&self.0, metadata) }
    }

    fn enabled(&self, metadata: &Metadata<'_>, context: Context<'_, Registry>) -> bool {
        if metadata.is_span() { metadata.target().starts_with("baton") } else { self.0.enabled(metadata, context) }
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        // A span that starts while the level is `off` can outlive that level.
        self.0.max_level_hint().map(|level| level.max(LevelFilter::ERROR))
    }
}

/// Changes the level of a running logger.
#[derive(Debug, Clone)]
pub struct LevelControl {
    filter: reload::Handle<Filter, Registry>,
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
        self.filter.with_current(|filter| filter.0.to_string()).map_err(|_| LogError::Ended)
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

/// Formats an event as one JSON object, with the fields of its spans as further keys. The innermost value of a key wins.
struct JsonLine;

impl<S: Subscriber + for<'a> LookupSpan<'a>> FormatEvent<S, JsonFields> for JsonLine {
    fn format_event(
        &self,
        context: &FmtContext<'_, S, JsonFields>,
        mut writer: Writer<'_>,
        event: &Event<'_>,
    ) -> std::fmt::Result {
        let json = tracing_subscriber::fmt::format().json().flatten_event(true);
        let json = json.with_current_span(false).with_span_list(false);
        let Some(spans) = context.event_scope() else { return json.format_event(context, writer, event) };
        let parse = |text: &str| serde_json::from_str::<Map<String, Value>>(text).unwrap_or_default();
        let mut line = String::new();
        json.format_event(context, Writer::new(&mut line), event)?;
        let mut written = parse(&line);
        writer.write_str(line.strip_suffix("}\n").ok_or(std::fmt::Error)?)?;
        for span in spans {
            let fields = span.extensions().get::<FormattedFields<JsonFields>>().map(|text| parse(&text.fields));
            for (key, value) in fields.unwrap_or_default() {
                if written.insert(key.clone(), Value::Null).is_none() {
                    write!(writer, ",{}:{value}", Value::String(key))?;
                }
            }
        }
        writeln!(writer, "}}")
    }
}

/// Creates a subscriber that logs to `writer`, and the handle for changing its level.
pub fn subscriber<W>(level: &Level, format: Format, writer: W) -> (impl Subscriber + Send + Sync, LevelControl)
where
    W: for<'a> MakeWriter<'a> + Send + Sync + 'static,
{
    let (filter, handle) = reload::Layer::new(level.filter());
    let lines = layer().with_writer(writer);
    let lines = match format {
        Format::Json => lines.json().event_format(JsonLine).boxed(),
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

#[cfg(any(test, feature = "testing"))]
pub mod testing;

#[cfg(test)]
mod tests {
    use super::{testing::Lines, *};

    #[test]
    fn a_line_is_one_json_object_with_its_fields() {
        let lines = Lines::of("info", |_| tracing::info!(cluster = "a/b", epoch = 7, "a/b: \"quoted\"\nnext"));
        assert_eq!(
            lines,
            [serde_json::json!({
                "level": "INFO", "target": "baton_telemetry::logging::tests",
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
    fn lines_have_the_fields_of_the_spans_of_baton_at_every_level() {
        for level in ["trace", "error", "baton::mysql=debug"] {
            let [json, text] = [Format::Json, Format::Text].map(|format| {
                let lines = Lines::default();
                let writer = lines.clone();
                let (subscriber, _control) = subscriber(&level.parse().unwrap(), format, move || writer.clone());
                tracing::subscriber::with_default(subscriber, || {
                    let _outer =
                        tracing::error_span!("cluster", cluster = %"a/b", epoch = 1, server = "outer").entered();
                    let _library = tracing::error_span!(target: "kube_runtime", "reconciling", object = "x").entered();
                    let _inner = tracing::error_span!("reconcile", epoch = 2).entered();
                    tracing::error!(target: "baton_mysql", server = "own", "failed");
                });
                String::from_utf8(lines.0.lock().unwrap().clone()).unwrap()
            });
            let end = r#""level":"ERROR","message":"failed","server":"own","target":"baton_mysql","epoch":2,"cluster":"a/b"}"#;
            assert!(json.trim_end().ends_with(end), "{level}: {json}");
            assert!(text.contains("cluster=a/b") && !text.contains("object"), "{level}: {text}");
        }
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
