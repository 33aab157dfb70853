//! Expressions that read the types inside a JSON value, and that build its typed scalars.

use super::{hex_literal, join, literal};

/// The type of a value inside a JSON document.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Type {
    /// An array, an object, a boolean, null, or a binary string.
    Other,
    Integer,
    Unsigned,
    Decimal,
    Double,
    String,
    Date,
    Time,
    DateTime,
    Timestamp,
}

/// Each type with its name in `JSON_TYPE`. The index is its digit in [`types`].
pub(crate) const TYPES: [(Type, &str); 10] = [
    (Type::Other, ""),
    (Type::Integer, "INTEGER"),
    (Type::Unsigned, "UNSIGNED INTEGER"),
    (Type::Decimal, "DECIMAL"),
    (Type::Double, "DOUBLE"),
    (Type::String, "STRING"),
    (Type::Date, "DATE"),
    (Type::Time, "TIME"),
    (Type::DateTime, "DATETIME"),
    (Type::Timestamp, "TIMESTAMP"),
];

/// Selects one digit for each value in the document `column`. MySQL 5.7 has no `JSON_TABLE`, so `from_57` selects three
/// numbers instead: those of the real strings that look like a date, a time and a binary string.
pub(crate) fn types(column: &str, from_57: bool) -> String {
    if from_57 {
        let count = |pattern| format!("IFNULL(JSON_LENGTH(JSON_SEARCH({column}, 'all', '{pattern}')), 0)");
        return format!("CONCAT_WS(' ', {})", join(["____-__-__", "%_:__:__.______", "base64:type%"].map(count)));
    }
    let names = join(TYPES.iter().skip(1).map(|(_, name)| literal(name)));
    format!(
        "(SELECT GROUP_CONCAT(FIELD(JSON_TYPE(baton_value), {names}) ORDER BY baton_index SEPARATOR '') \
         FROM JSON_TABLE(JSON_EXTRACT({column}, '$', '$**.*', '$**[*]'), '$[*]' \
         COLUMNS (baton_index FOR ORDINALITY, baton_value JSON PATH '$')) baton_values)"
    )
}

/// An expression that becomes a typed scalar in a JSON document.
#[derive(Debug)]
pub(crate) struct Scalar {
    pub(crate) sql: String,
    /// Whether it opens a temporary table, for which MySQL allocates 1 MiB until the statement ends.
    pub(crate) has_table: bool,
}

impl Scalar {
    fn plain(sql: String) -> Self {
        Self { sql, has_table: false }
    }

    /// Stands for a scalar that no expression can build. The comparison with the source then fails.
    pub(crate) fn unknown() -> Self {
        Self::plain("NULL".to_owned())
    }

    /// Passes `value` through a column, because `CAST` does not offer its type.
    fn column(data_type: &str, value: &str) -> Self {
        let table = format!("JSON_TABLE(JSON_ARRAY({value}), '$[0]' COLUMNS (v {data_type} PATH '$'))");
        Self { sql: format!("(SELECT v FROM {table} t)"), has_table: true }
    }
}

/// Builds the scalar that MySQL prints as `text`, which has no quotes.
pub(crate) fn scalar(kind: Type, text: &str) -> Option<Scalar> {
    let number = Some(text).filter(|text| text.bytes().all(|byte| byte.is_ascii_digit() || b"+-.eE".contains(&byte)));
    let cast = |value: &str, data_type| format!("CAST({value} AS {data_type})");
    Some(Scalar::plain(match kind {
        Type::Integer => cast(number?, "SIGNED"),
        Type::Unsigned => cast(number?, "UNSIGNED"),
        Type::Decimal if text.contains('.') => number?.to_owned(),
        Type::Decimal => cast(number?, "DECIMAL(65)"),
        Type::Double if text.contains(['e', 'E']) => number?.to_owned(),
        Type::Double => format!("{}e0", number?),
        Type::Date => cast(&literal(text), "DATE"),
        Type::Time => cast(&literal(text), "TIME(6)"),
        Type::DateTime => cast(&literal(text), "DATETIME(6)"),
        Type::Timestamp => return Some(Scalar::column("TIMESTAMP(6)", &literal(text))),
        Type::Other => return binary(text),
        Type::String => return None,
    }))
}

/// Builds a binary string. Its text has the number of its column type in MySQL's protocol.
fn binary(text: &str) -> Option<Scalar> {
    let (number, encoded) = text.strip_prefix("base64:type")?.split_once(':')?;
    let encoded = encoded.replace(r"\n", "");
    let (bytes, len) = (format!("FROM_BASE64({})", literal(&encoded)), encoded.trim_end_matches('=').len() * 3 / 4);
    Some(match number {
        "15" => Scalar::plain(bytes),
        "16" if (1..=8).contains(&len) => {
            Scalar::column(&format!("BIT({})", len * 8), &format!("CAST(CONV(HEX({bytes}), 16, 10) AS UNSIGNED)"))
        }
        "252" => Scalar::column("LONGBLOB", &bytes),
        "254" if len < 256 => Scalar::column(&format!("BINARY({len})"), &bytes),
        _ => return None,
    })
}

/// Replaces the scalars at the given paths in `document`.
pub(crate) fn replace(document: &str, scalars: &[(Vec<u8>, Scalar)]) -> String {
    let pairs = scalars.iter().map(|(path, scalar)| format!("{}, {}", hex_literal("utf8mb4", path), scalar.sql));
    format!("JSON_REPLACE({document}, {})", join(pairs))
}
