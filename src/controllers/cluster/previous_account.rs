//! The previous MySQL account of a cluster, which sessions try when a server refuses the current one.
//!
//! The admission policy checks an author's right to the Secret that the spec names. An account from a Secret that the spec no
//! longer names is therefore only used while the addresses and purposes stay as they were under that Secret.

use serde_json::json;
use sha2::{Digest, Sha256};

use crate::{controllers::cluster::validation::Account, v1alpha1::MysqlClusterSpec};

/// A MySQL account, with the last spec under which it was the current one.
struct Use {
    account: Account,
    secret: String,
    /// Digest of the fields that decide where the account is used, and for what.
    purpose: [u8; 32],
}

impl Use {
    fn new(account: &Account, spec: &MysqlClusterSpec) -> Self {
        let servers: Vec<_> = spec.servers.iter().map(|server| (&server.host, server.port)).collect();
        let places = json!([servers, spec.pod_selector, spec.port, spec.discovery, spec.tls]);
        let purpose = json!([places, spec.queries, spec.promotion.lag_query]).to_string();
        Self {
            account: account.clone(),
            secret: spec.credentials.secret_name.clone(),
            purpose: Sha256::digest(purpose).into(),
        }
    }
}

#[derive(Default)]
pub(super) struct PreviousAccount {
    current: Option<Use>,
    previous: Option<Use>,
}

impl PreviousAccount {
    /// Records the current MySQL account. Returns the previous one if it may be used with this spec.
    pub(super) fn update(&mut self, account: &Account, spec: &MysqlClusterSpec) -> Option<Account> {
        let now = Use::new(account, spec);
        if let Some(replaced) = self.current.take().filter(|last| last.account != *account) {
            self.previous = Some(replaced);
        }
        self.previous.take_if(|previous| previous.secret != now.secret && previous.purpose != now.purpose);
        self.current = Some(now);
        self.previous.as_ref().map(|previous| previous.account.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Applies each Secret name, user and host in turn. Returns the fallback MySQL user after each of them.
    fn fallbacks(steps: &[(&str, &str, &str)]) -> Vec<Option<String>> {
        let mut previous = PreviousAccount::default();
        let step = |(secret, user, host): &(&str, &str, &str)| {
            let spec = json!({ "credentials": { "secretName": secret }, "servers": [{ "host": host }] });
            let account = Account { user: (*user).to_owned(), password: "password".into() };
            previous.update(&account, &serde_json::from_value(spec).unwrap()).map(|account| account.user)
        };
        steps.iter().map(step).collect()
    }

    #[test]
    fn account_of_the_same_secret_is_tried_on_new_servers() {
        let steps = [("prod", "old", "db-1"), ("prod", "new", "db-1"), ("prod", "new", "db-2")];
        assert_eq!(fallbacks(&steps), [None, Some("old".to_owned()), Some("old".to_owned())]);
    }

    #[test]
    fn account_of_another_secret_is_dropped_when_the_servers_change() {
        let steps = [("prod", "old", "db-1"), ("mine", "new", "db-1"), ("mine", "new", "other")];
        assert_eq!(fallbacks(&steps), [None, Some("old".to_owned()), None]);
        assert_eq!(fallbacks(&[("prod", "old", "db-1"), ("mine", "new", "other")]), [None, None]);
    }
}
