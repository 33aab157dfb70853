//! Names what the next release series runs differently. The target accepts these definitions, and replication does not
//! run them, so they would fail only after the promotion.

use std::sync::LazyLock;

use baton_core::model::version::Version;
use baton_script::find_unquoted;
use regex::bytes::Regex;

use super::{Checked, Topic, contents::finding};
use crate::catalog::{Catalog, Column, ObjectKind};

const NON_STANDARD_KEYS: &str = "restrict_fk_on_non_standard_key";

/// The functions that each series has removed. The spatial ones of MySQL 5.7 remain with the prefix `ST_` or `MBR`.
const REMOVED: [((u16, u16), &str); 3] = [
    (
        (8, 0),
        "DECODE DES_DECRYPT DES_ENCRYPT ENCODE ENCRYPT JSON_APPEND PASSWORD Area AsBinary AsText AsWKB AsWKT Buffer \
         Centroid Contains ConvexHull Crosses Dimension Disjoint Distance EndPoint Envelope Equals ExteriorRing \
         GeomCollFromText GeomCollFromWKB GeometryCollectionFromText GeometryCollectionFromWKB GeometryFromText \
         GeometryFromWKB GeometryN GeometryType GeomFromText GeomFromWKB GLength InteriorRingN Intersects IsClosed \
         IsEmpty IsSimple LineFromText LineFromWKB LineStringFromText LineStringFromWKB MLineFromText MLineFromWKB \
         MPointFromText MPointFromWKB MPolyFromText MPolyFromWKB MultiLineStringFromText MultiLineStringFromWKB \
         MultiPointFromText MultiPointFromWKB MultiPolygonFromText MultiPolygonFromWKB NumGeometries NumInteriorRings \
         NumPoints Overlaps PointFromText PointFromWKB PointN PolyFromText PolyFromWKB PolygonFromText PolygonFromWKB \
         SRID StartPoint Touches Within X Y",
    ),
    ((8, 3), "WAIT_UNTIL_SQL_THREAD_AFTER_GTIDS"),
    ((9, 6), "MD5 SHA SHA1"),
];

/// Matches strings, quoted names and comments.
static NO_CODE: LazyLock<Option<Regex>> = LazyLock::new(|| {
    Regex::new(r#"(?sx-u) '(?:[^'\\]|\\.)*' | "(?:[^"\\]|\\.)*" | `[^`]*` | /\*[^!].*?\*/ | (?:--\s|\#)[^\n]*"#).ok()
});
/// Matches a name that is no built-in function, such as a table before its columns, or else captures the name of a call.
static CALL: LazyLock<Option<Regex>> = LazyLock::new(|| {
    Regex::new(r"(?x-u) (?: \b(?:INTO|TABLE|EXISTS|KEY|INDEX|CALL|FUNCTION|PROCEDURE)\s+ | [.@] ) \w+ | \b(\w+)\s*\(")
        .ok()
});
/// Matches the parts of a regular expression, and its binary operands, that the library of MySQL 8.0 rejects.
static OLD_PATTERN: LazyLock<Option<Regex>> =
    LazyLock::new(|| Regex::new(r"(?i-u)\[\[(?::[<>]:|\.[\w-]+\.|=\w=)\]|\b(?:REGEXP|RLIKE)\s+BINARY\b").ok());

const SPATIAL: &str = "geometry geometrycollection linestring multilinestring multipoint multipolygon point polygon";

pub(super) fn evaluate(checked: &mut Checked, catalog: &Catalog, target: Version) {
    let source = checked.version.series();
    let crosses = |series| source < series && series <= target.series();
    let removed = REMOVED.iter().filter(|(series, _)| crosses(*series)).flat_map(|(_, names)| names.split_whitespace());
    checked.warnings.extend(finding(
        Topic::Definition,
        &format!("these objects call functions that MySQL {target} lacks, so they will fail after the promotion"),
        callers(catalog, &Vec::from_iter(removed)),
        "change them on the source; a spatial function has the same name with the prefix ST_ or MBR",
    ));
    if crosses((8, 0)) {
        from_57(checked, catalog);
    }
    // With its default, the target refuses to alter the parent of a foreign key to a non-unique key.
    if crosses((8, 4)) && catalog.tables.iter().any(|table| find_unquoted(&table.definition, " FOREIGN KEY ").is_some())
    {
        checked.settings.insert(NON_STANDARD_KEYS.to_owned(), "OFF".to_owned());
    }
}

/// Returns a definition in upper case, with a question mark for each string, quoted name and comment.
fn code(definition: &[u8]) -> Vec<u8> {
    NO_CODE.as_ref().map(|it| it.replace_all(definition, b" ? ").to_ascii_uppercase()).unwrap_or_default()
}

/// Returns the names of the built-in and unqualified functions that a definition calls, in upper case.
fn calls(definition: &[u8]) -> Vec<String> {
    let code = code(definition);
    let names = CALL.iter().flat_map(|pattern| pattern.captures_iter(&code)).filter_map(|found| found.get(1));
    names.map(|name| String::from_utf8_lossy(name.as_bytes()).into_owned()).collect()
}

/// Names each object that calls one of `functions`, with that function.
fn callers(catalog: &Catalog, functions: &[&str]) -> Vec<String> {
    let first_call = |definition: &[u8]| {
        calls(definition).iter().find_map(|call| functions.iter().find(|name| name.eq_ignore_ascii_case(call)))
    };
    let programs = catalog.objects.iter().filter(|object| object.kind != ObjectKind::View);
    programs.filter_map(|object| Some(format!("{object} ({})", first_call(&object.definition)?))).collect()
}

fn from_57(checked: &mut Checked, catalog: &Catalog) {
    let objects = |test: fn(&[u8]) -> bool| catalog.objects.iter().filter(move |object| test(&object.definition));
    let tables = |test: fn(&Column) -> bool| {
        catalog.tables.iter().filter(move |table| table.columns.iter().any(test)).map(|table| &table.name)
    };
    checked.warnings.extend(finding(
        Topic::Definition,
        "these objects have regular expressions that MySQL 8.0 rejects, so they will fail after the promotion",
        objects(|text| OLD_PATTERN.as_ref().is_some_and(|pattern| pattern.is_match(text))),
        r"replace [[:<:]] and [[:>:]] with \\b, and REGEXP BINARY with REGEXP_LIKE(..., 'c'), right after the promotion",
    ));
    checked.warnings.extend(finding(
        Topic::Definition,
        "MySQL 8.0 does not sort the result of GROUP BY, which these objects use without ORDER BY",
        objects(depends_on_grouped_order),
        "add ORDER BY on the source if their order matters",
    ));
    checked.warnings.extend(finding(
        Topic::Definition,
        "MySQL 8.0 uses a spatial index only if its column has an SRID, and takes a value with a geographic SRID, such as \
         4326, as latitude and longitude, with distances in meters; these tables have spatial columns",
        tables(|column| SPATIAL.split(' ').any(|name| name == column.data_type)),
        "test their queries, and add the SRID attribute to the columns after the promotion",
    ));
    checked.warnings.extend(finding(
        Topic::Definition,
        "MySQL 5.7 does not report the types of the numbers inside JSON, so 1.0 can be copied as an integer and a DECIMAL \
         as a DOUBLE; these tables have JSON columns",
        tables(|column| column.data_type == "json"),
        "check whether the clients depend on JSON_TYPE",
    ));
    checked.warn(
        Topic::Version,
        "MySQL 8.0 also runs the applications' own SQL differently: it has more reserved words, fewer functions and other \
         regular expressions, and does not sort by GROUP BY",
        "run the upgrade checker of MySQL Shell on the source, and try the applications' reads here before the promotion",
    );
}

fn depends_on_grouped_order(definition: &[u8]) -> bool {
    let code = String::from_utf8_lossy(&code(definition)).split_whitespace().collect::<Vec<_>>().join(" ");
    code.split(';')
        .any(|statement| statement.rsplit_once("GROUP BY").is_some_and(|(_, rest)| !rest.contains("ORDER BY")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_call_counts_as_one() {
        let calls = |text: &str| calls(text.as_bytes()).join(" ");
        assert_eq!(
            calls("SET NEW.p = GeomFromText (CONCAT('POINT(', NEW.x)) /*!50700 + y(p) */"),
            "GEOMFROMTEXT CONCAT Y"
        );
        assert_eq!(calls("INSERT INTO area (x) SELECT own.distance(1), ST_X(`y(`) -- it's x(\n/* y( */ # x("), "ST_X");
    }

    #[test]
    fn sorted_groups_are_not_named() {
        assert!(depends_on_grouped_order(b"-- it's\nSELECT a FROM t GROUP\nBY a; SELECT 1 ORDER BY 1"));
        assert!(depends_on_grouped_order(b"select a from (select 1 order by 1) t group by a"));
        assert!(!depends_on_grouped_order(b"SELECT 'GROUP BY'") && !depends_on_grouped_order(b"GROUP BY a ORDER BY a"));
    }
}
