//! Parsing of one MHA setting's value: comments, quotes and type checks.

use crate::{shell::words::split, shortened};

const QUOTES: [char; 2] = ['"', '\''];
/// Settings whose values never contain `#` or `;`.
const SIMPLE: [&str; 9] = [
    "hostname",
    "ip",
    "port",
    "ssh_port",
    "no_master",
    "candidate_master",
    "ping_type",
    "ping_interval",
    "ssh_connection_timeout",
];

/// Checks whether a setting holds a password.
pub(super) fn is_password(name: &str) -> bool {
    matches!(name, "password" | "repl_password")
}

/// Parses `raw`, the text after `=`. `inherited` is the number of inheritance steps from the value's section to a
/// server.
///
/// `no_master` and `candidate_master` are normalized to `1` or `0`.
pub(super) fn parse(name: &str, raw: &str, inherited: usize) -> Result<String, String> {
    let raw = without_mha_comment(raw);
    if is_password(name) {
        return Ok((0..=inherited).fold(raw.trim_ascii(), |value, _| unquoted(value)).to_owned());
    }
    if name.ends_with("_script") {
        return Ok(command(raw).to_owned());
    }
    let starts_comment = |(at, _): &(usize, &str)| {
        SIMPLE.contains(&name) || raw.get(..*at).is_some_and(|before| before.ends_with(char::is_whitespace))
    };
    let end = raw.match_indices(['#', ';']).find(starts_comment).map_or(raw.len(), |(at, _)| at);
    let value = unquoted(raw.get(..end).unwrap_or_default().trim()).trim();
    let wrong = |wanted: &str| Err(format!("{name} is {:?}; it must be {wanted}", shortened(value)));
    let positive = value.parse().is_ok_and(|number: u64| number > 0);
    match name {
        "no_master" | "candidate_master" => {
            flag(value).map_or_else(|| wrong("1 or 0"), |on| Ok(u8::from(on).to_string()))
        }
        "port" if !value.is_empty() && value.parse::<std::num::NonZeroU16>().is_err() => {
            wrong("a number from 1 to 65535")
        }
        "ping_interval" | "ssh_connection_timeout" if !positive => wrong("a positive integer"),
        "ping_type" if !["SELECT", "CONNECT", "INSERT"].iter().any(|kind| kind.eq_ignore_ascii_case(value)) => {
            wrong("SELECT, CONNECT or INSERT")
        }
        _ => Ok(value.to_owned()),
    }
}

/// Removes MHA's only inline comment: a semicolon with white space on both sides and text after that.
fn without_mha_comment(raw: &str) -> &str {
    let starts = |four: &[u8]| matches!(four, [a, b';', b, _] if a.is_ascii_whitespace() && b.is_ascii_whitespace());
    raw.as_bytes().windows(4).position(starts).and_then(|at| raw.get(..at)).unwrap_or(raw)
}

/// Removes a quote at the end, and then one at the start if there is one, as MHA does.
fn unquoted(value: &str) -> &str {
    value.strip_suffix(QUOTES).map_or(value, |inner| inner.strip_prefix(QUOTES).unwrap_or(inner))
}

/// Returns a command without enclosing quotes and without its trailing comment, which would swallow the arguments that
/// are appended later.
fn command(raw: &str) -> &str {
    let command = without_shell_comment(raw);
    let enclosed = QUOTES.iter().find_map(|quote| command.strip_prefix(*quote)?.strip_suffix(*quote));
    enclosed.filter(|inner| !split(inner).unfinished).map_or(command, without_shell_comment)
}

fn without_shell_comment(raw: &str) -> &str {
    let command = split(raw).comment.and_then(|at| raw.get(..at)).unwrap_or(raw);
    // ` ;text` is a comment too, unless it is quoted or a path follows.
    let comment =
        command.split_once(" ;").filter(|(before, after)| !after.starts_with(['/', '.']) && !split(before).unfinished);
    comment.map_or(command, |(before, _)| before).trim().trim_end_matches(';')
}

/// Parses a boolean. As in MHA, a number is true if it is at least 1. Words such as `true`, on which MHA fails, are
/// also accepted.
fn flag(value: &str) -> Option<bool> {
    match value.to_ascii_lowercase().as_str() {
        "true" | "yes" | "on" | "y" => Some(true),
        "false" | "no" | "off" | "n" | "" => Some(false),
        number => number.parse().ok().filter(|number: &f64| number.is_finite()).map(|number| number >= 1.0),
    }
}
