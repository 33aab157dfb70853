//! The databases that an import covers, and the replication filter that ignores everything else.

use std::{collections::BTreeSet, sync::LazyLock};

use baton_mysql::dialect::quote;
use regex::{Match, Regex};
use serde::{Deserialize, Serialize};

/// The databases of MySQL, of Baton and of Aiven's monitoring, which are never copied.
const RESERVED: [&str; 6] =
    ["mysql", "sys", "information_schema", "performance_schema", "baton", "metrics_user_telegraf"];

/// Patterns of the tables that are not copied, but whose changes can appear in the source's binary log.
const IGNORED: [&str; 11] = [
    // RDS and Aurora.
    r"mysql.rds\_%",
    r"mysql.aurora\_%",
    // Cloud SQL.
    "mysql.heartbeat",
    "mysql.cloudsql%",
    r"mysql.audit\_log%",
    // Azure.
    r"mysql.az\_%",
    r"mysql.\_\_%",
    // Aiven.
    r"metrics\_user\_telegraf.%",
    // Alibaba Cloud.
    r"mysql.ha\_health\_check",
    "sys.%",
    "baton.%",
];

/// Matches a statement on one routine, event or grant. Captures the object's first name, with or without quotes, and the
/// dot that makes this name a database.
static STATEMENT: LazyLock<Option<Regex>> = LazyLock::new(|| {
    let pattern = r"(?isx) ^\s* (?:
        (?:CREATE|ALTER|DROP) \s+ (?:DEFINER \s*=\s* \S+ \s+)? (?:PROCEDURE|FUNCTION|EVENT) \s+ (?:IF \s+ (?:NOT \s+)? EXISTS \s+)?
        | (?:GRANT|REVOKE) \s [^']*? \sON \s+ (?:(?:TABLE|PROCEDURE|FUNCTION) \s+)?
    ) (?: `((?:[^`]|``)+)` | ([\w$]+) ) (\s*\.)?";
    Regex::new(pattern).ok()
});

/// The optional words before the name in [`STATEMENT`].
const KEYWORDS: [&str; 4] = ["IF", "TABLE", "PROCEDURE", "FUNCTION"];

/// The part of the source that is imported. The default is every database.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Selection {
    /// Exact names of the databases to leave out.
    pub excluded_databases: BTreeSet<String>,
}

impl Selection {
    /// Selects every database except `databases`.
    pub fn without<T: Into<String>>(databases: impl IntoIterator<Item = T>) -> Self {
        Self { excluded_databases: databases.into_iter().map(Into::into).collect() }
    }

    /// Returns the names of all databases that are not copied.
    pub(crate) fn omitted(&self) -> impl Iterator<Item = &str> {
        self.excluded_databases.iter().map(String::as_str).chain(RESERVED)
    }

    pub(crate) fn includes(&self, database: &str) -> bool {
        self.omitted().all(|name| name != database)
    }

    /// Checks whether [`replication_filter`] ignores the changes of a table.
    pub(crate) fn ignores(&self, database: &str, table: &str) -> bool {
        let name = format!("{database}.{table}");
        let matches = |pattern: &&str| {
            let pattern = pattern.replace('\\', "");
            pattern.strip_suffix('%').map_or(name == pattern, |start| name.starts_with(start))
        };
        self.excluded_databases.contains(database) || IGNORED.iter().any(matches)
    }

    /// Checks whether the applier's `error` is for a statement that only concerns an excluded database. MySQL applies
    /// the patterns of [`replication_filter`] neither to routines and events, nor to the object of a grant.
    pub fn excludes_failed_statement(&self, error: &str) -> bool {
        // `GRANT ... IDENTIFIED BY` of MySQL 5.7 fails in this way, and also changes an account.
        if error.contains("error in your SQL syntax") {
            return false;
        }
        let database = || {
            let (default, statement) = error.split_once("Default database: '")?.1.split_once("'. Query: '")?;
            // ALTER EVENT can move an event into a copied database.
            let upper = statement.to_uppercase();
            let statement = (!(upper.starts_with("ALTER") && upper.contains("RENAME"))).then_some(statement)?;
            let found = STATEMENT.as_ref()?.captures(statement)?;
            // The pattern takes a keyword for the name if it does not know the quotes of the real name.
            let is_name = |word: &Match<'_>| !KEYWORDS.contains(&word.as_str().to_uppercase().as_str());
            let name = found.get(1).or_else(|| found.get(2).filter(is_name))?.as_str().replace("``", "`");
            Some(if found.get(3).is_some() { name } else { default.to_owned() })
        };
        database().is_some_and(|name| self.excluded_databases.contains(&name))
    }
}

/// Returns the option list of `CHANGE REPLICATION FILTER`, for a session with `NO_BACKSLASH_ESCAPES`. MySQL does not
/// persist the filter, so it must be set again after each start.
///
/// The filter uses table patterns only. `REPLICATE_IGNORE_DB` would silently skip DDL on a copied table whenever the
/// client's default database is an excluded one.
pub fn replication_filter(selection: &Selection) -> String {
    let escape = |name: &str| name.replace('\\', r"\\").replace('_', r"\_").replace('%', r"\%");
    let excluded = selection.excluded_databases.iter().map(|name| format!("{}.%", escape(name)));
    let patterns = IGNORED.into_iter().map(str::to_owned).chain(excluded).map(|pattern| quote(&pattern));
    format!("REPLICATE_WILD_IGNORE_TABLE = ({})", Vec::from_iter(patterns).join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failed_statement_is_excluded_only_if_its_object_is_in_an_excluded_database() {
        let excluded = |(default, statement): (&str, &str)| {
            let error = format!("Error 'Unknown' on query. Default database: '{default}'. Query: '{statement}'");
            Selection::without(["old"]).excludes_failed_statement(&error)
        };
        let skipped = [
            ("app", "CREATE DEFINER=`a`@`%` PROCEDURE `old`.`p`() SELECT 1"),
            ("old", "drop event if exists nightly"),
            ("", "GRANT SELECT (a, b) ON `old`.`t` TO 'app'@'%'"),
        ];
        assert_eq!(skipped.map(excluded), [true; 3]);
        let kept = [
            ("old", "CREATE FUNCTION app.f() RETURNS INT RETURN old.g()"),
            ("old", "CREATE TABLE app.t LIKE old.t"),
            ("old", "GRANT ALL ON app.* TO a"),
            ("old", "GRANT ALL ON *.* TO a"),
            ("old", "ALTER EVENT e RENAME TO app.e"),
            ("old", r#"DROP PROCEDURE IF EXISTS "app"."p""#),
        ];
        assert_eq!(kept.map(excluded), [false; 6]);
        let syntax =
            "Error 'You have an error in your SQL syntax' on query. Default database: ''. Query: 'GRANT ALL ON old.t";
        assert!(!Selection::without(["old"]).excludes_failed_statement(syntax));
    }

    #[test]
    fn excluded_name_matches_no_other_database() {
        let filter = replication_filter(&Selection::without(["a_b%", "it's"]));
        assert!(filter.ends_with(r"'baton.%', 'a\_b\%.%', 'it''s.%')"), "{filter}");
    }

    #[test]
    fn only_exact_names_are_omitted() {
        let selection = Selection::without(["logs"]);
        assert!(["Logs", "SYS", "baton_rouge"].iter().all(|name| selection.includes(name)));
        assert!(!["logs", "sys", "baton"].iter().any(|name| selection.includes(name)));
    }
}
