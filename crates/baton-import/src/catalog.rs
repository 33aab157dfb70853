//! The definitions of everything that an import copies.

pub(crate) mod read;

use std::fmt;

use baton_script::find_unquoted;
use serde::{Deserialize, Serialize};

use crate::{
    accounts::{Account, AccountName},
    text::replace,
};

/// The SQL modes of MySQL 5.7 that later versions reject. A combination mode is stored together with its parts.
const REMOVED_MODES: [&str; 11] = [
    "DB2",
    "MAXDB",
    "MSSQL",
    "MYSQL323",
    "MYSQL40",
    "NO_AUTO_CREATE_USER",
    "NO_FIELD_OPTIONS",
    "NO_KEY_OPTIONS",
    "NO_TABLE_OPTIONS",
    "ORACLE",
    "POSTGRESQL",
];

/// Removes the SQL modes that the target lacks.
pub(crate) fn portable_sql_mode(modes: &str) -> String {
    Vec::from_iter(modes.split(',').filter(|mode| !REMOVED_MODES.contains(mode))).join(",")
}

/// Name of a table, or of another object in a database.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
pub struct TableName {
    /// Name of the database.
    pub database: String,
    /// Name within the database.
    pub name: String,
}

impl fmt::Display for TableName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.database, self.name)
    }
}

/// The selected part of a server.
#[derive(Debug, Clone, Default)]
pub(crate) struct Catalog {
    pub(crate) databases: Vec<Database>,
    /// Sorted by size, so that most tables are finished, and open to DDL again, early in a copy.
    pub(crate) tables: Vec<Table>,
    pub(crate) objects: Vec<Object>,
    /// All accounts, including those that are not copied.
    pub(crate) accounts: Vec<Account>,
}

impl Catalog {
    /// Returns the tables by name, each with the part of its definition that only DDL changes.
    pub(crate) fn table_definitions(&self) -> Vec<(TableName, Vec<u8>)> {
        let mut all = Vec::from_iter(self.tables.iter().map(|it| (it.name.clone(), it.split_definition().0)));
        all.sort();
        all
    }

    /// Names something that has another definition in `later`.
    pub(crate) fn first_change(&self, later: &Self) -> Option<String> {
        fn changed<'a, T: PartialEq>(before: &'a [T], after: &'a [T]) -> Option<&'a T> {
            let at = before.iter().zip(after).take_while(|(before, after)| before == after).count();
            if before.len() > after.len() { before.get(at) } else { after.get(at) }
        }
        let tables = Self::table_definitions;
        None.or_else(|| changed(&self.databases, &later.databases).map(|it| format!("database {}", it.name)))
            .or_else(|| changed(&tables(self), &tables(later)).map(|(name, _)| format!("table {name}")))
            .or_else(|| changed(&self.objects, &later.objects).map(ToString::to_string))
            .or_else(|| changed(&self.accounts, &later.accounts).map(|it| format!("account {}", it.name)))
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Database {
    pub(crate) name: String,
    pub(crate) collation: String,
    pub(crate) definition: Vec<u8>,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct Table {
    pub(crate) name: TableName,
    pub(crate) engine: String,
    pub(crate) columns: Vec<Column>,
    /// Each column of the primary key, with whether the index has all of it in ascending order.
    pub(crate) primary_key: Vec<(String, bool)>,
    /// Output of `SHOW CREATE TABLE`. Default values can be binary.
    pub(crate) definition: Vec<u8>,
    /// Estimates from the server's statistics.
    pub(crate) rows: u64,
    pub(crate) data_bytes: u64,
    pub(crate) index_bytes: u64,
    /// Time of the last change that the server remembers, in seconds since the Unix epoch, or 0.
    pub(crate) changed_at: u64,
    /// The columns that have a histogram, each with its number of buckets.
    pub(crate) histograms: Vec<(String, u64)>,
}

impl Table {
    /// Returns the columns that a statement can write.
    pub(crate) fn written_columns(&self) -> impl Iterator<Item = &Column> {
        self.columns.iter().filter(|column| column.generated.is_none())
    }

    /// Returns the written columns of the type JSON.
    pub(crate) fn json_columns(&self) -> impl Iterator<Item = &Column> {
        self.written_columns().filter(|column| column.encoding() == Encoding::Json)
    }

    /// Returns the leading columns of the primary key by which the table can be split into ranges.
    pub(crate) fn range_key(&self) -> impl Iterator<Item = &Column> {
        self.primary_key.iter().map_while(|(name, ordered)| {
            self.columns.iter().find(|column| *ordered && column.name == *name && column.key_type().is_some())
        })
    }

    /// Splits the definition into the part that only DDL changes, and the next `AUTO_INCREMENT` value.
    pub(crate) fn split_definition(&self) -> (Vec<u8>, Option<u64>) {
        let (text, option) = (&self.definition, " AUTO_INCREMENT=");
        let Some(at) = find_unquoted(text, option) else { return (text.clone(), None) };
        let start = at + option.len();
        let end = start + text[start..].iter().take_while(|byte| byte.is_ascii_digit()).count();
        (replace(text, at..end, ""), String::from_utf8_lossy(&text[start..end]).parse().ok())
    }

    /// Checks whether `other` has the same columns. MySQL's versions print equal definitions differently.
    pub(crate) fn has_columns_of(&self, other: &Self) -> bool {
        let describe = |column: &Column| {
            let collation = column.collation.as_ref().map(|name| name.replace("utf8mb3_", "utf8_"));
            let data_type = column.data_type.replace("geometrycollection", "geomcollection");
            (column.name.clone(), data_type, collation, column.generated)
        };
        self.columns.iter().map(describe).eq(other.columns.iter().map(describe))
    }

    #[cfg(test)]
    pub(crate) fn example(columns: &[(&str, &str)], key: &[&str]) -> Self {
        let column = |(name, data_type): &(&str, &str)| Column {
            name: (*name).to_owned(),
            data_type: (*data_type).to_owned(),
            ..Column::default()
        };
        Self {
            name: TableName { database: "d".to_owned(), name: "t".to_owned() },
            engine: "InnoDB".to_owned(),
            columns: columns.iter().map(column).collect(),
            primary_key: key.iter().map(|name| ((*name).to_owned(), true)).collect(),
            ..Self::default()
        }
    }
}

#[derive(Debug, Clone, Default)]
pub(crate) struct Column {
    pub(crate) name: String,
    /// The type without length or attributes, in lower case.
    pub(crate) data_type: String,
    pub(crate) charset: Option<String>,
    pub(crate) collation: Option<String>,
    pub(crate) generated: Option<Generated>,
    /// Whether the definition has a question mark that may stand for a four-byte character.
    pub(crate) may_be_garbled: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Generated {
    Virtual,
    Stored,
}

/// The form in which the values of a column are transferred.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Encoding {
    /// The stored bytes of a string, or the text of a number or a time.
    Plain,
    Float,
    /// The number of a `BIT`, `ENUM` or `SET` value. Labels are ambiguous.
    Ordinal,
    Json,
}

/// A type whose values can be the bounds of a range.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum KeyType {
    Number,
    String,
    Time,
}

impl Column {
    pub(crate) fn encoding(&self) -> Encoding {
        match self.data_type.as_str() {
            "float" | "double" => Encoding::Float,
            "bit" | "enum" | "set" => Encoding::Ordinal,
            "json" => Encoding::Json,
            _ => Encoding::Plain,
        }
    }

    pub(crate) fn key_type(&self) -> Option<KeyType> {
        match self.data_type.as_str() {
            "tinyint" | "smallint" | "mediumint" | "int" | "bigint" | "decimal" => Some(KeyType::Number),
            "char" | "varchar" | "binary" | "varbinary" => Some(KeyType::String),
            "date" | "datetime" | "timestamp" => Some(KeyType::Time),
            _ => None,
        }
    }

    pub(crate) fn is_stored(&self) -> bool {
        self.generated != Some(Generated::Virtual)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum ObjectKind {
    Function,
    Procedure,
    View,
    Trigger,
    Event,
}

impl ObjectKind {
    pub(crate) const ALL: [Self; 5] = [Self::Function, Self::Procedure, Self::View, Self::Trigger, Self::Event];

    pub(crate) fn keyword(self) -> &'static str {
        match self {
            Self::Function => "FUNCTION",
            Self::Procedure => "PROCEDURE",
            Self::View => "VIEW",
            Self::Trigger => "TRIGGER",
            Self::Event => "EVENT",
        }
    }
}

/// A view or a stored program.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Object {
    pub(crate) kind: ObjectKind,
    pub(crate) name: TableName,
    pub(crate) definer: AccountName,
    /// Status of an event, such as `ENABLED`.
    pub(crate) status: String,
    /// Output of `SHOW CREATE`, in the character set of `context`.
    pub(crate) definition: Vec<u8>,
    pub(crate) context: Context,
}

impl fmt::Display for Object {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.kind.keyword().to_lowercase(), self.name)
    }
}

/// A trigger, and the table that fires it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Trigger {
    pub(crate) table: TableName,
    pub(crate) object: Object,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ForeignKey {
    pub(crate) name: String,
    pub(crate) child: TableName,
    pub(crate) columns: Vec<String>,
    pub(crate) parent: TableName,
    pub(crate) parent_columns: Vec<String>,
    /// A rule such as `CASCADE`.
    pub(crate) on_delete: String,
    pub(crate) on_update: String,
    /// Whether the parent exists. It can be dropped with `foreign_key_checks = 0`.
    pub(crate) has_parent: bool,
}

impl ForeignKey {
    /// Checks whether `other` has the same name in the same table.
    pub(crate) fn is(&self, other: &Self) -> bool {
        (&self.child, &self.name) == (&other.child, &other.name)
    }

    /// Describes the key with all that a user needs to create it.
    pub(crate) fn outline(&self) -> String {
        let Self { name, child, parent, on_delete, on_update, .. } = self;
        let (own, theirs, table) = (self.columns.join(","), self.parent_columns.join(","), &child.name);
        format!("{name} of {table} ({own}) REFERENCES {parent} ({theirs}) ON DELETE {on_delete} ON UPDATE {on_update}")
    }
}

impl fmt::Display for ForeignKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "foreign key {} of {}", self.name, self.child)
    }
}

/// The settings under which an [`Object`] was created, and under which it runs.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub(crate) struct Context {
    pub(crate) sql_mode: String,
    pub(crate) time_zone: String,
    pub(crate) charset: String,
    pub(crate) collation: String,
    /// Empty for a view.
    pub(crate) database_collation: String,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn range_key_ends_at_the_first_unusable_column() {
        let mut table = Table::example(&[("a", "int"), ("b", "enum"), ("c", "date")], &["c", "a", "b"]);
        assert_eq!(Vec::from_iter(table.range_key().map(|column| column.name.as_str())), ["c", "a"]);
        table.primary_key[0].1 = false;
        assert_eq!(table.range_key().count(), 0);
    }

    #[test]
    fn only_ddl_counts_as_a_change() {
        let catalog = |definition: &str| Catalog {
            tables: vec![Table { definition: definition.into(), ..Table::example(&[], &[]) }],
            ..Catalog::default()
        };
        let before = catalog("(a int) ENGINE=InnoDB COMMENT=' AUTO_INCREMENT=1'");
        let inserted = catalog("(a int) ENGINE=InnoDB AUTO_INCREMENT=12 COMMENT=' AUTO_INCREMENT=1'");
        assert_eq!(before.first_change(&inserted), None);
        let altered = catalog("(a int) ENGINE=InnoDB COMMENT=' AUTO_INCREMENT=2'");
        assert_eq!(before.first_change(&altered).as_deref(), Some("table d.t"));
        assert_eq!(before.first_change(&Catalog::default()).as_deref(), Some("table d.t"));
    }
}
