//! Preserves the numbers in JSON values.
//!
//! MySQL returns JSON only as text, and parsing that text can change a number: the `DECIMAL` 1.50 becomes the `DOUBLE`
//! 1.5, and a `DOUBLE` with many digits can be off in the last one. Such a document is rebuilt from SQL literals, which
//! MySQL parses exactly.

use crate::sql::hex_literal;

/// Number of digits up to which MySQL's JSON parser is exact.
const EXACT_DIGITS: usize = 15;

/// Splits JSON text into strings, numbers, words and single other bytes.
fn tokens(mut text: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let is_word = |byte: &&u8| byte.is_ascii_alphanumeric() || b"+-.".contains(byte);
        let len = if *text.first()? == b'"' {
            let mut at = 1;
            while let Some(&byte) = text.get(at).filter(|byte| **byte != b'"') {
                at += if byte == b'\\' { 2 } else { 1 };
            }
            text.len().min(at + 1)
        } else {
            text.iter().take_while(is_word).count().max(1)
        };
        let (token, rest) = text.split_at(len);
        text = rest;
        Some(token)
    })
}

fn number(token: &[u8]) -> Option<&str> {
    let is_number = token.first().is_some_and(|byte| byte.is_ascii_digit() || *byte == b'-');
    is_number.then(|| str::from_utf8(token).ok()).flatten()
}

fn is_fragile_number(number: &str) -> bool {
    let digits = number.bytes().filter(u8::is_ascii_digit).count();
    match number.split_once('.') {
        _ if number.contains(['e', 'E']) => true,
        Some((_, fraction)) => digits > EXACT_DIGITS || fraction.len() > 1 && fraction.ends_with('0'),
        None => number.parse::<i64>().is_err() && number.parse::<u64>().is_err(),
    }
}

/// Checks whether parsing `text` may change one of its numbers.
pub(super) fn is_fragile(text: &[u8]) -> bool {
    tokens(text).filter_map(number).any(is_fragile_number)
}

/// Returns an SQL literal that MySQL prints as `number`: a `DOUBLE` if one does, and otherwise a `DECIMAL`.
fn number_literal(number: &str) -> String {
    let Ok(value) = number.parse::<f64>() else { return "NULL".to_owned() };
    let is_double = number.contains('.') && value.abs() < 1e15 && {
        let shortest = value.to_string();
        number == shortest || number.strip_suffix(".0") == Some(&shortest)
    };
    if is_double { format!("{number}e0") } else { number.to_owned() }
}

/// Translates JSON text into an SQL expression that builds the same document.
pub(super) fn expression(text: &[u8]) -> String {
    let mut sql = String::from("CAST(");
    let mut tokens = tokens(text).filter(|token| *token != b" ").peekable();
    while let Some(token) = tokens.next() {
        let parsed = || format!("CAST({} AS JSON)", hex_literal("utf8mb4", token));
        match (token, number(token)) {
            (b"{", _) => sql.push_str("JSON_OBJECT("),
            (b"[", _) => sql.push_str("JSON_ARRAY("),
            (b"}" | b"]", _) => sql.push(')'),
            (b"," | b":", _) => sql.push(','),
            (_, Some(number)) => sql.push_str(&number_literal(number)),
            _ if tokens.peek().is_some_and(|next| *next == b":") => {
                sql.push_str(&format!("JSON_UNQUOTE({})", parsed()))
            }
            _ => sql.push_str(&parsed()),
        }
    }
    sql + " AS JSON)"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_numbers_that_parsing_can_change_are_fragile() {
        for text in ["[1.50]", "1e300", r#"{"a": 0.12345678901234568}"#, "18446744073709551616"] {
            assert!(is_fragile(text.as_bytes()), "{text}");
        }
        for text in ["[1.5, 1.0, 100, -7, 18446744073709551615, true]", r#"{"1.50": "\" 1.50"}"#] {
            assert!(!is_fragile(text.as_bytes()), "{text}");
        }
    }

    #[test]
    fn expression_keeps_decimals_apart_from_doubles() {
        assert_eq!(
            expression(br#"{"a": [1.50, 1.5, 1e300, 2]}"#),
            "CAST(JSON_OBJECT(JSON_UNQUOTE(CAST(_utf8mb4 X'226122' AS JSON)),JSON_ARRAY(1.50,1.5e0,1e300,2)) AS JSON)"
        );
    }
}
