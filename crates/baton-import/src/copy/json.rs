//! Preserves the types and the numbers in JSON values.
//!
//! MySQL returns JSON only as text, and parsing that text can change a scalar: a date or a binary string becomes a string,
//! a `DECIMAL` becomes a `DOUBLE`, and a `DOUBLE` with many digits can be off in the last one. The source therefore also
//! reports the types, and the target replaces those scalars with SQL expressions.

use std::sync::LazyLock;

use regex::RegexSet;

use crate::sql::json::{self as sql, TYPES, Type};

/// Number of digits up to which MySQL's JSON parser is exact.
const EXACT_DIGITS: usize = 15;

/// The types that MySQL prints as a string, each with its pattern and the index of its count in [`Types::Strings`].
const PRINTED: [(Type, &str, usize); 4] = [
    (Type::Date, r"^\d{4}-\d\d-\d\d$", 0),
    (Type::Time, r"^-?\d{2,3}:\d\d:\d\d\.\d{6}$", 1),
    (Type::DateTime, r"^\d{4}-\d\d-\d\d \d\d:\d\d:\d\d\.\d{6}$", 1),
    (Type::Other, r"^base64:type\d+:", 2),
];
static PATTERNS: LazyLock<Option<RegexSet>> = LazyLock::new(|| RegexSet::new(PRINTED.map(|(_, it, _)| it)).ok());

/// The result of [`sql::types`].
enum Types<'a> {
    /// The digit of each value, in the order of the text.
    Listed(Vec<u8>),
    /// The numbers of the real strings that look like a date, a time and a binary string.
    Strings(Vec<&'a [u8]>),
}

/// A scalar, or the opening bracket of an array or an object.
struct Value<'a> {
    token: &'a [u8],
    /// The index of its array or object.
    parent: Option<usize>,
    place: Place<'a>,
}

enum Place<'a> {
    Root,
    /// The key, with its quotes.
    Member(&'a [u8]),
    Element(usize),
}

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

/// Lists the values of a document in the order of its text.
fn values(text: &[u8]) -> Vec<Value<'_>> {
    // `open` has the index of each unclosed array or object, and the number of its values so far.
    let (mut all, mut open, mut key) = (Vec::new(), Vec::<(usize, usize)>::new(), None);
    let mut tokens = tokens(text).filter(|token| !matches!(*token, b" " | b",")).peekable();
    while let Some(token) = tokens.next() {
        if matches!(token, b"}" | b"]") {
            open.pop();
        } else if tokens.next_if(|next| *next == b":").is_some() {
            key = Some(token);
        } else {
            let place = match (key.take(), open.last_mut()) {
                (Some(key), _) => Place::Member(key),
                (None, Some((_, count))) => Place::Element(std::mem::replace(count, *count + 1)),
                (None, None) => Place::Root,
            };
            all.push(Value { token, parent: open.last().map(|(index, _)| *index), place });
            open.extend(matches!(token, b"{" | b"[").then(|| (all.len() - 1, 0)));
        }
    }
    all
}

fn path(all: &[Value<'_>], value: &Value<'_>) -> Vec<u8> {
    let parent = value.parent.map(|index| path(all, &all[index])).unwrap_or_default();
    match value.place {
        Place::Root => b"$".to_vec(),
        Place::Member(key) => [&parent[..], b".", key].concat(),
        Place::Element(index) => [&parent[..], format!("[{index}]").as_bytes()].concat(),
    }
}

impl<'a> Types<'a> {
    fn parse(text: &'a [u8], values: &[Value<'_>]) -> Self {
        if text.len() != values.len() || text.contains(&b' ') {
            return Self::Strings(text.split(|byte| *byte == b' ').collect());
        }
        // MySQL lists the root, then the members of each object, and then the elements of each array.
        let mut order = Vec::from_iter(0..values.len());
        order.sort_by_key(|index| (matches!(values[*index].place, Place::Element(_)), values[*index].parent));
        let mut digits = text.to_vec();
        order.into_iter().zip(text).for_each(|(index, digit)| digits[index] = *digit);
        Self::Listed(digits)
    }

    /// Returns the type of a number or a string, or `None` if it needs none. Without a list, a string keeps its type if
    /// any real string of the document looks alike. The comparison with the source finds a wrong guess.
    fn of(&self, index: usize, token: &str) -> Option<Type> {
        match (self, token.strip_prefix('"')) {
            (Self::Listed(digits), _) => TYPES.get(usize::from(digits[index].checked_sub(b'0')?)).map(|(it, _)| *it),
            (Self::Strings(_), None) => guess_number(token),
            (Self::Strings(counts), Some(text)) => {
                let found = PATTERNS.as_ref()?.matches(text.trim_end_matches('"')).into_iter().next()?;
                let (kind, _, count) = PRINTED[found];
                counts.get(count).is_some_and(|count| *count == b"0").then_some(kind)
            }
        }
    }
}

/// Returns a type that MySQL prints as `number`: `DOUBLE` if it does, and otherwise `DECIMAL`. An integer needs none.
fn guess_number(number: &str) -> Option<Type> {
    if number.parse::<i64>().is_ok() || number.parse::<u64>().is_ok() {
        return None;
    }
    let value = number.parse::<f64>().ok()?;
    let shortest = value.to_string();
    let is_shortest = value.abs() < 1e15 && (number == shortest || number.strip_suffix(".0") == Some(&shortest));
    Some(if is_shortest || number.contains(['e', 'E']) { Type::Double } else { Type::Decimal })
}

/// Checks whether MySQL's JSON parser gives `token` this type and its exact value.
fn is_reproduced(kind: Type, token: &str) -> bool {
    let is_parsed_as_unsigned = || token.parse::<u64>().is_ok_and(|number| number > u32::MAX.into());
    match kind {
        Type::String => true,
        Type::Integer => !is_parsed_as_unsigned(),
        Type::Unsigned => is_parsed_as_unsigned(),
        Type::Double => !token.contains(['e', 'E']) && token.bytes().filter(u8::is_ascii_digit).count() <= EXACT_DIGITS,
        Type::Decimal | Type::Date | Type::Time | Type::DateTime | Type::Timestamp | Type::Other => false,
    }
}

/// Returns the path and an SQL expression for each scalar that parsing `text` would change. `types` is the result of
/// [`sql::types`]. The comparison with the source must follow if the result is not empty.
pub(super) fn replacements(text: &[u8], types: &[u8]) -> Vec<(Vec<u8>, sql::Scalar)> {
    let all = values(text);
    let types = Types::parse(types, &all);
    let replacement = |(index, value): (usize, &Value<'_>)| {
        let is_number_or_string = matches!(value.token.first(), Some(b'0'..=b'9' | b'-' | b'"'));
        let token = is_number_or_string.then(|| str::from_utf8(value.token).ok())??;
        let kind = types.of(index, token).filter(|kind| !is_reproduced(*kind, token))?;
        Some((path(&all, value), sql::scalar(kind, token.trim_matches('"')).unwrap_or_else(sql::Scalar::unknown)))
    };
    all.iter().enumerate().filter_map(replacement).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn replaced(text: &str, types: &str) -> Vec<String> {
        let all = replacements(text.as_bytes(), types.as_bytes());
        all.into_iter().map(|(path, scalar)| format!("{} = {}", String::from_utf8_lossy(&path), scalar.sql)).collect()
    }

    #[test]
    fn listed_types_reach_their_values() {
        let text = r#"{"a": [{"x": 1.5, "y": ["2027-01-08"]}, 1], "b": {"w": [1.5], "z": "2027-01-08"}, "c\"": 7}"#;
        assert_eq!(
            replaced(text, "000230050164"),
            [
                r#"$."a"[0]."x" = 1.5"#,
                r#"$."a"[0]."y"[0] = CAST('2027-01-08' AS DATE)"#,
                r#"$."c\"" = CAST(7 AS UNSIGNED)"#
            ]
        );
    }

    #[test]
    fn only_numbers_that_parsing_can_change_are_replaced_without_a_list() {
        assert_eq!(
            replaced("[1.50, 1e300, 0.12345678901234568, 18446744073709551616]", "0 0 0"),
            [
                "$[0] = 1.50",
                "$[1] = 1e300",
                "$[2] = 0.12345678901234568e0",
                "$[3] = CAST(18446744073709551616 AS DECIMAL(65))"
            ]
        );
        for text in ["[1.5, 1.0, 100, -7, 18446744073709551615, true]", r#"{"1.50": "\" 1.50"}"#] {
            assert_eq!(replaced(text, "0 0 0"), [""; 0], "{text}");
        }
    }

    #[test]
    fn string_is_taken_for_a_date_only_if_no_real_string_looks_like_one() {
        let text = r#"["2027-01-08", "01:02:03.000000"]"#;
        assert_eq!(replaced(text, "1 0 0"), ["$[1] = CAST('01:02:03.000000' AS TIME(6))"]);
        assert_eq!(replaced(text, "0 1 0"), ["$[0] = CAST('2027-01-08' AS DATE)"]);
    }
}
