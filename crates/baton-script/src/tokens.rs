//! The lexer for SQL text. It splits a statement into words, quoted texts and symbols. Comments and optimizer hints are
//! skipped, but versioned comments count as code, because MySQL executes the content of `/*!50000 ... */`.

use std::ops::Range;

/// A word, a symbol, a string or a quoted name.
#[derive(Debug, Clone)]
pub struct Token {
    /// The text in lower case, without the enclosing quotes.
    pub text: String,
    /// The text in its original case, without the enclosing quotes, and with each doubled quote as one.
    pub name: String,
    /// Whether the token is a string or a quoted name.
    pub quoted: bool,
    /// Whether the statement ends before the closing quote.
    pub unclosed: bool,
    /// Position in the statement, including the quotes.
    pub range: Range<usize>,
}

impl Token {
    /// Checks whether this is one of the unquoted `words`, which are in lower case.
    pub fn is(&self, words: &[&str]) -> bool {
        !self.quoted && words.contains(&self.text.as_str())
    }
}

/// An iterator over the tokens of a statement.
#[derive(Debug)]
pub struct Tokens<'a> {
    statement: &'a [u8],
    position: usize,
    /// The symbols that count as part of a word.
    word_symbols: &'static [u8],
}

impl<'a> Tokens<'a> {
    /// Returns the tokens of a statement. `shop.orders` is three tokens.
    pub fn new(statement: &'a [u8]) -> Self {
        Self { statement, position: 0, word_symbols: b"_$" }
    }

    /// Like [`Self::new`], but a qualified name, or a variable such as `@@global.port`, is one word.
    pub(super) fn with_qualified_words(statement: &'a [u8]) -> Self {
        Self { statement, position: 0, word_symbols: b"_$@." }
    }

    fn word(&self, rest: &[u8]) -> Token {
        let in_word = |byte: &u8| byte.is_ascii_alphanumeric() || self.word_symbols.contains(byte) || !byte.is_ascii();
        let length = rest.iter().take_while(|byte| in_word(byte)).count().max(1);
        let name = String::from_utf8_lossy(&rest[..length]).into_owned();
        let range = self.position..self.position + length;
        Token { text: name.to_lowercase(), name, quoted: false, unclosed: false, range }
    }

    fn quoted(&self, rest: &[u8], quote: u8) -> Token {
        let mut end = end_of(Context::Quoted(quote), rest, 1);
        // A doubled quote is a part of the text.
        while let Some(length) = end.filter(|length| rest.get(*length) == Some(&quote)) {
            end = end_of(Context::Quoted(quote), rest, length + 1);
        }
        let inner = String::from_utf8_lossy(&rest[1..end.map_or(rest.len(), |length| length - 1)]);
        let quote = char::from(quote).to_string();
        Token {
            text: inner.to_lowercase(),
            name: inner.replace(&quote.repeat(2), &quote),
            quoted: true,
            unclosed: end.is_none(),
            range: self.position..self.position + end.unwrap_or(rest.len()),
        }
    }
}

impl Iterator for Tokens<'_> {
    type Item = Token;

    fn next(&mut self) -> Option<Token> {
        while let Some(length) = ignored(&self.statement[self.position..]) {
            self.position += length;
        }
        let rest = &self.statement[self.position..];
        let token = match opens(rest) {
            Some(Context::Quoted(quote)) => self.quoted(rest, quote),
            _ if rest.is_empty() => return None,
            _ => self.word(rest),
        };
        self.position = token.range.end;
        Some(token)
    }
}

/// Returns the length of the whitespace or the comment at the start of `rest`, if there is one.
fn ignored(rest: &[u8]) -> Option<usize> {
    match rest {
        [b'/', b'*', b'!', version @ ..] => Some(3 + version.iter().take_while(|it| it.is_ascii_digit()).count()),
        [b'/', b'*', ..] => Some(end_of(Context::BlockComment, rest, 2).unwrap_or(rest.len())),
        [b'*', b'/', ..] => Some(2),
        [b' ' | b'\t'..=b'\r', ..] => Some(1),
        _ if opens(rest) == Some(Context::LineComment) => {
            Some(end_of(Context::LineComment, rest, 1).unwrap_or(rest.len()))
        }
        _ => None,
    }
}

/// Returns the position of the first `needle` that is outside of strings and quoted names, in the output of `SHOW CREATE`
/// or `SHOW GRANTS`. Comments are searched too.
pub fn find_unquoted(text: &[u8], needle: &str) -> Option<usize> {
    let mut at = 0;
    while at < text.len() {
        let rest = &text[at..];
        at += match opens(rest) {
            _ if rest.starts_with(needle.as_bytes()) => return Some(at),
            // The server prints double quotes only around names (`ANSI_QUOTES`), in which a backslash is no escape.
            Some(Context::Quoted(b'"')) => 2 + rest[1..].iter().position(|byte| *byte == b'"')?,
            // A doubled quote ends the string and starts another, which has the same effect.
            Some(quoted @ Context::Quoted(_)) => end_of(quoted, rest, 1)?,
            _ => 1,
        };
    }
    None
}

/// State of the lexer at the next byte.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Context {
    Code,
    Quoted(u8),
    LineComment,
    BlockComment,
}

/// Returns the comment or the quoted text that starts at `next`. A versioned comment and a hint count as code.
pub(super) fn opens(next: &[u8]) -> Option<Context> {
    match next {
        [quote @ (b'\'' | b'"' | b'`'), ..] => Some(Context::Quoted(*quote)),
        [b'#', ..] | [b'-', b'-'] | [b'-', b'-', 0..=b' ', ..] => Some(Context::LineComment),
        [b'/', b'*', b'!' | b'+', ..] => None,
        [b'/', b'*', ..] => Some(Context::BlockComment),
        _ => None,
    }
}

/// Returns the length of the next piece of a statement, and the context after it. `next` is not empty.
pub(super) fn step(context: Context, next: &[u8]) -> (usize, Context) {
    match (context, next) {
        (Context::Code, _) => match opens(next) {
            Some(Context::BlockComment) => (2, Context::BlockComment),
            opened => (1, opened.unwrap_or(Context::Code)),
        },
        (Context::Quoted(quote), [b'\\', _, ..]) if quote != b'`' => (2, context),
        (Context::Quoted(quote), [byte, ..]) if *byte == quote => (1, Context::Code),
        (Context::Quoted(quote), _) => {
            let plain = next.iter().take_while(|byte| ![quote, b'\\'].contains(byte)).count();
            (plain.max(1), context)
        }
        (Context::LineComment, [b'\n', ..]) => (1, Context::Code),
        (Context::BlockComment, [b'*', b'/', ..]) => (2, Context::Code),
        _ => (1, context),
    }
}

/// Returns the position after the comment or the quoted text that is open at `position`; `None` if `text` ends first.
fn end_of(mut context: Context, text: &[u8], mut position: usize) -> Option<usize> {
    while context != Context::Code {
        let (length, next) = step(context, text.get(position..).filter(|rest| !rest.is_empty())?);
        (position, context) = (position + length, next);
    }
    Some(position)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn statement_is_split_into_words_symbols_and_quoted_texts() {
        for (text, expected) in [
            ("DROP TABLE Shop.`a``b` # c", "DROP|TABLE|Shop|.|a`b"),
            ("/*!50106 EVENT*/ /* a */ /*+ b */ e -- c\n1--2", "EVENT|e|1|-|-|2"),
            (r"COMMENT 'it\'s' '' `a\` b", r"COMMENT|it\'s||a\|b"),
            ("a /* b", "a"),
        ] {
            let names = Vec::from_iter(Tokens::new(text.as_bytes()).map(|token| token.name));
            assert_eq!(names.join("|"), expected, "{text}");
        }
        assert!(["'", "'a''", r"'a\'"].iter().all(|text| Tokens::new(text.as_bytes()).next().unwrap().unclosed));
    }

    #[test]
    fn search_skips_quoted_texts_but_not_comments() {
        assert_eq!(find_unquoted(br#""a;\" ';\';' /* ; */"#, ";"), Some(16));
        assert_eq!(find_unquoted(b"'a;", ";"), None);
    }
}
