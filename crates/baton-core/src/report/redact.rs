//! Finds known passwords in text that comes from servers, queries and hooks, before that text is published.

/// The text that replaces a password.
const REDACTED: &str = "[redacted]";
/// Minimum length of a password that is also matched inside a word. A shorter password only matches as a whole word:
/// `repl` is not found in `replica-1`.
const SUBSTRING_LEN_MIN: usize = 8;
/// Shortest part of a password that is redacted at either end of a text, where a length limit may have cut it.
const FRAGMENT_LEN_MIN: usize = 6;

/// The byte ranges of `text` that hold `password`.
fn matches<'a>(text: &'a str, password: &'a str) -> impl Iterator<Item = (usize, usize)> {
    let in_word = |c: char| c.is_alphanumeric() || matches!(c, '-' | '_');
    let found = (password.len() <= text.len()).then(|| text.match_indices(password)).into_iter().flatten();
    let found = found.map(|(start, found)| (start, start.saturating_add(found.len())));
    found.filter(move |(start, end)| {
        let joined = text.get(..*start).is_some_and(|before| before.ends_with(in_word))
            || text.get(*end..).is_some_and(|after| after.starts_with(in_word));
        start < end && (password.len() >= SUBSTRING_LEN_MIN || !joined)
    })
}

/// The byte ranges of a password's end at the start of `text`, and of its start at the end of `text`.
fn fragments<'a>(text: &'a str, password: &'a str) -> impl Iterator<Item = (usize, usize)> {
    let lengths = FRAGMENT_LEN_MIN..if password.len() < SUBSTRING_LEN_MIN { 0 } else { password.len() };
    lengths.take(text.len()).flat_map(move |len| {
        let (head, tail) = (password.get(..len), password.get(password.len().saturating_sub(len)..));
        let first = tail.filter(|tail| text.starts_with(tail)).map(|_| (0, len));
        let last = head.and_then(|head| text.strip_suffix(head)).map(|before| (before.len(), text.len()));
        first.into_iter().chain(last)
    })
}

/// Whether `text` contains one of the passwords.
pub fn reveals<'a>(text: &str, passwords: impl IntoIterator<Item = &'a str>) -> bool {
    passwords.into_iter().any(|password| matches(text, password.trim()).next().is_some())
}

/// Returns `text` with each of the passwords replaced by `[redacted]`.
pub fn redact<'a>(text: &str, passwords: impl IntoIterator<Item = &'a str>) -> String {
    let mut ranges = Vec::new();
    for password in passwords.into_iter().map(str::trim) {
        ranges.extend(matches(text, password).chain(fragments(text, password)));
    }
    ranges.sort_unstable();
    let (mut redacted, mut done) = (String::new(), 0);
    for (start, end) in ranges {
        // A range that overlaps the previous one only extends it.
        if let Some(kept) = text.get(done..start) {
            redacted.push_str(kept);
            redacted.push_str(REDACTED);
        }
        done = done.max(end);
    }
    redacted + text.get(done..).unwrap_or_default()
}

/// Returns the password of an account for redaction, unless it equals the user name. Error messages quote the user
/// name, so redacting it there would reveal the password.
pub fn unlike_user<'a>((user, password): (&str, &'a str)) -> Option<&'a str> {
    (user != password).then_some(password)
}

/// The secret parts of an HTTP header's value: all of it, and the credential after a scheme such as `Bearer`.
pub fn header_secrets(value: &str) -> impl Iterator<Item = &str> {
    [value].into_iter().chain(value.split_whitespace().skip(1).last())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn passwords_are_replaced_and_other_text_is_kept() {
        let passwords = ["correct-horse", "horse-battery\n", "repl", "", "pässwörter"];
        for (text, redacted) in [
            ("near 'xcorrect-horsey' at line 1", "near 'x[redacted]y' at line 1"),
            ("a correct-horse-battery b", "a [redacted] b"),
            ("repl:repl", "[redacted]:[redacted]"),
            ("replica-1, db-repl, repl_2", "replica-1, db-repl, repl_2"),
            ("t-horse was cut, and so was pässwö", "[redacted] was cut, and so was [redacted]"),
            ("", ""),
        ] {
            assert_eq!(redact(text, passwords), redacted);
        }
    }

    #[test]
    fn a_value_that_only_resembles_a_password_reveals_nothing() {
        let passwords = ["production-2026", "1", ""];
        let found = ["production", "us-east-1", "", "1", "db production-2026"].map(|text| reveals(text, passwords));
        assert_eq!(found, [false, false, false, true, true]);
    }

    #[test]
    fn the_token_of_a_header_is_secret_without_its_scheme() {
        assert_eq!(redact("Bearer: bad token t0k3n", header_secrets("Bearer t0k3n\n")), "Bearer: bad token [redacted]");
    }

    proptest! {
        #[test]
        fn no_password_is_left(before in ".{0,20}", password in "[A-Zü0-9]{8,20}", after in ".{0,20}") {
            let redacted = redact(&format!("{before}{password}{after}{password}"), [password.as_str()]);
            prop_assert!(!redacted.contains(&password), "{}", redacted);
        }
    }
}
