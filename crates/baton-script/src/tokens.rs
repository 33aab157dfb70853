//! Splits a statement into words, quoted texts and symbols. Comments are skipped, but versioned ones count as code.

use std::ops::Range;

use super::script::enclosed;

/// One token, in lower case and without its quotes.
#[derive(Debug, Clone)]
pub(super) struct Token {
    pub(super) text: String,
    pub(super) quoted: bool,
    /// Position in the statement, including the quotes.
    pub(super) range: Range<usize>,
}

impl Token {
    /// Checks whether this is one of the unquoted `words`.
    pub(super) fn is(&self, words: &[&str]) -> bool {
        !self.quoted && words.contains(&self.text.as_str())
    }
}

/// Returns the tokens of a statement. A variable such as `@@global.port` is one word.
pub(super) fn tokens(statement: &[u8]) -> impl Iterator<Item = Token> {
    let mut position = 0;
    std::iter::from_fn(move || {
        loop {
            let (start, rest) = (position, statement.get(position..).filter(|rest| !rest.is_empty())?);
            let (length, counts) = measure(rest);
            position += length;
            if counts {
                let quoted = matches!(rest[0], b'\'' | b'"' | b'`');
                let inner = if quoted { rest.get(1..length - 1).unwrap_or_default() } else { &rest[..length] };
                return Some(Token {
                    text: String::from_utf8_lossy(inner).to_lowercase(),
                    quoted,
                    range: start..position,
                });
            }
        }
    })
}

/// Returns the length of the token, comment or whitespace at the start of `rest`, and whether it is a token.
fn measure(rest: &[u8]) -> (usize, bool) {
    let in_word = |byte: &u8| byte.is_ascii_alphanumeric() || b"_$@.".contains(byte) || !byte.is_ascii();
    match (rest, enclosed(rest)) {
        ([b'\'' | b'"' | b'`', ..], Some(length)) => (length, true),
        (_, Some(length)) => (length, false),
        ([b'/', b'*', b'!', version @ ..], _) => {
            (3 + version.iter().take_while(|it| it.is_ascii_digit()).count(), false)
        }
        ([b'*', b'/', ..], _) => (2, false),
        ([space, ..], _) if space.is_ascii_whitespace() => (1, false),
        _ => (rest.iter().take_while(|byte| in_word(byte)).count().max(1), true),
    }
}
