//! The account with which a replica replicates, as the server itself keeps it: a server that has no channel, as a former
//! primary, can be given the same. MySQL shows it in a table; MariaDB keeps it in a file that no statement reads.

use std::sync::Arc;

use super::{canary::ask, dialect::change, error::SessionError, options::Account, rows::Named, session::Session};

/// What is known of the account of one server.
#[derive(Debug, Clone, Default)]
pub struct Found {
    /// The newest one that was read.
    account: Option<Arc<Account>>,
    /// There was none when it was asked for last.
    gone: bool,
}

impl Found {
    /// Takes note of an answer. An account stays known: a replica that is promoted forgets it, and the server that it
    /// replaced needs it then.
    pub fn note(&mut self, read: Option<Account>) {
        self.gone = read.is_none();
        self.account = read.map(Arc::new).or(self.account.take());
    }

    /// Whether it was asked for in vain.
    #[must_use]
    pub fn none(&self) -> bool {
        self.gone && self.account.is_none()
    }
}

/// An account that a server of the cluster replicates with, else one that a server did.
#[must_use]
pub fn best<'a>(all: impl Iterator<Item = &'a Found>) -> Option<Arc<Account>> {
    let known = all.filter_map(|found| Some((found.gone, found.account.as_ref()?)));
    known.min_by_key(|(gone, _)| *gone).map(|(_, account)| Arc::clone(account))
}

/// Reads the account of the server's only channel; `None`: it has no such channel, or does not show the account.
///
/// # Errors
/// [`SessionError`]; after `Silent` the session must be dropped.
pub async fn read(session: &mut Session, budget_ms: u64) -> Result<Option<Account>, SessionError> {
    if ask(session, change::SHOWS_ACCOUNT).await? != Some(1) {
        return Ok(None);
    }
    let rows = match session.query("ask for the account of the channel", change::ACCOUNT, 1, budget_ms).await {
        Err(error) if error.lacks_privilege() => return Ok(None),
        answer => answer?,
    };
    let [row] = rows.first().map(Vec::as_slice).unwrap_or_default() else { return Ok(None) };
    let text = |name| Named(row).text(&[name]);
    let user = text("User_name").filter(|user| !user.is_empty());
    Ok(user.zip(text("User_password")).map(|(user, password)| Account { user, password: password.into() }))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn account(user: &str) -> Account {
        Account { user: user.to_owned(), password: "only-for-replicas".into() }
    }

    #[test]
    fn the_account_of_a_promoted_replica_stays_known() {
        let mut promoted = Found::default();
        assert!(!promoted.none(), "nobody has asked yet");
        promoted.note(None);
        assert!(promoted.none());
        promoted.note(Some(account("before")));
        promoted.note(None);
        assert!(!promoted.none());
        let mut replica = Found::default();
        let user = |all: &[&Found]| best(all.iter().copied()).map(|account| account.user.clone());
        assert_eq!(user(&[&promoted, &replica]).as_deref(), Some("before"));
        replica.note(Some(account("now")));
        assert_eq!(user(&[&promoted, &replica]).as_deref(), Some("now"), "it may have been changed since");
    }

    #[test]
    fn the_password_is_not_printed() {
        let mut found = Found::default();
        found.note(Some(account("repl")));
        let printed = format!("{found:?}");
        assert!(printed.contains("repl") && !printed.contains("only-for-replicas"), "{printed}");
    }
}
