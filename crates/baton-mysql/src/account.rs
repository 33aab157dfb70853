//! Keeps the replication account that a replica has stored, so that a server without a channel, such as a former
//! primary, can use the same one. MySQL exposes it in `mysql.slave_master_info`. MariaDB stores it in a file that SQL
//! cannot read.

use std::sync::Arc;

use super::options::Account;

/// The known replication account of one server.
#[derive(Debug, Clone, Default)]
pub struct DiscoveredAccount {
    /// The account that was read most recently.
    account: Option<Arc<Account>>,
    /// Whether the latest read found no account.
    missing: bool,
}

impl DiscoveredAccount {
    /// Records the result of reading the replication account. An account is remembered after it disappears from the
    /// server, because a promoted replica drops its account just when the old primary needs it.
    pub fn note(&mut self, read: Option<Account>) {
        self.missing = read.is_none();
        self.account = read.map(Arc::new).or(self.account.take());
    }

    /// Returns whether the server has been checked and no replication account was ever found.
    pub fn none(&self) -> bool {
        self.missing && self.account.is_none()
    }
}

/// Returns an account that a server currently uses for replication, or else one that a server used earlier.
pub fn best<'a>(all: impl Iterator<Item = &'a DiscoveredAccount>) -> Option<Arc<Account>> {
    let known = all.filter_map(|found| Some((found.missing, found.account.as_ref()?)));
    known.min_by_key(|(missing, _)| *missing).map(|(_, account)| Arc::clone(account))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn account(user: &str) -> Account {
        Account { user: user.to_owned(), password: "only-for-replicas".into() }
    }

    #[test]
    fn account_is_remembered_after_replica_is_promoted() {
        let mut promoted = DiscoveredAccount::default();
        assert!(!promoted.none(), "the server has not been checked yet");
        promoted.note(None);
        assert!(promoted.none());
        promoted.note(Some(account("before")));
        promoted.note(None);
        assert!(!promoted.none());
        let mut replica = DiscoveredAccount::default();
        let user = |all: &[&DiscoveredAccount]| best(all.iter().copied()).map(|account| account.user.clone());
        assert_eq!(user(&[&promoted, &replica]).as_deref(), Some("before"));
        replica.note(Some(account("now")));
        assert_eq!(
            user(&[&promoted, &replica]).as_deref(),
            Some("now"),
            "an account in use is preferred to a former one"
        );
    }

    #[test]
    fn the_password_is_not_printed() {
        let mut found = DiscoveredAccount::default();
        found.note(Some(account("repl")));
        let printed = format!("{found:?}");
        assert!(printed.contains("repl") && !printed.contains("only-for-replicas"), "{printed}");
    }
}
