//! Statements that read, write and hash the rows of a table.

use baton_mysql::dialect::identifier;

use super::{hex_literal, join, json, literal, qualified};
use crate::{
    catalog::{Column, Encoding, KeyType, Table},
    connection::Record,
    ranges::Range,
};

fn key_literal(column: &Column, value: &[u8]) -> String {
    let text = String::from_utf8_lossy(value);
    let is_number = !value.is_empty() && value.iter().all(|byte| byte.is_ascii_digit() || b"-.".contains(byte));
    match column.key_type() {
        Some(KeyType::Number) if is_number => text.into_owned(),
        Some(KeyType::String) => hex_literal(column.charset.as_deref().unwrap_or("binary"), value),
        _ => literal(&text),
    }
}

/// Compares the range key with `bound`. MySQL does not use an index for an inequality of row constructors.
fn key_condition(table: &Table, bound: &Record, strict: &str, last: &str) -> String {
    let columns = Vec::from_iter(table.range_key());
    let term = |index: usize, operator: &str| {
        let column = columns[index];
        format!("{} {operator} {}", identifier(&column.name), key_literal(column, bound.bytes(index)))
    };
    let alternative = |index: usize| {
        let operator = if index + 1 == columns.len() { last } else { strict };
        Vec::from_iter((0..index).map(|equal| term(equal, "=")).chain([term(index, operator)])).join(" AND ")
    };
    format!("({})", Vec::from_iter((0..columns.len()).map(alternative)).join(" OR "))
}

fn from(table: &Table, range: &Range) -> String {
    let after = range.after.iter().map(|bound| key_condition(table, bound, ">", ">"));
    let through = range.through.iter().map(|bound| key_condition(table, bound, "<", "<="));
    let conditions = Vec::from_iter(after.chain(through));
    // A covering secondary index would return the rows in an order that is slow to insert.
    let index = if table.primary_key.is_empty() { "" } else { " FORCE INDEX (PRIMARY)" };
    let keyword = if conditions.is_empty() { "" } else { " WHERE " };
    format!("FROM {}{index}{keyword}{}", qualified(&table.name), conditions.join(" AND "))
}

/// Selects the range key of the last of the `rows` rows that follow `after`.
pub(crate) fn next_bound(table: &Table, after: Option<&Record>, rows: u64) -> String {
    let key = join(table.range_key().map(|column| identifier(&column.name)));
    let from = from(table, &Range { after: after.cloned(), through: None });
    format!("SELECT {key} {from} ORDER BY {key} LIMIT 1 OFFSET {}", rows.saturating_sub(1))
}

pub(crate) fn count(table: &Table) -> String {
    format!("SELECT COUNT(*) FROM {}", qualified(&table.name))
}

/// Selects a column in a form from which MySQL restores the same value.
fn exact(column: &Column) -> String {
    let name = identifier(&column.name);
    match column.encoding() {
        // MySQL prints a FLOAT with six digits, and a computed DOUBLE with all that it needs.
        Encoding::Float => format!("{name} * 1e0"),
        Encoding::Ordinal => format!("CAST({name} AS UNSIGNED)"),
        Encoding::Plain | Encoding::Json => name,
    }
}

/// Selects the written columns, and then the [`json::types`] of each JSON column among them.
pub(crate) fn select(table: &Table, range: &Range, from_57: bool) -> String {
    let types = table.json_columns().map(|column| json::types(&identifier(&column.name), from_57));
    let columns = join(table.written_columns().map(exact).chain(types));
    format!("SELECT {} {}", if columns.is_empty() { "0" } else { &columns }, from(table, range))
}

/// Converts `value`, a binary string in the form of [`select`], to the type of a column.
pub(crate) fn restore(encoding: Encoding, value: &str) -> String {
    match encoding {
        Encoding::Ordinal => format!("CAST({value} AS UNSIGNED)"),
        Encoding::Json => format!("CONVERT({value} USING utf8mb4)"),
        Encoding::Plain | Encoding::Float => value.to_owned(),
    }
}

/// Loads rows in MySQL's default format: tabs, newlines, backslash escapes, and `\N` for NULL.
pub(crate) fn load(table: &Table) -> String {
    let (mut fields, mut assignments) = (Vec::new(), Vec::new());
    for (index, column) in table.written_columns().enumerate() {
        let (name, variable) = (identifier(&column.name), format!("@v{index}"));
        if matches!(column.encoding(), Encoding::Plain | Encoding::Float) {
            fields.push(name);
        } else {
            assignments.push(format!("{name} = {}", restore(column.encoding(), &variable)));
            fields.push(variable);
        }
    }
    format!(
        "LOAD DATA LOCAL INFILE 'rows' INTO TABLE {} CHARACTER SET binary ({}){}{}",
        qualified(&table.name),
        if fields.is_empty() { "@unused".to_owned() } else { join(fields) },
        if assignments.is_empty() { "" } else { " SET " },
        join(assignments)
    )
}

/// Inserts rows, each a list of expressions in parentheses.
pub(crate) fn insert(table: &Table, rows: &[String]) -> String {
    let columns = join(table.written_columns().map(|column| identifier(&column.name)));
    format!("INSERT INTO {} ({columns}) VALUES {}", qualified(&table.name), rows.join(","))
}

/// Selects a column as short ASCII text without commas.
fn hashed(column: &Column, from_57: bool) -> String {
    let name = identifier(&column.name);
    let text = match (column.encoding(), column.key_type()) {
        // MySQL 5.7 can print the JSON number 1.0 as 1, where later versions print 1.0.
        (Encoding::Json, _) if from_57 => format!(
            "SHA2(REPLACE(REPLACE(REPLACE(CONCAT(CAST({name} AS CHAR), ','), '.0,', ','), '.0]', ']'), '.0}}', '}}'), 256)"
        ),
        (Encoding::Json, _) => format!("SHA2(CAST({name} AS CHAR), 256)"),
        // The label shows whether both servers define the member alike.
        (Encoding::Ordinal, _) => format!("CONCAT({}, ':', HEX({name}))", exact(column)),
        // From MySQL 8.0, a direct cast to a string can drop the last digit.
        (Encoding::Float, _) => format!("TRIM(TRAILING '.0' FROM CAST(CAST({} AS JSON) AS CHAR))", exact(column)),
        (_, Some(KeyType::Number | KeyType::Time)) => name,
        (_, Some(KeyType::String)) => format!("HEX({name})"),
        (_, None) => format!("SHA2({name}, 256)"),
    };
    format!("IFNULL(CAST({text} AS BINARY), 'N')")
}

/// Selects the number of rows, and the sum of 64 bits of each row's SHA-256. Unlike XOR, a sum does not cancel out
/// equal rows. `from_57` must be the same on both servers.
pub(crate) fn checksum(table: &Table, range: &Range, from_57: bool) -> String {
    let columns = table.columns.iter().filter(|column| column.is_stored()).map(|column| hashed(column, from_57));
    let types = table.json_columns().map(|column| json::types(&identifier(&column.name), from_57));
    let types = types.map(|types| format!("IFNULL(CAST(SHA2({types}, 256) AS BINARY), 'N')"));
    let row = join(["','".to_owned(), "''".to_owned()].into_iter().chain(columns).chain(types));
    format!(
        "SELECT COUNT(*), SUM(CAST(CONV(LEFT(SHA2(CONCAT_WS({row}), 256), 16), 16, 10) AS UNSIGNED)) {}",
        from(table, range)
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn range_of_a_composite_key_excludes_its_start_and_includes_its_end() {
        let table = Table::example(&[("a", "int"), ("b", "varbinary"), ("c", "float")], &["a", "b"]);
        let key = |a: &str, b: &str| Some(Record(vec![Some(a.into()), Some(b.into())]));
        assert_eq!(
            select(&table, &Range { after: key("-1", "'"), through: key("2", "") }, false),
            "SELECT `a`, `b`, `c` * 1e0 FROM `d`.`t` FORCE INDEX (PRIMARY) WHERE (`a` > -1 OR `a` = -1 AND `b` > _binary X'27') \
             AND (`a` < 2 OR `a` = 2 AND `b` <= _binary X'')"
        );
    }
}
