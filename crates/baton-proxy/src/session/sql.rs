//! The proxy's own commands, which read the state of a session and restore it on another server.
//!
//! They run with the client's account and settings. Every value is therefore cast to bytes, so that it does not depend on
//! `character_set_results`, and every query has a `LIMIT`, so that it does not depend on `sql_select_limit`.

use std::{fmt::Write, sync::Arc};

use super::{COLLATION, Context, NAMES, Parts, Session};
use crate::{
    control::Reason,
    protocol::{
        Reader, Status,
        outcome::{Outcome, ServerError},
        response::Observer,
        tracking::{TRACKERS, Trackers},
    },
    scan::{Does, Effects},
};

/// A statement that does nothing.
pub(crate) const NOTHING: &[u8] = b"DO 0";
/// Enables the trackers that the proxy needs.
const TRACK: &str = "session_track_schema = 1, session_track_state_change = 1, session_track_system_variables = '*', \
                     session_track_transaction_info = 'CHARACTERISTICS'";
/// Variables that keep their value from the login, even if another server has other defaults.
const INITIAL: [&str; 6] = [
    "sql_mode",
    "time_zone",
    "transaction_isolation",
    "character_set_client",
    "character_set_results",
    "collation_connection",
];
/// Largest total size of the values of user variables that can move, in bytes.
const VALUES_MAX: usize = 64 << 10;

/// A command of the proxy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Request {
    Query(Vec<u8>),
    UseSchema(Vec<u8>),
    SetOption(Vec<u8>),
    /// The whole payload of `COM_STMT_PREPARE`.
    Prepare(Vec<u8>),
    Ping,
}

/// The response to a [`Request`].
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Answer {
    pub(crate) error: Option<ServerError>,
    /// The `MYSQL_TYPE_` of each column, and whether it is unsigned.
    types: Vec<(u8, bool)>,
    /// The collation ID of the last column.
    collation: u16,
    /// The values of the last row.
    row: Vec<Option<Vec<u8>>>,
    /// The payload of its OK packet, which can report changes that are left over from an earlier statement.
    ok: Vec<u8>,
    /// The server's ID of a prepared statement.
    pub(crate) prepared: Option<u32>,
}

impl Answer {
    pub(crate) fn failed(&self) -> bool {
        self.error.is_some()
    }

    /// Returns a value, where NULL is empty.
    pub(crate) fn value(&self, column: usize) -> &[u8] {
        self.row.get(column).and_then(Option::as_deref).unwrap_or_default()
    }

    pub(crate) fn number<T: std::str::FromStr>(&self, column: usize) -> Option<T> {
        str::from_utf8(self.value(column)).ok()?.parse().ok()
    }

    /// Returns an SQL expression for the user variable whose four columns start at `first`. Even NULL has a type. The
    /// expression is empty if the variable was never assigned.
    fn expression(&self, first: usize) -> Option<String> {
        let value = self.row.get(first + 1)?.as_deref();
        let text = |column| str::from_utf8(self.value(column)).ok().filter(|text| text.bytes().all(is_plain));
        let number = || value.map_or(Some("NULL"), |_| text(first + 1));
        Some(match (*self.types.get(first)?, value) {
            ((1..=3 | 8 | 9, true), _) => format!("CAST({} AS UNSIGNED)", number()?),
            ((1..=3 | 8 | 9, false), _) => format!("CAST({} AS SIGNED)", number()?),
            ((4 | 5, _), None) => "NULL + 0e0".to_owned(),
            ((4 | 5, _), Some(value)) => format!("{}{}", number()?, if value.contains(&b'e') { "" } else { "e0" }),
            ((0 | 246, _), Some(value)) if value.contains(&b'.') => number()?.to_owned(),
            ((0 | 246, _), _) => format!("CAST({} AS DECIMAL(65))", number()?),
            ((253, _), None) => String::new(),
            (_, None) => format!("CONVERT(NULL USING {}) COLLATE `{}`", text(first + 2)?, text(first + 3)?),
            (_, Some(value)) => format!("_{} {} COLLATE `{}`", text(first + 2)?, hex(value), text(first + 3)?),
        })
    }
}

impl Observer for Answer {
    const READS_ROWS: bool = true;

    fn succeeded(&mut self, outcome: &Outcome<'_>) {
        self.ok = outcome.payload.to_vec();
    }

    fn failed(&mut self, payload: &[u8]) {
        self.error = ServerError::parse(payload).or_else(|| Some(ServerError::new(0, b"HY000", "malformed")));
    }

    fn prepared(&mut self, id: u32, _parameters: u16) {
        self.prepared = Some(id);
    }

    fn column(&mut self, payload: &[u8]) {
        if let [.., low, high, _, _, _, _, kind, flags, _, _decimals, _, _] = *payload {
            self.collation = u16::from_le_bytes([low, high]);
            self.types.push((kind, flags & 32 != 0));
        }
    }

    fn row(&mut self, payload: &[u8]) {
        let mut reader = Reader(payload);
        let value = || (!reader.0.is_empty()).then(|| reader.string().ok().map(<[u8]>::to_vec));
        self.row = std::iter::from_fn(value).take(self.types.len()).collect();
    }
}

fn is_plain(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || b"_.+-".contains(&byte)
}

pub(super) fn hex(bytes: &[u8]) -> String {
    let mut text = "X'".to_owned();
    bytes.iter().for_each(|byte| write!(text, "{byte:02x}").unwrap_or_default());
    text + "'"
}

fn bytes_of(expression: &str) -> String {
    format!("CAST({expression} AS BINARY)")
}

fn select(columns: impl IntoIterator<Item = String>) -> Request {
    Request::Query(format!("SELECT {} LIMIT 1", Vec::from_iter(columns).join(", ")).into())
}

/// Returns a query whose last column shows the collation of results, which no variable shows.
fn select_with_text(columns: impl Iterator<Item = String>) -> Request {
    select(columns.chain(["''".to_owned()]))
}

fn set(assignments: impl IntoIterator<Item = String>) -> Request {
    Request::Query(format!("SET {}", Vec::from_iter(assignments).join(", ")).into())
}

/// Returns the query for the account of the session, and for whether the server is read-only.
pub(crate) fn account() -> Request {
    select(["CURRENT_USER()", "@@GLOBAL.read_only"].map(bytes_of))
}

/// Returns the command that enables the trackers.
fn track() -> Request {
    set([TRACK.to_owned()])
}

impl Context {
    fn assignments(&self) -> impl Iterator<Item = String> {
        let known = self.variables.iter().filter(|(name, _)| name.iter().copied().all(is_plain));
        known.map(|(name, value)| {
            let text = String::from_utf8_lossy(value);
            if name == NAMES {
                return format!("NAMES {text}");
            }
            let value = match text.parse::<f64>() {
                Ok(number) if number.is_finite() && !text.starts_with('+') => text.into_owned(),
                _ if value.is_empty() && name == b"character_set_results" => "NULL".to_owned(),
                _ => format!("_utf8mb4 {}", hex(value)),
            };
            format!("@@SESSION.{} = {value}", String::from_utf8_lossy(name))
        })
    }

    /// Returns the commands that select the schema. MySQL reports its name in UTF-8, but reads it in the client's
    /// character set.
    fn use_schema(&self) -> impl Iterator<Item = Request> {
        let utf8 = (!self.schema.is_ascii()).then(|| set(["character_set_client = utf8mb4".to_owned()]));
        utf8.into_iter().chain((!self.schema.is_empty()).then(|| Request::UseSchema(self.schema.clone())))
    }

    /// Returns the commands that make this the context of a session.
    pub(crate) fn enter(&self) -> Vec<Request> {
        self.use_schema().chain([set(self.assignments())]).collect()
    }
}

impl Session {
    /// Returns the commands that follow a login or a reset.
    pub(crate) fn start_requests() -> Vec<Request> {
        let columns = ["CURRENT_USER()".to_owned(), "DATABASE()".to_owned()].into_iter();
        let variables = INITIAL.into_iter().chain(TRACKERS).map(|name| format!("@@{name}"));
        vec![select_with_text(columns.chain(variables).map(|it| bytes_of(&it))), track()]
    }

    /// Takes the answers to [`Self::start_requests`].
    pub(crate) fn take_start(&mut self, answers: &[Answer]) {
        let [values, tracked] = answers else { return self.pin(Reason::UnknownState) };
        (self.account, self.context.schema) = (values.value(0).to_vec(), values.value(1).to_vec());
        for (column, name) in (2..).zip(INITIAL) {
            self.set_variable(name.as_bytes(), values.value(column));
        }
        self.trackers = Arc::new(Trackers(std::array::from_fn(|index| values.value(2 + INITIAL.len() + index).into())));
        self.take_collation_of_results(values);
        match Outcome::of_ok(&tracked.ok) {
            Ok(outcome) if !values.failed() => self.status = outcome.status,
            _ => self.pin(Reason::UnknownState),
        }
    }

    /// Returns the commands that give the server the client's trackers. The first one collects the unreported changes.
    pub(crate) fn untrack_requests(&self) -> Vec<Request> {
        let variables = TRACKERS.map(Vec::from).into_iter().zip(self.trackers.0.clone()).collect();
        vec![Request::Ping, set(Context { schema: Vec::new(), variables }.assignments())]
    }

    /// Returns the commands that read the client's trackers after it has named one, and turn on those of the proxy again.
    pub(crate) fn retrack_requests() -> Vec<Request> {
        vec![select(TRACKERS.map(|name| bytes_of(&format!("@@{name}")))), track()]
    }

    /// Takes the answers to [`Self::retrack_requests`] after a text with these effects.
    pub(crate) fn take_retrack(&mut self, answers: &[Answer], effects: &Effects) {
        let Some((values, tracked)) = answers.split_first().filter(|_| !answers.iter().any(Answer::failed)) else {
            return self.pin(Reason::UnknownState);
        };
        for (column, (name, value)) in TRACKERS.iter().zip(&mut Arc::make_mut(&mut self.trackers).0).enumerate() {
            if effects.assigned.iter().any(|assigned| assigned == name) {
                *value = values.value(column).into();
            }
        }
        self.take_late_changes(tracked, Does::TRACK | Does::SET);
    }

    /// Takes the status and the changes that the server could not report before. `does` describes their probable cause.
    pub(crate) fn take_late_changes(&mut self, answers: &[Answer], does: Does) {
        let outcomes = answers.iter().filter_map(|answer| Outcome::of_ok(&answer.ok).ok());
        outcomes.for_each(|outcome| self.take_outcome(&outcome, does));
    }

    /// Returns the commands that read the state which MySQL does not report. The only way to learn about user-level locks is
    /// to release them, so `with_locks` is for a session that is about to leave its server.
    pub(crate) fn read_requests(&self, with_locks: bool) -> Vec<Request> {
        let locks = if with_locks { "RELEASE_ALL_LOCKS()" } else { "0" };
        let roles = if self.roles.is_some() { "CURRENT_ROLE()" } else { "NULL" };
        let fixed = ["LAST_INSERT_ID()", locks, roles, "@@collation_connection"].map(bytes_of);
        let unread = self.unread.iter().map(|name| bytes_of(&format!("@@SESSION.{name}")));
        let variables = self.user_variables.keys().map(|name| format!("@`{name}`")).flat_map(|name| {
            let value = format!("LEFT({}, {VALUES_MAX} + 1)", bytes_of(&name));
            let [charset, collation] = ["CHARSET", "COLLATION"].map(|of| bytes_of(&format!("{of}({name})")));
            [format!("NULLIF({name}, {name})"), value, charset, collation]
        });
        // The response to the ping has the changes that an EOF packet cannot report.
        vec![select_with_text(fixed.into_iter().chain(unread).chain(variables)), Request::Ping]
    }

    /// Takes the answers to [`Self::read_requests`]. Returns false if the session has lost a lock, and must not go on.
    pub(crate) fn take_read(&mut self, answers: &[Answer], with_locks: bool) -> bool {
        self.take_late_changes(answers, Does::empty());
        let Some(values) = answers.first().filter(|values| !values.failed()) else {
            self.pin(Reason::UnknownState);
            return !with_locks;
        };
        if !self.lost.contains(Parts::INSERT_ID) {
            self.last_insert_id = values.number(0).unwrap_or_default();
        }
        self.roles = self.roles.take().map(|_| values.value(2).to_vec());
        let unread = std::mem::take(&mut self.unread);
        for (column, name) in (4..).zip(&unread) {
            self.set_variable(name.as_bytes(), values.value(column));
        }
        self.set_variable(COLLATION, values.value(3));
        self.take_collation_of_results(values);
        self.take_user_variables(values, 4 + unread.len());
        self.unknown -= Parts::VALUES | Parts::INSERT_ID;
        if with_locks {
            self.lose_results();
            (self.has_run, self.locks, self.may_have_locks) = (false, 0, false);
            self.unknown -= Parts::LOCKS;
        }
        values.value(1) == b"0"
    }

    /// Column definitions name this collation, and an older driver may not know the default one of its character set.
    fn take_collation_of_results(&mut self, answer: &Answer) {
        let mut variables = self.context.variables.iter_mut();
        if let Some((_, value)) = variables.find(|(name, value)| name == b"character_set_results" && !value.is_empty())
        {
            *value = answer.collation.to_string().into();
        }
    }

    fn take_user_variables(&mut self, values: &Answer, first: usize) {
        let columns = (first..).step_by(4).take(self.user_variables.len());
        if columns.clone().map(|column| values.value(column + 1).len()).sum::<usize>() > VALUES_MAX {
            return self.pin(Reason::StateTooLarge);
        }
        match columns.map(|column| values.expression(column)).collect::<Option<Vec<_>>>() {
            Some(all) => self.user_variables.values_mut().zip(all).for_each(|(value, new)| *value = new),
            None => self.pin(Reason::UnknownState),
        }
    }

    /// Returns the commands that give a new connection this state. The first one returns its account. Prepared statements
    /// follow when the client uses them.
    pub(crate) fn restore_requests(&self) -> Vec<Request> {
        let mut requests = vec![account()];
        if let Some(roles) = &self.roles {
            let utf8 = set(["character_set_client = utf8mb4".to_owned()]);
            requests.extend([utf8, Request::Query([b"SET ROLE ", &roles[..]].concat())]);
        }
        for (context, text) in self.sql_statements.values().flatten() {
            requests.extend(context.enter().into_iter().chain([Request::Query(text.clone())]));
        }
        requests.extend(self.context.use_schema().chain(self.option.clone().map(Request::SetOption)));
        let assigned = self.user_variables.iter().filter(|(_, value)| !value.is_empty());
        let variables = assigned.map(|(name, value)| format!("@`{name}` = {value}"));
        let autocommit = format!("autocommit = {}", u8::from(self.status.contains(Status::AUTOCOMMIT)));
        requests.push(set(variables.chain(self.context.assignments()).chain([autocommit, TRACK.to_owned()])));
        // This also clears the warnings of deprecated variables.
        requests.push(Request::Query(format!("DO LAST_INSERT_ID({})", self.last_insert_id).into()));
        requests
    }
}
