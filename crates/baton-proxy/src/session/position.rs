//! The SQL with which a reader that moves sees no older data than before.

use super::sql::{Answer, Request};

const UUID_LEN: usize = 36;

/// The transactions of a server.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Position {
    /// `gtid_owned`: transactions that are committed but not yet in `gtid_executed`, or that have only begun.
    pub(crate) owned: String,
    pub(crate) executed: String,
}

/// Returns the query for a [`Position`]. It reads the transactions in progress first, so that it misses none that commits.
pub(crate) fn request() -> Request {
    Request::Query(b"SELECT CAST(CONCAT(@@GLOBAL.gtid_owned, '/', @@GLOBAL.gtid_executed) AS BINARY) LIMIT 1".into())
}

/// Returns the position in the last answer, which is that to [`request`].
pub(crate) fn of(answers: &[Answer]) -> Option<Position> {
    parse(answers.last()?.value(0))
}

fn parse(text: &[u8]) -> Option<Position> {
    let text = str::from_utf8(text).ok()?.replace('\n', "");
    let is_safe = text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-:,_#/".contains(&byte));
    let (owned, executed) = text.split_once('/').filter(|_| is_safe)?;
    // `gtid_owned` has a thread ID after each GTID, and nothing between that and the next UUID.
    let field = |field: &str| match field.split_once('#') {
        Some((number, rest)) if rest.len() > UUID_LEN => format!("{number},{}", &rest[rest.len() - UUID_LEN..]),
        Some((number, _)) => number.to_owned(),
        None => field.to_owned(),
    };
    Some(Position { owned: Vec::from_iter(owned.split(':').map(field)).join(":"), executed: executed.to_owned() })
}

/// Returns a query that waits up to a second until the server has executed `set`.
pub(crate) fn wait_for(set: &str) -> Request {
    Request::Query(format!("SELECT CAST(WAIT_FOR_EXECUTED_GTID_SET('{set}', 1) AS BINARY) LIMIT 1").into())
}

/// Checks the answer to [`wait_for`].
pub(crate) fn is_reached(answers: &[Answer]) -> bool {
    answers.first().is_some_and(|answer| answer.value(0) == b"0")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn thread_ids_are_not_taken_for_a_part_of_the_next_uuid() {
        let [a, b] = ["11111111-1111-1111-1111-111111111111", "22222222-2222-2222-2222-222222222222"];
        let position = parse(format!("{a}:8#12:9#13{b}:7#4{b}:tag:7#24/{a}:1-7,\n{b}:1").as_bytes()).unwrap();
        assert_eq!(
            position,
            Position { owned: format!("{a}:8:9,{b}:7,{b}:tag:7"), executed: format!("{a}:1-7,{b}:1") }
        );
        assert_eq!(parse(b"/"), Some(Position { owned: String::new(), executed: String::new() }));
        assert_eq!([parse(b""), parse(b"/a:1'")], [None, None]);
    }
}
