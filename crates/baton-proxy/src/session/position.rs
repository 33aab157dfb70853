//! The SQL with which a reader that moves sees no older data than before.

use super::sql::{Answer, Request};

/// Returns the query for all transactions that a server may have shown. One is visible a moment before it counts as
/// executed, so those in progress come first.
pub(crate) fn request() -> Request {
    Request::Query(b"SELECT CAST(CONCAT(@@GLOBAL.gtid_owned, ',', @@GLOBAL.gtid_executed) AS BINARY) LIMIT 1".into())
}

/// Returns the GTID set in the answer to [`request`].
pub(crate) fn of(answers: &[Answer]) -> Option<String> {
    parse(answers.first()?.value(0))
}

/// Removes line breaks, and the thread ID after each GTID in `gtid_owned`.
fn parse(text: &[u8]) -> Option<String> {
    let mut parts = str::from_utf8(text).ok().filter(|text| !text.is_empty())?.split('#');
    let (first, rest) = (parts.next(), parts.map(|part| part.trim_start_matches(|it: char| it.is_ascii_digit())));
    let set = String::from_iter(first.into_iter().chain(rest)).replace('\n', "");
    set.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-:,_".contains(&byte)).then_some(set)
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
    fn set_includes_the_transactions_in_progress() {
        assert_eq!(parse(b"a:8#12:9#13,a:1-7,\nb:tag:1").as_deref(), Some("a:8:9,a:1-7,b:tag:1"));
        assert_eq!([parse(b""), parse(b"a:1'")], [None, None]);
    }
}
