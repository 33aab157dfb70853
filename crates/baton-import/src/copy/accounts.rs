//! Creates the accounts and their grants on the target.

use std::collections::BTreeSet;

use baton_script::find_unquoted;

use super::definitions::Rejected;
use crate::{
    accounts::{Account, AccountName, filter_grant},
    catalog::read,
    connection::{Action, Connection, SLOW},
    error::{Error, ErrorKind, Result},
    sql::target as sql,
    text::{list, split_unquoted},
};

/// The errors of a grant on a table, a column or a routine that does not exist.
const NO_OBJECT: &[u16] = &[1049, 1054, 1146, 1305];

fn copied(accounts: &[Account]) -> Vec<&Account> {
    accounts.iter().filter(|account| account.name.is_copied()).collect()
}

/// Creates the accounts without privileges, and returns notes for the user.
pub(super) async fn create(
    local: &mut Connection,
    accounts: &[Account],
    rejected: &mut Rejected,
) -> Result<Vec<String>> {
    let existing = BTreeSet::from_iter(read::list_accounts(local).await?.into_iter().map(|account| account.name));
    let mut notes = Vec::new();
    let omitted = Vec::from_iter(
        accounts.iter().map(|it| &it.name).filter(|it| !it.is_copied() && !it.user.starts_with("mysql.")),
    );
    if !omitted.is_empty() {
        notes.push(format!(
            "these accounts belong to the provider, MySQL or Baton, and were left out: {}",
            list(omitted)
        ));
    }
    for account in copied(accounts) {
        let name = &account.name;
        if existing.contains(name) {
            let message = format!("the target must be empty, but has the account {name}");
            return Err(Error::new(ErrorKind::Precondition, message));
        }
        let statement = if account.can_log_in_to(local.version) {
            account.create_statement()
        } else {
            notes.push(format!(
                "{name} is locked and has a random password, because the target lacks {}",
                account.plugin
            ));
            sql::create_locked_user(name).into_bytes()
        };
        let what = format!("create the account {name}");
        let fix = format!("check that the target has the plugin {} and the settings from the check", account.plugin);
        let created = execute_one(local, Action::confidential(&what, SLOW), &statement).await;
        if rejected.note(created.map_err(|error| error.with_fix(&fix)))? && account.is_open_to_all() {
            local.execute(Action::new(&what, SLOW), sql::lock_user(name)).await?;
        }
    }
    Ok(notes)
}

/// Executes a text from the source, unless it has several statements. MySQL does not escape all values that it prints.
async fn execute_one(local: &mut Connection, action: Action<'_>, text: &[u8]) -> Result<()> {
    if find_unquoted(text, ";").is_some() {
        let message = format!("failed to {action}: the source prints a value with a quote wrongly; change that value");
        return Err(Error::new(ErrorKind::Statement, message));
    }
    local.execute(action, text).await.map(drop)
}

/// The grants that remain to be executed. A view needs the grants of its definer, and a grant can need a view.
pub(super) struct Grants<'a> {
    accounts: Vec<&'a Account>,
    pending: Vec<(&'a AccountName, String)>,
    notes: Vec<String>,
}

impl<'a> Grants<'a> {
    pub(super) async fn plan(local: &mut Connection, accounts: &'a [Account]) -> Result<Self> {
        let known = local.rows(Action::new("list the privileges", SLOW), sql::PRIVILEGES).await?;
        let known = BTreeSet::from_iter(known.iter().map(|record| record.text(0).to_uppercase()));
        let (accounts, mut pending, mut notes) = (copied(accounts), Vec::new(), Vec::new());
        for Account { name, grants, .. } in accounts.iter().copied() {
            let mut dropped = Vec::new();
            for grant in grants.iter().map(|line| filter_grant(line, &known)) {
                dropped.extend(grant.dropped);
                pending.extend(grant.statement.map(|statement| (name, statement)));
            }
            if !dropped.is_empty() {
                notes.push(format!(
                    "{name} does not get {}, which Baton reserves or the target lacks",
                    dropped.join(", ")
                ));
            }
        }
        Ok(Self { accounts, pending, notes })
    }

    /// Executes the grants whose objects exist, and returns whether there were any.
    pub(super) async fn execute(&mut self, local: &mut Connection, rejected: &mut Rejected) -> Result<bool> {
        let count = self.pending.len();
        for (name, statement) in std::mem::take(&mut self.pending) {
            let what = format!("grant the privileges of {name}");
            match execute_one(local, Action::new(&what, SLOW), statement.as_bytes()).await {
                Err(error) if error.is(NO_OBJECT) => self.pending.push((name, statement)),
                result => drop(rejected.note(result)?),
            }
        }
        Ok(self.pending.len() < count)
    }

    /// Sets the default roles, and returns notes for the user.
    pub(super) async fn finish(mut self, local: &mut Connection) -> Result<Vec<String>> {
        for account in self.accounts {
            let roles = Vec::from_iter(account.default_roles.iter().filter(|role| role.is_copied()));
            if !roles.is_empty() {
                let what = format!("set the default roles of {}", account.name);
                local.execute(Action::new(&what, SLOW), sql::set_default_roles(&account.name, &roles)).await?;
            }
        }
        for (name, statement) in self.pending {
            let granted = split_unquoted(&statement, " TO ").map_or(statement.as_str(), |(granted, _)| granted);
            self.notes.push(format!("{name} does not get {granted}, because the target lacks the object"));
        }
        Ok(self.notes)
    }
}
