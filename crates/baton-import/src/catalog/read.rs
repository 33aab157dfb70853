//! Reads a [`Catalog`] from a server.

use std::collections::BTreeMap;

use super::{Catalog, Column, Context, Database, ForeignKey, Generated, Object, ObjectKind, Table, TableName, Trigger};
use crate::{
    accounts::{Account, AccountName},
    connection::{Action, Connection, Record, SLOW},
    error::{Error, ErrorKind, Result},
    selection::Selection,
    sql::{back, catalog as sql, target::grant_on_column},
};

/// The part of a [`Catalog`] to read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scope {
    Tables,
    Everything,
}

pub(crate) async fn catalog(connection: &mut Connection, selection: &Selection, scope: Scope) -> Result<Catalog> {
    let mut catalog = Catalog { tables: tables(connection, selection).await?, ..Catalog::default() };
    if scope == Scope::Everything {
        catalog.databases = databases(connection, selection).await?;
        catalog.objects = objects(connection, selection).await?;
        catalog.accounts = accounts(connection).await?;
        add_histograms(connection, &mut catalog.tables).await?;
    }
    Ok(catalog)
}

/// Returns the name in the first two columns.
pub(crate) fn name(record: &Record) -> TableName {
    TableName { database: record.text(0), name: record.text(1) }
}

/// Runs statements that return one row each.
async fn show(connection: &mut Connection, what: &str, statements: &[String]) -> Result<Vec<Record>> {
    let results = connection.batch(Action::new(what, SLOW), statements).await?;
    Ok(results.into_iter().map(|rows| rows.into_iter().next().unwrap_or_default()).collect())
}

pub(crate) async fn databases(connection: &mut Connection, selection: &Selection) -> Result<Vec<Database>> {
    let mut listed = connection.rows(Action::new("list the databases", SLOW), &sql::databases(selection)).await?;
    listed.sort_by_key(|record| record.text(0));
    let statements = Vec::from_iter(listed.iter().map(|record| sql::show_create_database(&record.text(0))));
    let shown = show(connection, "read the definitions of the databases", &statements).await?;
    let database = |(listed, shown): (&Record, Record)| Database {
        name: listed.text(0),
        collation: listed.text(1),
        definition: shown.bytes(1).to_vec(),
    };
    Ok(listed.iter().zip(shown).map(database).collect())
}

pub(crate) async fn tables(connection: &mut Connection, selection: &Selection) -> Result<Vec<Table>> {
    let action = Action::new("list the tables", SLOW);
    let table = |record: &Record| Table {
        name: name(record),
        engine: record.text(2),
        rows: record.number(3),
        data_bytes: record.number(4),
        index_bytes: record.number(5),
        changed_at: record.number(6),
        ..Table::default()
    };
    let listed = connection.rows(action, &sql::tables(selection)).await?;
    let mut tables = BTreeMap::from_iter(listed.iter().map(|record| (name(record), table(record))));
    for record in connection.rows(action, &sql::columns(selection)).await? {
        tables.entry(name(&record)).and_modify(|table| table.columns.push(column(&record)));
    }
    for record in connection.rows(action, &sql::primary_keys(selection)).await? {
        tables.entry(name(&record)).and_modify(|table| table.primary_key.push((record.text(2), record.number(3) == 1)));
    }
    let statements = Vec::from_iter(tables.keys().map(|name| sql::show_create("TABLE", name)));
    let shown = show(connection, "read the definitions of the tables", &statements).await?;
    let defined = |(table, shown): (Table, Record)| Table { definition: shown.bytes(1).to_vec(), ..table };
    let mut tables = Vec::from_iter(tables.into_values().zip(shown).map(defined));
    tables.sort_by_key(|table| table.data_bytes);
    Ok(tables)
}

pub(crate) async fn add_histograms(connection: &mut Connection, tables: &mut [Table]) -> Result<()> {
    if connection.version.series() > (5, 7) {
        let mut tables = BTreeMap::from_iter(tables.iter_mut().map(|table| (table.name.clone(), table)));
        for record in connection.rows(Action::new("list the histograms", SLOW), sql::HISTOGRAMS).await? {
            tables.entry(name(&record)).and_modify(|table| table.histograms.push((record.text(2), record.number(3))));
        }
    }
    Ok(())
}

fn column(record: &Record) -> Column {
    let optional = |index| Some(record.text(index)).filter(|text| !text.is_empty() && text != "binary");
    let kinds = [("VIRTUAL GENERATED", Generated::Virtual), ("STORED GENERATED", Generated::Stored)];
    Column {
        name: record.text(2),
        data_type: record.text(3).to_lowercase(),
        charset: optional(4),
        collation: optional(5),
        generated: kinds.into_iter().find(|(text, _)| record.text(6).contains(text)).map(|(_, kind)| kind),
        may_be_garbled: record.number(7) == 1,
    }
}

/// Lists the objects of one kind without their definitions.
pub(crate) async fn list(connection: &mut Connection, selection: &Selection, kind: ObjectKind) -> Result<Vec<Record>> {
    connection.rows(Action::new("list the views and stored programs", SLOW), &sql::objects(kind, selection)).await
}

pub(crate) async fn objects(connection: &mut Connection, selection: &Selection) -> Result<Vec<Object>> {
    let mut objects = Vec::new();
    for kind in ObjectKind::ALL {
        let listed = list(connection, selection, kind).await?;
        objects.extend(define(connection, kind, &listed).await?);
    }
    Ok(objects)
}

async fn define(connection: &mut Connection, kind: ObjectKind, listed: &[Record]) -> Result<Vec<Object>> {
    let statements = Vec::from_iter(listed.iter().map(|record| sql::show_create(kind.keyword(), &name(record))));
    let shown = show(connection, "read the definitions of the views and stored programs", &statements).await?;
    listed.iter().zip(&shown).map(|(listed, shown)| object(kind, listed, shown)).collect()
}

/// Returns the triggers of `tables`, which are in one database, in the order in which they fire.
pub(crate) async fn triggers(connection: &mut Connection, tables: &[TableName]) -> Result<Vec<Trigger>> {
    let Some(first) = tables.first() else { return Ok(Vec::new()) };
    let table = |record: &Record| TableName { database: record.text(0), name: record.text(4) };
    let mut listed = connection.rows(Action::new("list the triggers", SLOW), &back::triggers(&first.database)).await?;
    listed.retain(|record| tables.contains(&table(record)));
    let objects = define(connection, ObjectKind::Trigger, &listed).await?;
    Ok(listed.iter().zip(objects).map(|(record, object)| Trigger { table: table(record), object }).collect())
}

/// Returns the foreign keys from and to `tables`.
pub(crate) async fn foreign_keys(connection: &mut Connection, tables: &[TableName]) -> Result<Vec<ForeignKey>> {
    if tables.is_empty() {
        return Ok(Vec::new());
    }
    let columns = connection.rows(Action::new("list the foreign keys", SLOW), &back::foreign_keys(tables)).await?;
    let key = |columns: &[Record]| ForeignKey {
        name: columns[0].text(4),
        child: name(&columns[0]),
        columns: columns.iter().map(|record| record.text(5)).collect(),
        parent: TableName { database: columns[0].text(2), name: columns[0].text(3) },
        parent_columns: columns.iter().map(|record| record.text(6)).collect(),
        on_delete: columns[0].text(7),
        on_update: columns[0].text(8),
        has_parent: columns[0].number(9) == 1,
    };
    Ok(columns.chunk_by(|left, right| left.0.get(..5) == right.0.get(..5)).map(key).collect())
}

fn object(kind: ObjectKind, listed: &Record, shown: &Record) -> Result<Object> {
    let (sql_mode, time_zone, at) = match kind {
        ObjectKind::View => (String::new(), "+00:00".to_owned(), 1),
        ObjectKind::Event => (shown.text(1), shown.text(2), 3),
        _ => (shown.text(1), "+00:00".to_owned(), 2),
    };
    let [charset, collation, database_collation] = [1, 2, 3].map(|offset| shown.text(at + offset));
    let object = Object {
        kind,
        name: name(listed),
        definer: AccountName::of_definer(&listed.text(2)),
        status: listed.text(3),
        definition: shown.bytes(at).to_vec(),
        context: Context { sql_mode, time_zone, charset, collation, database_collation },
    };
    if object.definition.is_empty() {
        let message = format!("the account cannot read the definition of {object}; grant it SELECT ON *.*");
        return Err(Error::new(ErrorKind::Obstacle, message));
    }
    Ok(object)
}

/// Lists the accounts without their definitions and grants.
pub(crate) async fn list_accounts(connection: &mut Connection) -> Result<Vec<Account>> {
    let account = |record: &Record| Account {
        name: AccountName { user: record.text(0), host: record.text(1) },
        plugin: record.text(2),
        locked: record.text(3) == "Y",
        needs_no_secret: record.number(4) == 1,
        has_secondary_password: record.number(5) == 1,
        ..Account::default()
    };
    Ok(connection.rows(Action::new("list the accounts", SLOW), sql::ACCOUNTS).await?.iter().map(account).collect())
}

pub(crate) async fn accounts(connection: &mut Connection) -> Result<Vec<Account>> {
    let (mut accounts, action) = (list_accounts(connection).await?, Action::new("read the accounts", SLOW));
    let has_roles = connection.version.series() > (5, 7);
    let default_roles = if has_roles { connection.rows(action, sql::DEFAULT_ROLES).await? } else { Vec::new() };
    let column_privileges = connection.rows(action, sql::COLUMN_PRIVILEGES).await?;
    let mut copied = Vec::from_iter(accounts.iter_mut().filter(|account| account.name.is_copied()));
    let both = |account: &&mut Account| [sql::show_create_user(&account.name), sql::show_grants(&account.name)];
    let statements = Vec::from_iter(copied.iter().flat_map(both));
    let mut results = connection.batch(action, &statements).await?.into_iter();
    for account in &mut copied {
        let [definition, grants] = [(); 2].map(|()| results.next().unwrap_or_default());
        account.definition = definition.first().map(|record| record.bytes(0).to_vec()).unwrap_or_default();
        // MySQL 5.7 does not escape the grantee's name.
        let unescaped = format!(" TO '{}'@'{}'", account.name.user, account.name.host);
        let escaped = format!(" TO {}", crate::sql::account(&account.name));
        let lines = grants.iter().map(|record| record.text(0)).filter(|line| !lists_columns(line));
        account.grants = lines.map(|line| line.replace(&unescaped, &escaped)).collect();
        let name = |record: &Record, at| AccountName { user: record.text(at), host: record.text(at + 1) };
        let on_columns = column_privileges.iter().filter(|record| name(record, 0) == account.name);
        account.grants.extend(on_columns.flat_map(|record| column_grant(record, &account.name)));
        let own = default_roles.iter().filter(|record| name(record, 0) == account.name);
        account.default_roles = own.map(|record| name(record, 2)).collect();
    }
    Ok(accounts)
}

/// Checks for a line of `SHOW GRANTS` with column names, which MySQL 5.7 does not quote. Such a line can mean anything.
fn lists_columns(line: &str) -> bool {
    line.trim_start_matches(|c: char| c.is_ascii_uppercase() || " ,".contains(c)).starts_with('(')
}

/// Builds the statements for a row of [`sql::COLUMN_PRIVILEGES`].
fn column_grant(record: &Record, grantee: &AccountName) -> Vec<String> {
    let table = TableName { database: record.text(2), name: record.text(3) };
    grant_on_column(grantee, &table, &record.text(4), [&record.text(5), &record.text(6)])
}
