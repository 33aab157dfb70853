//! The state of a client's session, and whether it can move to another server. Performs no I/O.
//!
//! MySQL's session trackers report the schema, the system variables and the transaction. The [scanner](crate::scan) finds
//! the rest in the text of the statements. Values that neither gives are read from the server before a switchover.

pub(crate) mod position;
mod procedures;
pub(crate) mod sql;
pub(crate) mod statements;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use self::statements::Statements;
use crate::{
    control::Reason,
    protocol::{
        Status,
        outcome::{Change, Outcome},
        response::Observer,
        tracking::{TRACKERS, Trackers},
    },
    scan::{Does, Effects, NAMES_MAX, Syntax, Table},
};

/// Variables whose value is used up by a later statement, or is not what MySQL reports.
const UNMOVABLE: [&[u8]; 7] =
    [b"timestamp", b"insert_id", b"gtid_next", b"rand_seed", b"pseudo_", b"original_", b"immediate_server"];
/// Variables that follow from other state.
const DERIVED: [&[u8]; 4] = [b"statement_id", b"autocommit", b"character_set_database", b"collation_database"];
/// Variables that determine the meaning of a statement's text.
const PARSING: [&[u8]; 4] = [b"sql_mode", b"character_set_client", b"character_set_connection", COLLATION];
/// Variables that `SET NAMES` changes, besides the collation.
const CHARACTER_SETS: [&str; 3] = ["character_set_client", "character_set_connection", "character_set_results"];
/// Largest `PREPARE` command that is kept, in bytes.
const SQL_PREPARE_MAX: usize = 16 << 10;
const COLLATION: &[u8] = b"collation_connection";
/// Stands for `SET NAMES` among the variables.
const NAMES: &[u8] = b"NAMES";
/// Time for which a client may stall in a command unless its session allows more, in seconds.
const STALL_S: u32 = 3600;
const DOUBLE_BYTE: [&[u8]; 5] = [b"gbk", b"gb18030", b"big5", b"sjis", b"cp932"];

/// A default schema and system variables, in the order in which they were set.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Context {
    /// Empty if there is none.
    schema: Vec<u8>,
    variables: Vec<(Vec<u8>, Vec<u8>)>,
}

impl Context {
    fn resolve(&self, (schema, name): &Table) -> Table {
        (if schema.is_empty() { &self.schema } else { schema }.clone(), name.clone())
    }
}

fn is_tracker(name: &[u8]) -> bool {
    TRACKERS.iter().any(|tracker| tracker.as_bytes() == name)
}

bitflags::bitflags! {
    /// Parts of a session.
    #[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
    struct Parts: u8 {
        /// The values of user variables, the roles, the collation and the variables in [`Session::unread`].
        const VALUES = 1;
        /// Whether the session holds a user-level lock.
        const LOCKS = 1 << 1;
        const INSERT_ID = 1 << 2;
        const WARNINGS = 1 << 3;
        /// The results of `ROW_COUNT()` and `FOUND_ROWS()`.
        const COUNTS = 1 << 4;
        /// User variables that a stored procedure has assigned, and that no statement has named.
        const HIDDEN_VARIABLES = 1 << 5;
    }
}

/// The text of a `PREPARE` command, with the context in which it ran.
type SqlPrepare = (Arc<Context>, Vec<u8>);

/// The state of one session.
#[derive(Debug, Default)]
pub(crate) struct Session {
    /// The result of `CURRENT_USER()`.
    pub(crate) account: Vec<u8>,
    status: Status,
    context: Context,
    /// The part of `context` that a prepared statement depends on. `None` after a change.
    parsing: Option<Arc<Context>>,
    double_bytes: bool,
    pub(crate) trackers: Arc<Trackers>,
    /// System variables that may have changed without a report.
    unread: BTreeSet<String>,
    /// Each user variable with an SQL expression for its value.
    user_variables: BTreeMap<String, String>,
    /// The result of `CURRENT_ROLE()`, once the client has set roles.
    roles: Option<Vec<u8>>,
    last_insert_id: u64,
    /// The argument of the last `COM_SET_OPTION`.
    pub(crate) option: Option<Vec<u8>>,
    pub(crate) statements: Statements,
    /// The statements that the SQL command `PREPARE` has made, each with that command if it can be repeated.
    sql_statements: BTreeMap<String, Option<SqlPrepare>>,
    /// The temporary tables that may exist.
    tables: BTreeSet<Table>,
    /// The procedure that the running text calls, if it does nothing else.
    calling: Option<Table>,
    /// The procedures that have changed the session since its state was read.
    procedures: BTreeSet<Table>,
    /// Calls of `GET_LOCK` that no `RELEASE_LOCK` has followed. The names may differ, so this only tells a pause to wait.
    locks: u32,
    /// Whether `GET_LOCK` has been called since the locks were read.
    may_have_locks: bool,
    has_table_locks: bool,
    /// Whether `SET TRANSACTION` has set up the next transaction.
    has_characteristics: bool,
    awaits_found_rows: bool,
    /// State that cannot move, and that stays until the session is reset.
    pin: Option<Reason>,
    /// Whether a statement has run since all state was read.
    has_run: bool,
    /// Parts that the server may have, and the proxy has not read.
    unknown: Parts,
    /// Parts that the client may believe to exist, although the server no longer has them.
    lost: Parts,
}

impl Session {
    pub(crate) fn pin(&mut self, reason: Reason) {
        self.pin.get_or_insert(reason);
    }

    /// Returns the session after `COM_RESET_CONNECTION`, which keeps only the roles and the options.
    pub(crate) fn after_reset(&mut self) -> Self {
        let (roles, option, statements) = (self.roles.take(), self.option.take(), self.statements.emptied());
        let unknown = if roles.is_some() { self.unknown & Parts::VALUES } else { Parts::empty() };
        Self { roles, option, statements, unknown, has_run: !unknown.is_empty(), ..Self::default() }
    }

    /// Returns the session after `COM_CHANGE_USER`, which keeps only the options.
    pub(crate) fn after_change_of_user(&mut self) -> Self {
        Self { option: self.option.take(), statements: self.statements.emptied(), ..Self::default() }
    }

    pub(crate) fn syntax(&self) -> Syntax {
        let no_backslash_escapes = self.status.contains(Status::NO_BACKSLASH_ESCAPES);
        Syntax { no_backslash_escapes, double_bytes: self.double_bytes }
    }

    /// Returns the longest time for which the client may leave a result unread, or a file unsent.
    pub(crate) fn stall_timeout(&self) -> Duration {
        let timeouts =
            self.context.variables.iter().filter(|(name, _)| name.starts_with(b"net_") && name.ends_with(b"_timeout"));
        let seconds = timeouts.filter_map(|(_, value)| str::from_utf8(value).ok()?.parse::<u32>().ok());
        Duration::from_secs(seconds.fold(STALL_S, u32::max).into())
    }

    /// Returns the work that has to end on the current server. The session must not be held meanwhile.
    pub(crate) fn open_work(&self) -> Option<Reason> {
        if self.status.contains(Status::IN_TRANSACTION) || self.has_characteristics {
            Some(Reason::OpenTransaction)
        } else if self.has_table_locks {
            Some(Reason::TableLock)
        } else {
            self.statements.has_open().then_some(Reason::OpenCursor)
        }
    }

    /// Checks whether the session probably has work that ends soon, although it is outside a transaction.
    pub(crate) fn may_have_work(&self) -> bool {
        self.locks > 0 || self.awaits_found_rows || !self.tables.is_empty()
    }

    /// Returns the work or the lock for which the session would be closed if its server were replaced now.
    pub(crate) fn held(&self) -> Option<Reason> {
        self.open_work().or((self.locks > 0).then_some(Reason::UserLock))
    }

    /// Returns the state that keeps the session from moving, whatever is read from the server.
    pub(crate) fn unmovable_state(&self) -> Option<Reason> {
        let prepared = self.sql_statements.values().any(Option::is_none).then_some(Reason::SqlPrepare);
        let tables = (!self.tables.is_empty()).then_some(Reason::TemporaryTable);
        self.pin.or(tables).or(prepared).or(self.statements.has_unkept().then_some(Reason::StateTooLarge))
    }

    /// Returns the reason why the session cannot move with what the proxy knows now.
    pub(crate) fn obstacle(&self) -> Option<Reason> {
        let unknown =
            self.must_be_read().then_some(if self.may_have_locks { Reason::UserLock } else { Reason::UnknownState });
        self.open_work().or(self.unmovable_state()).or(unknown)
    }

    /// Checks whether the session can move only after its state has been read.
    pub(crate) fn must_be_read(&self) -> bool {
        self.may_have_locks || self.unknown.intersects(Parts::VALUES | Parts::LOCKS)
    }

    /// Checks whether the server may know more than the proxy, for example because a trigger has taken a lock.
    pub(crate) fn should_be_read(&self) -> bool {
        self.has_run && self.open_work().is_none() && self.unmovable_state().is_none()
    }

    /// Checks whether the values can be read now, without a change in what the client's next statement sees.
    pub(crate) fn can_be_read_unnoticed(&self, after: Does) -> bool {
        let is_set = after & (Does::SET | Does::OTHER) == Does::SET;
        is_set && self.unknown & (Parts::VALUES | Parts::WARNINGS) == Parts::VALUES && !self.awaits_found_rows
    }

    /// Checks whether a failed statement may have started or ended a transaction. An error packet has no status.
    pub(crate) fn error_hides_status(&self, does: Does) -> bool {
        self.status & (Status::IN_TRANSACTION | Status::AUTOCOMMIT) != Status::AUTOCOMMIT
            || does.intersects(Does::CALL | Does::EXECUTE)
    }

    /// Checks whether a statement asks for something that was lost.
    pub(crate) fn has_lost_what_is_needed(&self, effects: &Effects) -> bool {
        let is_hidden = |name| !self.user_variables.contains_key(name);
        let needs = [
            (Parts::WARNINGS, effects.does.contains(Does::READ_WARNINGS)),
            (Parts::COUNTS, effects.does.contains(Does::READ_COUNTS)),
            (Parts::INSERT_ID, effects.does.contains(Does::READ_INSERT_ID)),
            (Parts::HIDDEN_VARIABLES, effects.read.iter().any(is_hidden)),
        ];
        needs.into_iter().any(|(part, is_needed)| is_needed && self.lost.contains(part))
    }

    /// Notes that the proxy has run statements of its own, which replace the results of the client's last one.
    fn lose_results(&mut self) {
        self.lost |= self.unknown & Parts::WARNINGS | Parts::COUNTS;
    }

    /// Notes that the session is now on another server connection.
    pub(crate) fn note_moved(&mut self) {
        self.lose_results();
        self.lost |= self.unknown & (Parts::INSERT_ID | Parts::HIDDEN_VARIABLES);
        (self.has_run, self.awaits_found_rows) = (false, false);
        self.statements.note_moved();
    }

    /// Returns the context in which a statement is prepared now.
    pub(crate) fn parsing_context(&mut self) -> Arc<Context> {
        let Context { schema, variables } = &self.context;
        let variables = variables.iter().filter(|(name, _)| PARSING.contains(&&**name)).cloned();
        let new = || Arc::new(Context { schema: schema.clone(), variables: variables.collect() });
        Arc::clone(self.parsing.get_or_insert_with(new))
    }

    /// Notes that a text has been sent to the server, where any part of it may succeed.
    pub(crate) fn run(&mut self, effects: &Effects) {
        let Effects { does, locks, pin, written, read, assigned, prepared, tables: _, collation: _, kill: _ } = effects;
        // `SET` leaves the result of `FOUND_ROWS()` alone.
        self.awaits_found_rows =
            does.contains(Does::CALC_FOUND_ROWS) || self.awaits_found_rows && !does.contains(Does::OTHER);
        (self.has_run, self.may_have_locks) = (true, self.may_have_locks || does.contains(Does::GET_LOCK));
        self.pin = self.pin.or(*pin);
        self.lost -= Parts::COUNTS | Parts::WARNINGS;
        self.locks = if does.contains(Does::RELEASE_ALL_LOCKS) { 0 } else { self.locks }.saturating_add_signed(*locks);
        if does.intersects(Does::CALL | Does::EXECUTE) {
            self.unknown |= Parts::VALUES | Parts::LOCKS | Parts::INSERT_ID | Parts::HIDDEN_VARIABLES;
        }
        if does.contains(Does::SET_INSERT_ID) {
            self.unknown |= Parts::INSERT_ID;
            self.lost -= Parts::INSERT_ID;
        }
        if does.contains(Does::SET_ROLE) {
            self.roles.get_or_insert_default();
        }
        if does.contains(Does::TRACK | Does::SET) {
            self.unread.extend(assigned.iter().cloned().chain(CHARACTER_SETS.map(str::to_owned)));
        }
        // MySQL forgets the locks when their tracker is turned off.
        if does.contains(Does::TRACK) && self.has_table_locks {
            self.pin(Reason::TableLock);
        }
        self.note_tables(effects);
        let hidden = read.iter().filter(|_| self.unknown.contains(Parts::HIDDEN_VARIABLES));
        let new = Vec::from_iter(written.iter().chain(hidden.filter(|name| !self.user_variables.contains_key(*name))));
        if !new.is_empty()
            || does.contains(Does::SET_ROLE)
            || does.contains(Does::TRACK | Does::SET)
            || does.contains(Does::COLLATE | Does::SEVERAL)
        {
            self.unknown |= Parts::VALUES;
        }
        self.user_variables.extend(new.into_iter().map(|name| (name.clone(), String::new())));
        for (name, is_prepared) in prepared {
            drop(if *is_prepared {
                self.sql_statements.insert(name.clone(), None)
            } else {
                self.sql_statements.remove(name)
            });
        }
        if self.user_variables.len() + self.sql_statements.len() + self.unread.len() > NAMES_MAX {
            (self.user_variables, self.sql_statements, self.unread) = Default::default();
            self.pin(Reason::StateTooLarge);
        }
    }

    fn note_tables(&mut self, Effects { does, tables, .. }: &Effects) {
        let called = tables.first().filter(|_| *does & (Does::CALL | Does::SEVERAL) == Does::CALL);
        self.calling = called.map(|procedure| self.context.resolve(procedure));
        let creates = does.contains(Does::CREATE_TEMPORARY);
        if creates && !does.contains(Does::SEVERAL) && tables.len() == 1 && self.tables.len() < NAMES_MAX {
            self.tables.extend(tables.iter().map(|table| self.context.resolve(table)));
        } else if creates || does.contains(Does::RENAME) && !self.tables.is_empty() {
            self.pin(Reason::TemporaryTable);
        }
    }

    /// Forgets the tables of a text that has succeeded, if it is one `DROP TABLE`.
    pub(crate) fn forget_dropped_tables(&mut self, effects: &Effects) {
        if effects.does & (Does::DROP_TABLE | Does::SEVERAL) == Does::DROP_TABLE {
            effects.tables.iter().for_each(|table| _ = self.tables.remove(&self.context.resolve(table)));
        }
    }

    /// Keeps a text that has succeeded, if it is one `PREPARE` from a string.
    pub(crate) fn keep_sql_prepare(&mut self, effects: &Effects, text: &[u8]) {
        let is_alone =
            effects.read.is_empty() && !effects.does.contains(Does::SEVERAL) && text.len() <= SQL_PREPARE_MAX;
        if let ([(name, true)], true) = (&effects.prepared[..], is_alone) {
            let context = self.parsing_context();
            self.sql_statements.insert(name.clone(), Some((context, text.to_vec())));
        }
    }

    /// Takes the collation from a text that has succeeded, if it is one `SET NAMES`.
    pub(crate) fn keep_collation(&mut self, effects: &Effects) {
        let is_known = effects.does & (Does::COLLATE | Does::SEVERAL | Does::TRACK) == Does::COLLATE
            && effects.collation != b"default";
        let variables = &self.context.variables;
        let charset = variables.iter().find(|(name, _)| name == b"character_set_connection").map(|it| it.1.clone());
        if let Some(charset) = charset.filter(|_| is_known) {
            // Only `SET NAMES` gives the results this collation too. Their character set may have been changed after it.
            let results =
                variables.iter().find(|(name, value)| name == b"character_set_results" && *value != charset).cloned();
            self.set_variable(NAMES, &[&charset, &b" COLLATE "[..], &effects.collation].concat());
            self.set_variable(COLLATION, &effects.collation);
            results.inspect(|(name, value)| self.set_variable(name, value));
        }
    }

    /// Takes the end of a result. `does` describes the command that has caused it.
    fn take_outcome(&mut self, outcome: &Outcome<'_>, does: Does) {
        self.status = outcome.status;
        if outcome.last_insert_id != 0 {
            // This is not the result of `LAST_INSERT_ID()` if the statement has supplied the value itself.
            (self.last_insert_id, self.unknown) = (outcome.last_insert_id, self.unknown | Parts::INSERT_ID);
            self.lost -= Parts::INSERT_ID;
        }
        let (mut is_unexplained, mut is_explained, mut collation) = (false, does.contains(Does::SET), None);
        for change in outcome.changes() {
            match change {
                Change::Variable(b"statement_id", _) | Change::Other => {}
                Change::Variable(COLLATION, value) => collation = Some(value),
                // A stored program has changed a tracker.
                Change::Variable(name, _) if is_tracker(name) && !does.contains(Does::TRACK) => {
                    self.pin(Reason::UnknownState);
                }
                Change::Variable(name, value) => {
                    self.set_variable(name, value);
                    is_explained = true;
                }
                Change::Schema(name) => {
                    self.set_schema(name, does);
                    is_explained = true;
                }
                Change::Unspecified => is_unexplained = true,
                Change::Characteristics(text) => self.has_characteristics = !text.is_empty(),
                Change::Transaction(letters) => self.has_table_locks = letters.last() == Some(&b'L'),
            }
        }
        // A character set brings its default collation, so a collation in the same statement must come after it.
        collation.inspect(|value| self.set_variable(COLLATION, value));
        // A stored program has made a temporary table, or assigned a user variable whose name the proxy does not know.
        if is_unexplained && (!is_explained || does.intersects(Does::CALL | Does::EXECUTE)) {
            let has_room = does.contains(Does::CALL) && self.procedures.len() < procedures::PROCEDURES_MAX;
            match self.calling.clone().filter(|_| has_room) {
                Some(procedure) => drop(self.procedures.insert(procedure)),
                None => self.pin(Reason::UnknownState),
            }
        }
    }

    /// MySQL also reports the schema after a prepared statement, trigger or function of another schema has run. That report
    /// hides whether the program has assigned a user variable.
    fn set_schema(&mut self, name: &[u8], does: Does) {
        if !does.contains(Does::SET) {
            self.unknown |= Parts::HIDDEN_VARIABLES;
            self.unknown |= if self.user_variables.is_empty() { Parts::empty() } else { Parts::VALUES };
        }
        if self.context.schema != name {
            (self.context.schema, self.parsing) = (name.to_vec(), None);
        }
    }

    fn set_variable(&mut self, name: &[u8], value: &[u8]) {
        match name {
            b"last_insert_id" | b"identity" => return self.unknown |= Parts::INSERT_ID | Parts::VALUES,
            _ if DERIVED.contains(&name) || is_tracker(name) => return,
            _ if UNMOVABLE.iter().any(|start| name.starts_with(start)) => return self.pin(Reason::UnknownState),
            b"character_set_client" => self.double_bytes = DOUBLE_BYTE.contains(&value),
            _ => {}
        }
        let variables = &mut self.context.variables;
        variables.retain(|(known, _)| known != name && !(name == b"character_set_connection" && known == COLLATION));
        variables.push((name.to_vec(), value.to_vec()));
        self.parsing.take_if(|_| PARSING.contains(&name));
    }
}

/// Applies the response to one command to its session.
#[derive(Debug)]
pub(crate) struct Execution<'a> {
    session: &'a mut Session,
    does: Does,
    pub(crate) ending: Ending,
}

/// The end of a response.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Ending {
    pub(crate) failed: bool,
    pub(crate) status: Status,
    /// The server's ID and the number of parameters of a statement that was prepared.
    pub(crate) prepared: Option<(u32, u16)>,
}

impl<'a> Execution<'a> {
    pub(crate) fn new(session: &'a mut Session, does: Does) -> Self {
        Self { session, does, ending: Ending::default() }
    }
}

impl Observer for Execution<'_> {
    fn succeeded(&mut self, outcome: &Outcome<'_>) {
        self.ending.status = outcome.status;
        self.session.take_outcome(outcome, self.does);
        // Only a statement clears the warnings.
        if !self.does.is_empty() && !self.does.contains(Does::READ_WARNINGS) {
            self.session.unknown.set(Parts::WARNINGS, outcome.warnings > 0);
        }
    }

    fn short_row(&mut self, payload: &[u8]) {
        // A lone 0 or NULL, as text or binary: `GET_LOCK` has not got its lock.
        if self.does.contains(Does::GET_LOCK)
            && matches!(payload, b"\x010" | b"\xfb" | [0, 0, 0, 0, 0, 0, 0, 0, 0, 0] | [0, 4])
        {
            self.session.locks = self.session.locks.saturating_sub(1);
        }
    }

    fn failed(&mut self, _payload: &[u8]) {
        self.ending.failed = true;
        self.session.unknown |= Parts::WARNINGS;
    }

    fn prepared(&mut self, id: u32, parameters: u16) {
        self.ending.prepared = Some((id, parameters));
    }
}

#[cfg(test)]
mod tests;
