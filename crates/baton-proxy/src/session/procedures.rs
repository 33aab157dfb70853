//! Finds the state that stored procedures have left. MySQL reports only that there is some.
//!
//! Their text names the user variables. The session's counters show temporary tables and prepared statements, also those
//! of dynamic SQL.

use super::{
    Parts, Session,
    sql::{Answer, Request, hex},
};
use crate::{
    control::Reason,
    scan::{Effects, NAMES_MAX, Table},
};

/// Largest number of procedures that are looked up for one session.
pub(super) const PROCEDURES_MAX: usize = 16;
const COUNTERS: [&str; 3] = ["Com_create_table", "Com_prepare_sql", "Com_dealloc_sql"];

impl Session {
    pub(crate) fn has_called_procedures(&self) -> bool {
        !self.procedures.is_empty()
    }

    /// Returns the commands that read the counters, and the text of each procedure that has changed the session.
    pub(crate) fn procedure_requests(&self) -> Vec<Request> {
        let counters = COUNTERS.map(|name| format!("SHOW SESSION STATUS LIKE '{name}'"));
        let texts = self.procedures.iter().map(|(schema, name): &Table| {
            format!(
                "SELECT CAST(ROUTINE_DEFINITION AS BINARY) FROM information_schema.ROUTINES WHERE ROUTINE_TYPE = 'PROCEDURE' \
                 AND ROUTINE_SCHEMA = _utf8mb4 {} AND ROUTINE_NAME = _utf8mb4 {} LIMIT 1",
                hex(schema),
                hex(name)
            )
        });
        counters.into_iter().chain(texts).map(|text| Request::Query(text.into())).collect()
    }

    /// Takes the answers to [`Self::procedure_requests`]. The next read of the state then includes their variables.
    pub(crate) fn take_procedures(&mut self, answers: &[Answer]) {
        self.procedures.clear();
        self.lose_results();
        let Some(([tables, prepared, deallocated], texts)) = answers.split_first_chunk() else { return };
        let left = prepared.number::<usize>(1).zip(deallocated.number(1)).map(|(all, gone)| all.saturating_sub(gone));
        let names: Option<Vec<_>> = texts.iter().map(|text| variables(text.value(0))).collect();
        match names.filter(|_| tables.value(1) == b"0") {
            Some(_) if left.is_none_or(|left| left > self.sql_statements.len()) => self.pin(Reason::SqlPrepare),
            Some(names) if names.iter().map(Vec::len).sum::<usize>() <= NAMES_MAX => {
                self.run(&Effects { written: names.concat(), ..Effects::NONE });
                self.unknown |= Parts::HIDDEN_VARIABLES;
            }
            _ => self.pin(Reason::UnknownState),
        }
    }
}

/// Returns the user variables in the text of a procedure, including its strings. Returns `None` if the account may not read
/// the text, or if the procedure can leave other state.
fn variables(text: &[u8]) -> Option<Vec<String>> {
    let text = String::from_utf8_lossy(text).to_ascii_lowercase().replace("@@", " ");
    let is_plain = |it: char| it.is_ascii_alphanumeric() || "_$".contains(it);
    let mut words = text.split(|it| !is_plain(it));
    if text.is_empty() || words.any(|word| ["call", "temporary"].contains(&word)) {
        return None;
    }
    let name = |rest: &str| {
        let name = rest.split(|it: char| !is_plain(it) && it != '.' && it.is_ascii()).next()?;
        ((1..=64).contains(&name.len()) && name.is_ascii()).then(|| name.to_owned())
    };
    let mut names: Vec<_> = text.split('@').skip(1).map(name).collect::<Option<_>>()?;
    names.sort();
    names.dedup();
    Some(names)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn procedure_is_understood_only_if_its_text_names_all_its_state() {
        let dynamic = b"BEGIN SET @Sql = 'SELECT @@version INTO @a.b'; PREPARE s FROM @sql; EXECUTE s; END";
        assert_eq!(variables(dynamic).unwrap(), ["a.b", "sql"]);
        for text in
            ["", "CALL other()", "SET @q = 'CREATE TEMPORARY TABLE t'", "SET @`a b` = 1", "SET @q = CONCAT('@', n)"]
        {
            assert_eq!(variables(text.as_bytes()), None, "{text}");
        }
    }
}
