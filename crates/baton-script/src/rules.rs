//! Decides how each statement of a script must change, so that it loads into an instance and reaches every replica.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
};

use super::{
    SYSTEM_SCHEMAS,
    tokens::{Token, Tokens},
};

/// User name of the administrator. A test compares it with the one in `baton-api`. A dependency on that crate would make
/// every user of the lexer wait for the Kubernetes crates to compile.
pub(super) const ADMINISTRATOR: &str = "baton_admin";
/// The words that can follow a definer.
const AFTER_DEFINER: [&str; 6] = ["sql", "view", "trigger", "procedure", "function", "event"];
/// SQL modes that only MySQL 5.7 or MariaDB has, and that do not change the meaning of a statement.
const REMOVED_MODES: [&str; 4] = ["no_auto_create_user", "no_field_options", "no_key_options", "no_table_options"];

/// The handling of one statement.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// Run the statement, after these parts are replaced. They are in order.
    Run(Vec<Edit>),
    Omit,
    /// The dump cannot be loaded, for this reason.
    Refuse(String),
}

pub(super) type Edit = (Range<usize>, String);

/// The kind of a script, which determines how much of it may change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// A dump of another server. Statements are left out, and definitions are adapted.
    Dump,
    /// A script for a new database. Definitions are adapted.
    Setup,
    /// Any other script. Only definers change.
    Other,
}

/// The state of a load.
#[derive(Debug)]
pub struct Rules {
    pub(super) kind: Kind,
    /// The accounts on the server that may stay definers, as `user@host` in lower case.
    accounts: BTreeSet<String>,
    /// The current database, if it is a system schema.
    system_schema: Option<String>,
    /// The only database that a dump may name, besides the system schemas.
    pub database: Option<String>,
    /// Number of times that each kind of change was made.
    pub changes: BTreeMap<String, u64>,
}

impl Rules {
    /// Creates the rules for a server that has `accounts`, each as `user@host` in lower case.
    pub fn new(kind: Kind, accounts: BTreeSet<String>) -> Self {
        Self { kind, accounts, system_schema: None, database: None, changes: BTreeMap::new() }
    }

    /// Creates the rules for a server of which only the administrator's account is known.
    pub fn with_administrator(kind: Kind) -> Self {
        Self::new(kind, [format!("{ADMINISTRATOR}@%")].into())
    }

    /// Decides whether a statement runs, and with which edits. `statement` may be only the first part of a long one.
    pub(super) fn judge(&mut self, statement: &[u8]) -> Verdict {
        let tokens = || Tokens::with_qualified_words(statement);
        let Some(first) = tokens().next() else {
            return if self.kind == Kind::Dump { Verdict::Omit } else { Verdict::Run(Vec::new()) };
        };
        // Most of a dump is `INSERT` and `REPLACE`, which never change, so only their first word is tokenized.
        let words: Vec<_> = tokens().take(if first.is(&["insert", "replace"]) { 1 } else { usize::MAX }).collect();
        match self.kind {
            Kind::Dump => self.judge_dumped(&first, &words),
            _ if !first.is(&["create", "alter"]) => Verdict::Run(Vec::new()),
            Kind::Setup => self.define(&words),
            Kind::Other => run(self.definer(&words).into_iter().collect()),
        }
    }

    fn judge_dumped(&mut self, first: &Token, words: &[Token]) -> Verdict {
        let second = |names: &[&str]| words.get(1).is_some_and(|word| word.is(names));
        let database = (first.is(&["use"]) || second(&["database", "schema"])).then(|| database_in(words)).flatten();
        let system = database.filter(|name| SYSTEM_SCHEMAS.contains(name)).map(str::to_owned);
        let other = |(named, wanted): &(&str, &String)| system.is_none() && *named != wanted.to_lowercase();
        let selects = first.is(&["use", "create", "drop"]);
        if let Some((named, wanted)) = database.zip(self.database.as_ref()).filter(|names| selects && other(names)) {
            return Verdict::Refuse(format!(
                "the dump would write to the database {named}, not to {wanted}; leave out --database, or make the dump \
                 without --databases"
            ));
        }
        if first.is(&["use"]) {
            self.system_schema.clone_from(&system);
        }
        let system = if database.is_some() { system } else { self.system_schema.clone() };
        match (first.text.as_str(), system) {
            ("set", _) => self.set(words),
            (_, Some(name)) => self.omit(format!("left out the system schema {name}")),
            ("change" | "start" | "stop" | "reset" | "purge", _) if !second(&["transaction"]) => {
                self.omit("left out statements that control replication".to_owned())
            }
            ("create" | "alter", _) => self.define(words),
            _ => Verdict::Run(Vec::new()),
        }
    }

    fn note(&mut self, change: String) {
        *self.changes.entry(change).or_default() += 1;
    }

    fn omit(&mut self, change: String) -> Verdict {
        self.note(change);
        Verdict::Omit
    }

    fn set(&mut self, words: &[Token]) -> Verdict {
        let assignments = items(&words[1..]);
        match assignments.iter().find_map(|assignment| forbidden(assignment)) {
            Some(what) if assignments.len() == 1 => return self.omit(format!("left out statements that set {what}")),
            Some(_) => {
                return Verdict::Refuse(
                    "it sets sql_log_bin, a GTID or a global variable among other variables".to_owned(),
                );
            }
            None => {}
        }
        let mut edits = self.collations(words);
        for list in words.iter().filter(|word| word.quoted) {
            let (removed, kept): (Vec<_>, Vec<_>) = list.text.split(',').partition(|it| REMOVED_MODES.contains(it));
            if !removed.is_empty() {
                self.note("removed SQL modes that MySQL 8 lacks, such as NO_AUTO_CREATE_USER".to_owned());
                edits.push((list.range.clone(), format!("'{}'", kept.join(",").to_uppercase())));
            }
        }
        run(edits)
    }

    fn define(&mut self, words: &[Token]) -> Verdict {
        let mut edits = self.collations(words);
        edits.extend(self.definer(words));
        if words.iter().take(4).any(|word| word.is(&["table"])) {
            edits.extend(self.table_options(words));
            edits.extend(self.text_defaults(words));
        }
        run(edits)
    }

    /// Makes the administrator the definer of a view or a stored program, unless its definer exists on the server. A
    /// script other than a dump may create the definers that it names, so there only `root@localhost` is replaced.
    fn definer(&mut self, words: &[Token]) -> Option<Edit> {
        let prefix = ["create", "alter", "or", "replace", "algorithm", "=", "undefined", "merge", "temptable"];
        let start = words.iter().position(|word| !word.is(&prefix))?;
        let length = words[start..].iter().position(|word| word.is(&AFTER_DEFINER))?;
        let (clause, next) = (&words[start..start + length], words[start + length].range.start);
        let replacement = format!("DEFINER=`{ADMINISTRATOR}`@`%` ");
        // `ALTER PROCEDURE` and a loadable function have no definer.
        let routine = words[start + length].is(&["procedure", "function"]);
        let loadable =
            words.get(start + length + 4..).is_some_and(|rest| rest.iter().take(4).any(|it| it.is(&["soname"])));
        match clause {
            _ if routine && (words[0].is(&["alter"]) || loadable) => None,
            _ if !self.accounts.contains(&format!("{ADMINISTRATOR}@%")) => None,
            [] => Some((next..next, replacement)),
            [first, _, account @ ..] if first.is(&["definer"]) => {
                let (name, end) =
                    (String::from_iter(account.iter().map(|it| it.text.as_str())), account.last()?.range.end);
                let unknown = self.kind == Kind::Dump && !self.accounts.contains(&name);
                (unknown || name == "root@localhost").then(|| {
                    self.note(format!("changed the definer {name} to {ADMINISTRATOR}@%"));
                    (first.range.start..end, replacement)
                })
            }
            _ => None,
        }
    }

    /// Replaces MariaDB's default collations with the closest ones of MySQL.
    fn collations(&mut self, words: &[Token]) -> Vec<Edit> {
        let replace = |word: &Token| {
            let closest = match word.text.split_once("_uca1400_")? {
                ("utf8mb4", rules @ ("ai_ci" | "as_ci" | "as_cs")) => format!("utf8mb4_0900_{rules}"),
                ("utf8mb3", "ai_ci") => "utf8mb3_unicode_ci".to_owned(),
                _ => return None,
            };
            self.note(format!("changed the collation {} to {closest}", word.text));
            Some((word.range.clone(), closest))
        };
        words.iter().filter(|word| !word.quoted).filter_map(replace).collect()
    }

    /// Converts a table to InnoDB if instances do not have its engine.
    fn table_options(&mut self, words: &[Token]) -> Vec<Edit> {
        let disabled = |option: &[Token]| option[0].is(&["engine"]) && option[2].is(&["myisam", "aria", "archive"]);
        let options = || words.windows(3).filter(|option| option[1].is(&["="]));
        let Some(engine) = options().find(|option| disabled(option)) else { return Vec::new() };
        self.note(format!("converted tables from {} to InnoDB", engine[2].text.to_uppercase()));
        let convert = |option: &[Token]| {
            let foreign = ["page_checksum", "transactional"].contains(&option[0].text.as_str())
                || option[0].is(&["row_format"]) && option[2].is(&["fixed", "page"]);
            let replacement = if disabled(option) { Some("ENGINE=InnoDB") } else { foreign.then_some("") };
            Some((option[0].range.start..option[2].range.end, replacement?.to_owned()))
        };
        options().filter(|option| option[0].range.start >= engine[0].range.start).filter_map(convert).collect()
    }

    /// Puts the defaults of `TEXT` and `BLOB` columns in parentheses, which MySQL requires and MariaDB omits.
    fn text_defaults(&mut self, words: &[Token]) -> Vec<Edit> {
        let columns = words.iter().position(|word| word.is(&["("])).map_or(&[][..], |start| &words[start + 1..]);
        let enclose = |column: &[Token]| {
            column
                .get(1)
                .filter(|kind| !kind.quoted && (kind.text.ends_with("text") || kind.text.ends_with("blob")))?;
            let literal = column.iter().position(|word| word.is(&["default"]))? + 1;
            // MySQL joins adjacent strings into one literal.
            let end = column[literal..].iter().take_while(|word| word.quoted).last()?.range.end;
            let start = column[literal].range.start;
            self.note("put defaults of TEXT and BLOB columns in parentheses".to_owned());
            Some([(start..start, "(".to_owned()), (end..end, ")".to_owned())])
        };
        items(columns).into_iter().filter_map(enclose).flatten().collect()
    }
}

fn run(mut edits: Vec<Edit>) -> Verdict {
    edits.sort_by_key(|(range, _)| range.start);
    Verdict::Run(edits)
}

/// Returns the name in `USE`, or in a statement that creates, alters or drops a database.
fn database_in(words: &[Token]) -> Option<&str> {
    let name = words.iter().skip(1).find(|word| !word.is(&["database", "schema", "if", "not", "exists"]));
    name.map(|word| word.text.as_str())
}

/// Splits a list at the commas that are not in parentheses.
fn items(words: &[Token]) -> Vec<&[Token]> {
    let mut depth = 0;
    let separates = |word: &Token| {
        depth += i32::from(word.is(&["("])) - i32::from(word.is(&[")"]));
        depth == 0 && word.is(&[","])
    };
    words.split(separates).collect()
}

/// Describes the variable of a `SET` assignment that a dump must not run, because it would affect only one server.
fn forbidden(assignment: &[Token]) -> Option<&'static str> {
    let target = assignment.iter().take_while(|word| !word.is(&["=", ":"])).take(2).map(|word| word.text.as_str());
    let target = Vec::from_iter(target).join(".");
    let name = target.strip_prefix("@@").unwrap_or(&target);
    let (scope, name) = name.split_once('.').unwrap_or(("session", name));
    match (scope, name) {
        ("session" | "local", "sql_log_bin") => Some("sql_log_bin"),
        ("session" | "local", "gtid_next") | ("global", "gtid_purged" | "gtid_slave_pos") => Some("GTIDs"),
        ("global" | "persist" | "persist_only", _) => Some("global variables"),
        _ => None,
    }
}
