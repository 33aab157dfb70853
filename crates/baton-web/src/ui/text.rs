//! Formatting helpers that all pages share.

use askama::Template;
use baton_client::render::times;
use baton_core::{
    model::{
        id::ServerAddr,
        observation::{Channel, Receiver, ThreadError},
    },
    report::live::Live,
};
use baton_engine::cluster_state::ClusterState;
use jiff::Timestamp;

/// Template that renders the spans between backticks as `<code>`.
#[derive(Template)]
#[template(
    source = "{% for piece in pieces %}{% if piece.0 %}<code>{{ piece.1 }}</code>{% else %}{{ piece.1 }}{% endif %}{% endfor %}",
    ext = "html"
)]
struct CodeSpans<'a> {
    pieces: Vec<(bool, &'a str)>,
}

/// Converts text to escaped HTML, with the spans between backticks as `<code>`.
pub(super) fn to_html(text: &str) -> String {
    let pieces = text.split('`').enumerate().map(|(index, piece)| (index % 2 == 1, piece)).collect();
    CodeSpans { pieces }.render().unwrap_or_default()
}

#[derive(Template)]
#[template(
    source = "{% if left > 0 %}<p><a href=\"{{ page }}?q={{ only|urlencode }}&amp;skip={{ listed }}\">Older entries ({{ left }})</a></p>{% endif %}",
    ext = "html"
)]
struct Older<'a> {
    page: &'a str,
    only: &'a str,
    listed: usize,
    left: usize,
}

/// Renders an HTML link to the entries after the first `listed` of a list that has `all` entries. Returns an empty
/// string if no entries remain. `page` is the list's relative URL, and `only` is its search text.
pub(super) fn older(page: &str, only: &str, listed: usize, all: usize) -> String {
    Older { page, only, listed, left: all.saturating_sub(listed) }.render().unwrap_or_default()
}

/// Formats a timestamp in UTC.
pub(super) fn at(time: Timestamp) -> String {
    time.strftime("%Y-%m-%d %H:%M:%S UTC").to_string()
}

/// Formats the time since `then`. Returns an empty string if `then` is unknown.
pub(super) fn ago(then: Option<Timestamp>, now: Timestamp) -> String {
    then.map(|then| times::age(then, now)).unwrap_or_default()
}

/// Frequently changing values of a server, formatted for display.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Numbers {
    /// Replication lag, in seconds.
    pub(super) lag: String,
    /// Number of transactions that the primary has and this server lacks.
    pub(super) missing: String,
    /// Semi-sync role.
    pub(super) semi_sync: String,
    /// Reason why the server is not replicating, including MySQL's error message.
    pub(super) trouble: String,
}

/// Returns the reason why a channel is not replicating, or `None` if it is replicating.
fn trouble(channel: &Channel) -> Option<String> {
    let describe = |what: &str, error: &Option<ThreadError>| match error {
        Some(error) => format!("{what}: error {}: {}", error.code, error.message),
        None => what.to_owned(),
    };
    match channel.receiver {
        _ if !channel.applier_running => Some(describe("applier thread is stopped", &channel.applier_error)),
        Receiver::Stopped => Some(describe("receiver thread is stopped", &channel.receiver_error)),
        Receiver::Connecting => Some(describe("receiver thread is connecting", &channel.receiver_error)),
        Receiver::Running => None,
    }
}

impl Numbers {
    /// Formats a server's lag, missing transactions, semi-sync role and replication error. All of them are empty if the
    /// server is not responding.
    pub(super) fn of(state: &ClusterState, address: &str) -> Self {
        let found = address.parse::<ServerAddr>().ok().and_then(|addr| {
            let own = state.snapshot.servers.get(&addr)?.answering()?;
            Some((own, Live::of(&state.snapshot, &addr)?))
        });
        let Some((own, live)) = found else { return Self::default() };
        let lag = live.lag_s.map(|lag_s| format!("{lag_s} s")).unwrap_or_default();
        let missing = live.missing.map(|count| count.to_string()).unwrap_or_default();
        let semi_sync = live.semi_sync.map(|acks| acks.to_string()).unwrap_or_default();
        let trouble = own.channels.iter().filter_map(trouble).collect::<Vec<_>>().join("; ");
        Self { lag, missing, semi_sync, trouble }
    }
}
