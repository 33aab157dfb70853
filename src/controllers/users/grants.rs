//! The privileges that a `MysqlUser` may have.
//!
//! Privileges come from an allow list. Any other privilege could let an account write to a fenced server, read the
//! replication password, or obtain further privileges.

use regex::RegexBuilder;

use super::{
    names::{SYSTEM_SCHEMAS, check_name, is_system_schema},
    problem::Problem,
};
use crate::v1alpha1::mysql_user::Grant;

pub(super) use crate::mysql::dialect::users::grants::{Grants, Level, changes};

/// Allowed global privileges.
const GLOBAL: [&str; 3] = ["PROCESS", "REPLICATION CLIENT", "SHOW DATABASES"];
/// Further global privileges, for binlog readers and consistent dumps. Baton does not adopt an existing account that
/// has them, because it may be the replication account.
const READER: [&str; 2] = ["REPLICATION SLAVE", "FLUSH_TABLES"];
/// Allowed privileges on a table or a database.
const TABLE: [&str; 12] = [
    "SELECT",
    "INSERT",
    "UPDATE",
    "DELETE",
    "CREATE",
    "DROP",
    "REFERENCES",
    "INDEX",
    "ALTER",
    "CREATE VIEW",
    "SHOW VIEW",
    "TRIGGER",
];
/// Further allowed privileges on a database.
const DATABASE: [&str; 6] =
    ["CREATE TEMPORARY TABLES", "LOCK TABLES", "EXECUTE", "CREATE ROUTINE", "ALTER ROUTINE", "EVENT"];
/// The only system schema that may be read.
const PERFORMANCE_SCHEMA: &str = "performance_schema";

/// The server settings that determine how names are stored in grants.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Naming {
    /// `lower_case_table_names` is not 0.
    pub(super) lower_case: bool,
    /// `partial_revokes` is on. Then `_` and `%` are no wildcards, and a grant with an escaped name matches nothing.
    pub(super) literal: bool,
}

/// Returns the privileges that an account may have at a level.
fn allowed(level: &Level) -> Vec<&'static str> {
    let (schemas, privileges): (Vec<_>, Vec<_>) = match level {
        Level::Global => return GLOBAL.to_vec(),
        Level::Proxy(_) | Level::Role(_) => return Vec::new(),
        Level::Database(pattern) => (
            SYSTEM_SCHEMAS.into_iter().filter(|schema| like(schema, pattern)).collect(),
            TABLE.into_iter().chain(DATABASE).collect(),
        ),
        Level::Column { database, .. } | Level::Table { database, .. } => (
            SYSTEM_SCHEMAS.into_iter().filter(|schema| schema.eq_ignore_ascii_case(database)).collect(),
            TABLE.to_vec(),
        ),
        Level::Routine { database, .. } if is_system_schema(database) => return Vec::new(),
        Level::Routine { .. } => return vec!["EXECUTE", "ALTER ROUTINE"],
    };
    match schemas.as_slice() {
        [] => privileges,
        [PERFORMANCE_SCHEMA] => vec!["SELECT"],
        _ => Vec::new(),
    }
}

/// Checks whether the database pattern of a grant matches `name`, in any case.
fn like(name: &str, pattern: &str) -> bool {
    let (mut regex, mut escaped) = (String::new(), false);
    for c in pattern.chars() {
        match (std::mem::take(&mut escaped), c) {
            (false, '\\') => escaped = true,
            (false, '%') => regex.push_str(".*"),
            (false, '_') => regex.push('.'),
            _ => regex.push_str(&regex::escape(&c.to_string())),
        }
    }
    let regex = RegexBuilder::new(&format!("^{regex}$")).case_insensitive(true).build();
    regex.ok().is_none_or(|regex| regex.is_match(name))
}

/// Converts `spec.grants`. Fails if any privilege is not allowed.
pub(super) fn wanted(spec: &[Grant], naming: Naming) -> Result<Grants, Problem> {
    let mut grants = Grants::new();
    for (index, grant) in spec.iter().enumerate() {
        let field = format!("spec.grants[{index}]");
        let level = level(&field, grant, naming)?;
        let mut allowed = allowed(&level);
        allowed.extend(READER.into_iter().filter(|_| level == Level::Global));
        // `ALL` must mean what it means in MySQL, so it is refused where only some privileges are allowed.
        let allows_all = allowed.len() >= TABLE.len();
        let privileges = grants.entry(level).or_default();
        for written in grant.privileges.iter().flat_map(|list| list.split(',')) {
            let privilege = written.replace('_', " ").split_whitespace().collect::<Vec<_>>().join(" ").to_uppercase();
            match privilege.as_str() {
                "USAGE" | "" => {}
                "ALL" | "ALL PRIVILEGES" if allows_all => privileges.extend(allowed.iter().map(|it| (*it).to_owned())),
                name if let Some(known) = allowed.iter().find(|it| it.replace('_', " ") == name) => {
                    privileges.insert((*known).to_owned());
                }
                _ => return Err(refusal(&field, written.trim(), grant, &allowed)),
            }
        }
    }
    Ok(grants)
}

fn level(field: &str, grant: &Grant, naming: Naming) -> Result<Level, Problem> {
    let fold = |name: &str| if naming.lower_case { name.to_lowercase() } else { name.to_owned() };
    let (database, table) = (fold(&grant.database), grant.table.as_deref().filter(|table| *table != "*").map(fold));
    check_name(&format!("{field}.database"), &database)?;
    check_name(&format!("{field}.table"), table.as_deref().unwrap_or_default())?;
    match (database.as_str(), table) {
        ("*" | "*.*", None) => Ok(Level::Global),
        (name, _) if name.contains('*') => {
            let message =
                format!("{field}.database {name:?} is invalid; name one database, or use \"*\" without a table");
            Err(Problem::stalled("InvalidSpec", message))
        }
        (_, Some(table)) => Ok(Level::Table { database, table }),
        (_, None) if naming.literal => Ok(Level::Database(database)),
        (name, None) => Ok(Level::Database(name.replace('_', "\\_").replace('%', "\\%"))),
    }
}

fn refusal(field: &str, privilege: &str, grant: &Grant, allowed: &[&str]) -> Problem {
    let advice = match allowed {
        [] => "this database belongs to MySQL or Baton".to_owned(),
        _ => format!(
            "Baton grants only privileges that can neither bypass a fence nor give access to system tables, here {}",
            allowed.join(", ")
        ),
    };
    Problem::stalled(
        "PrivilegeRefused",
        format!("{field}: {privilege:?} is not allowed on {}; {advice}", grant.database),
    )
}

/// Describes the first of an account's grants that a `MysqlUser` could not have.
pub(super) fn refused(held: &Grants) -> Option<String> {
    held.iter().find_map(|(level, privileges)| {
        let allowed = allowed(level);
        let refused = privileges.iter().find(|privilege| !allowed.contains(&privilege.as_str()))?;
        Some(level.clause(std::iter::once(refused)))
    })
}

/// Describes the first privilege in `held` that `wanted` lacks.
pub(super) fn beyond(held: &Grants, wanted: &Grants) -> Option<String> {
    held.iter().find_map(|(level, privileges)| {
        let extra = privileges.iter().find(|it| wanted.get(level).is_none_or(|all| !all.contains(*it)))?;
        Some(level.clause(std::iter::once(extra)))
    })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use serde_json::{Value, json};

    use super::*;

    fn parsed(grants: Value, naming: Naming) -> Result<Grants, Problem> {
        wanted(&serde_json::from_value::<Vec<Grant>>(grants).unwrap(), naming)
    }

    fn on(database: &str, privilege: &str) -> Result<Grants, Problem> {
        parsed(json!([{ "database": database, "privileges": [privilege] }]), Naming::default())
    }

    fn held(level: Level, privilege: &str) -> Grants {
        Grants::from([(level, BTreeSet::from([privilege.to_owned()]))])
    }

    #[test]
    fn privileges_that_escalate_are_refused() {
        let global = ["SUPER", "connection_admin", "FILE", "CREATE USER", "SELECT", "ALL", "RELOAD"];
        let others = [("shop", "GRANT OPTION"), ("MySQL", "SELECT"), ("baton", "ALL"), ("performance_schema", "ALL")];
        for (database, privilege) in global.map(|privilege| ("*", privilege)).into_iter().chain(others) {
            assert_eq!(on(database, privilege).unwrap_err().reason, "PrivilegeRefused", "{privilege} on {database}");
        }
        for (database, privilege) in
            [("*", "process, replication_client"), ("performance_schema", "select"), ("%", "all")]
        {
            assert_eq!(refused(&on(database, privilege).unwrap()), None, "{privilege} on {database}");
        }
    }

    #[test]
    fn binlog_reader_can_be_created_but_not_adopted() {
        let reader = on("*", "replication slave, flush_tables").unwrap();
        assert_eq!(changes("u", &Grants::new(), &reader)[0].label, "GRANT FLUSH_TABLES, REPLICATION SLAVE ON *.* TO u");
        assert!(refused(&reader).is_some());
    }

    #[test]
    fn held_pattern_that_covers_a_system_schema_is_refused() {
        let of = |pattern: &str| refused(&held(Level::Database(pattern.to_owned()), "INSERT"));
        assert_eq!(of("m%").unwrap(), "INSERT ON `m%`.*");
        assert!(of("b_ton").is_some());
        assert_eq!((of("b\\_ton"), of("shop%")), (None, None));
    }

    #[test]
    fn wildcards_are_escaped_unless_the_server_has_none() {
        let spec = json!([{ "database": "My_shop", "privileges": ["select"] }]);
        let of = |name: &str| Ok(held(Level::Database(name.to_owned()), "SELECT"));
        assert_eq!(parsed(spec.clone(), Naming::default()), of("My\\_shop"));
        assert_eq!(parsed(spec, Naming { lower_case: true, literal: true }), of("my_shop"));
    }

    #[test]
    fn only_differences_are_granted_and_then_revoked() {
        let (before, after) = (on("shop", "SELECT, DROP").unwrap(), on("shop", "SELECT, INSERT").unwrap());
        let labels: Vec<_> = changes("u", &before, &after).into_iter().map(|statement| statement.label).collect();
        assert_eq!(labels, ["GRANT INSERT ON `shop`.* TO u", "REVOKE DROP ON `shop`.* FROM u"]);
        assert!(changes("u", &after, &after).is_empty());
    }
}
