//! Recognizes what a statement in a binary log does to tables, to scheduled events and to files.

use std::{collections::BTreeMap, iter::Peekable};

use baton_script::Tokens;

/// A database or a table that a statement empties.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Affected {
    database: String,
    /// `None` for all tables of the database.
    table: Option<String>,
}

impl Affected {
    pub(crate) fn table(database: &str, table: &str) -> Self {
        Self { database: database.to_owned(), table: Some(table.to_owned()) }
    }

    /// Checks whether the statement has emptied this table, or with `None` dropped the whole database.
    pub(crate) fn includes(&self, database: &str, table: Option<&str>) -> bool {
        let is_table = |own: &String| table.is_some_and(|table| own.to_lowercase() == table.to_lowercase());
        self.database.to_lowercase() == database.to_lowercase() && self.table.as_ref().is_none_or(is_table)
    }

    /// Checks whether the statement can have affected `name`, which is `DATABASE.TABLE`, a table or a database. Each part
    /// can have dots itself, and backquotes.
    pub(crate) fn matches(&self, name: &str) -> bool {
        self.has_name(name) || self.has_name(&name.replace('`', ""))
    }

    fn has_name(&self, name: &str) -> bool {
        let mut splits = name.match_indices('.').filter_map(|(at, _)| Some((name.get(..at)?, name.get(at + 1..)?)));
        let is_own = |own: &String| own.to_lowercase() == name.to_lowercase();
        splits.any(|(database, table)| self.includes(database, Some(table)))
            || is_own(&self.database)
            || self.table.as_ref().map_or(!name.contains('.'), is_own)
    }
}

/// The database that the restore of a table drops twice. A search for drops would list it first.
const STAGING: &str = baton_core::instances::settings::RESTORE_STAGING;

/// Returns what a statement drops or truncates. `default` is the session's database.
pub(crate) fn affected(default: &str, text: &str) -> Vec<Affected> {
    let mut parser = Parser::new(default, text);
    let mut all = Vec::new();
    if parser.skip("DROP") {
        let whole = parser.skip("DATABASE") || parser.skip("SCHEMA");
        if !whole && !parser.skip("TABLE") && !parser.skip("TABLES") {
            return all;
        }
        let _optional = parser.skip("IF") && parser.skip("EXISTS");
        all.extend(if whole { parser.database().filter(|it| it.database != STAGING) } else { parser.table() });
        while parser.skip(",") {
            all.extend(parser.table());
        }
    } else if parser.skip("TRUNCATE") {
        parser.skip("TABLE");
        all.extend(parser.table());
    } else if parser.skip("ALTER") && parser.skip("TABLE") {
        let table = parser.table();
        all.extend(table.filter(|_| (parser.skip("DROP") || parser.skip("TRUNCATE")) && parser.skip("PARTITION")));
    }
    all
}

/// Checks whether a statement can have changed the definition or the rows of `name` (see [`Affected::matches`]).
pub(crate) fn may_change(default: &str, text: &str, name: &str) -> bool {
    let mut parser = Parser::new(default, text);
    let defines = parser.skip_any(&["CREATE", "ALTER", "DROP", "RENAME"]);
    while parser.skip_any(&["UNIQUE", "FULLTEXT", "SPATIAL"]) {}
    let concerns_tables = match defines {
        true => parser.skip_any(&["TABLE", "TABLES", "INDEX"]),
        false => parser.skip_any(&["INSERT", "REPLACE", "UPDATE", "DELETE", "WITH"]),
    };
    while concerns_tables && let Some(table) = parser.table() {
        if table.matches(name) {
            return true;
        }
    }
    affected(default, text).iter().any(|it| it.matches(name))
}

/// Checks whether a statement needs a directory or a keyring that a restored server lacks.
pub(crate) fn needs_its_host(text: &str) -> bool {
    let mut parser = Parser::new("", text);
    let defines = parser.skip_any(&["CREATE", "ALTER"]);
    parser.skip("UNDO");
    if !defines || !parser.skip_any(&["TABLE", "TABLESPACE"]) {
        return false;
    }
    while let Some(word) = parser.tokens.next() {
        if word.is(&["directory", "datafile", "encryption"]) {
            parser.skip("=");
            let value = parser.tokens.next_if(|value| value.quoted).map(|value| value.text).unwrap_or_default();
            if if word.is(&["encryption"]) { value == "y" } else { value.starts_with('/') } {
                return true;
            }
        }
    }
    false
}

/// The database and the name of a scheduled event. Event names ignore case.
pub(crate) type EventName = (String, String);

/// Applies a `CREATE`, `ALTER` or `DROP EVENT` to `enabled`, the status of each scheduled event on the primary. The
/// replaying server cannot show that status, because an applier disables every event that it creates or alters.
pub(crate) fn track_event(default: &str, text: &str, enabled: &mut BTreeMap<EventName, bool>) -> Option<()> {
    let mut parser = Parser::new(default, text);
    let (creates, drops) = (parser.skip("CREATE"), parser.skip("DROP"));
    (creates || drops || parser.skip("ALTER")).then_some(())?;
    if parser.skip("DEFINER") {
        parser.tokens.nth(3);
    }
    parser.skip("EVENT").then_some(())?;
    let optional = parser.skip("IF") && parser.skip("NOT");
    parser.skip("EXISTS");
    let mut name = parser.event()?;
    let known = enabled.remove(&name).filter(|_| !drops);
    let mut state = if creates { Some(true) } else { known };
    while !drops && !parser.skip("DO") {
        if parser.skip("RENAME") && parser.skip("TO") {
            name = parser.event()?;
        } else if parser.skip("ENABLE") {
            state = Some(true);
        } else if parser.skip("DISABLE") {
            state = Some(false);
        } else if parser.tokens.next().is_none() {
            break;
        }
    }
    enabled.insert(name, known.filter(|_| optional).or(state)?).map(drop)
}

struct Parser<'a> {
    tokens: Peekable<Tokens<'a>>,
    default: &'a str,
}

impl<'a> Parser<'a> {
    fn new(default: &'a str, text: &'a str) -> Self {
        Self { tokens: Tokens::new(text.as_bytes()).peekable(), default }
    }

    /// Consumes the next token if it is this keyword or punctuation.
    fn skip(&mut self, word: &str) -> bool {
        self.tokens.next_if(|token| !token.quoted && token.name.eq_ignore_ascii_case(word)).is_some()
    }

    fn skip_any(&mut self, words: &[&str]) -> bool {
        words.iter().any(|word| self.skip(word))
    }

    fn name(&mut self) -> Option<String> {
        self.tokens.next().filter(|token| !token.unclosed).map(|token| token.name)
    }

    fn event(&mut self) -> Option<EventName> {
        self.table().and_then(|it| Some((it.database, it.table?.to_lowercase())))
    }

    fn database(&mut self) -> Option<Affected> {
        Some(Affected { database: self.name()?, table: None })
    }

    fn table(&mut self) -> Option<Affected> {
        let first = self.name()?;
        Some(match self.skip(".") {
            true => Affected { database: first, table: Some(self.name()?) },
            false => Affected { database: self.default.to_owned(), table: Some(first) },
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn drops_and_truncates_are_recognized_in_every_spelling() {
        for (text, expected) in [
            ("DROP TABLE `orders` /* generated by server */", "app.orders"),
            ("DROP TABLE IF EXISTS `a``b`,`other`.`c.d` /* generated by server */", "app.a`b other.c.d"),
            ("/* job 7 */ truncate\n  shop . größe", "shop.größe"),
            ("-- cleanup\nTRUNCATE TABLE \"table\"", "app.table"),
            ("/*!40000 DROP DATABASE IF EXISTS `shop`*/", "shop.*"),
            ("drop schema shop", "shop.*"),
            ("ALTER TABLE logs DROP PARTITION p1", "app.logs"),
            ("ALTER TABLE logs DROP COLUMN p1", ""),
            ("DROP TEMPORARY TABLE t", ""),
            ("DROP USER orders", ""),
            ("TRUNCATE `unclosed", ""),
            ("BEGIN", ""),
        ] {
            let name = |it: &Affected| format!("{}.{}", it.database, it.table.as_deref().unwrap_or("*"));
            assert_eq!(Vec::from_iter(affected("app", text).iter().map(name)).join(" "), expected, "{text}");
        }
    }

    #[test]
    fn changes_of_a_table_are_recognized_but_accounts_are_never_shown() {
        for text in [
            "ALTER TABLE orders DROP COLUMN a",
            "RENAME TABLE a TO b, c TO app.orders",
            "DROP DATABASE app",
            "CREATE UNIQUE INDEX i ON `orders` (a)",
            "UPDATE orders SET a = 1",
        ] {
            assert!(may_change("app", text, "app.orders"), "{text}");
        }
        for text in ["CREATE USER orders IDENTIFIED BY 'x'", "ALTER TABLE other.orders FORCE", "BEGIN"] {
            assert!(!may_change("app", text, "app.orders"), "{text}");
        }
    }

    #[test]
    fn files_outside_the_data_directory_and_keyrings_are_recognized() {
        for text in [
            "CREATE TABLE t (a INT) DATA DIRECTORY = '/ssd'",
            "CREATE TABLESPACE s ADD DATAFILE '/ssd/s.ibd'",
            "alter table t encryption 'y'",
        ] {
            assert!(needs_its_host(text), "{text}");
        }
        for text in
            ["CREATE TABLESPACE s ADD DATAFILE 's.ibd'", "CREATE TABLE t (directory TEXT COMMENT '/x') ENCRYPTION='N'"]
        {
            assert!(!needs_its_host(text), "{text}");
        }
    }

    #[test]
    fn events_keep_the_status_that_the_primary_gave_them() {
        let mut enabled =
            BTreeMap::from([(("app".into(), "old".into()), false), (("app".into(), "gone".into()), true)]);
        for text in [
            "CREATE DEFINER=`a`@`%` EVENT `Runs` ON SCHEDULE EVERY 1 DAY COMMENT 'DISABLE' DO ALTER EVENT x DISABLE",
            "/*!50106 CREATE*/ /*!50117 DEFINER=`a`@`%`*/ /*!50106 EVENT b.off ON SCHEDULE EVERY 1 DAY DISABLE DO DO 1 */",
            "CREATE DEFINER=`a`@`%` EVENT IF NOT EXISTS old ON SCHEDULE EVERY 1 DAY DO DO 1",
            "ALTER EVENT old RENAME TO new",
            "DROP EVENT IF EXISTS gone",
            "ALTER EVENT unknown COMMENT 'x'",
        ] {
            track_event("app", text, &mut enabled);
        }
        let all = Vec::from_iter(enabled.iter().map(|((database, name), on)| format!("{database}.{name} {on}")));
        assert_eq!(all, ["app.new false", "app.runs true", "b.off false"]);
    }

    #[test]
    fn dropped_database_matches_its_tables() {
        let matches = |text: &str, name: &str| affected("app", text)[0].matches(name);
        assert!(matches("DROP DATABASE shop", "Shop.orders") && !matches("DROP DATABASE shop", "app.orders"));
        assert!(["orders", "app", "app.ORDERS"].iter().all(|name| matches("TRUNCATE orders", name)));
        assert!(!["items", "shop.orders"].iter().any(|name| matches("TRUNCATE orders", name)));
        assert!(["a.b", "a.b.c", "`a.b`.c"].iter().all(|name| matches("DROP DATABASE `a.b`", name)));
        assert!(matches("DROP TABLE `a.b`.`c.d`", "a.b.c.d") && !matches("DROP TABLE `a.b`.c", "a.c"));
        assert!(matches("DROP TABLE `a``b`", "app.a`b"));
    }
}
