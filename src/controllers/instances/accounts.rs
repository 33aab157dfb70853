//! Generates and rotates the MySQL accounts of a cluster. The operator makes the primary match the Secrets.
//!
//! A rotation replaces Baton's account and the replication account with new ones, so that every step can be repeated
//! and a probe shows which account a replica uses:
//!
//! 1. The new accounts are added to the Secret under keys that start with `next-`, and are created on the primary.
//! 2. When every running server has them, they become the current ones. The engine then reconnects the replicas.
//! 3. When nothing uses the old accounts any more, they are dropped.

use std::collections::BTreeSet;

use jiff::Timestamp;
use k8s_openapi::api::core::v1::Secret;
use kube::Api;
use serde_json::json;

use super::{
    failure::Failure,
    secrets::{self, Content, random_hex},
    spec::Cluster,
};
use crate::{
    controllers::model::digest,
    core::instances::{
        cause::Problem,
        protocol::{Account, AccountRole, Accounts, Password, Report},
    },
    v1alpha1::mysql_cluster::instances::names,
};

/// Key prefix, user name prefix and role of the accounts in the operator's Secret.
const INTERNAL: [(&str, &str, AccountRole); 2] =
    [("", "baton_operator", AccountRole::Operator), ("replication-", "baton_replica", AccountRole::Replication)];
const NEXT: &str = "next-";
/// Prefix of the keys with the user names before the last rotation.
const FORMER: &str = "former-";
/// Time within which every operator replica has read a changed Secret, in seconds.
const REREAD_S: i64 = 25;

/// The contents of the two Secrets with generated accounts.
#[derive(Clone, Default)]
pub(super) struct Generated {
    operator: Content,
    admin: Content,
    /// Whether the cluster has `spec.standby`. Its servers then also have the other side's generated accounts.
    is_paired: bool,
    /// The account of the other side.
    pub(super) for_standby: Option<Account>,
    /// Whether `for_standby` reflects the spec and its Secret, also if it is `None`.
    pub(super) knows_standby_account: bool,
}

impl Generated {
    /// Creates the Secrets if they are missing, and starts a rotation if one is requested. `ca` is copied to the
    /// administrator's Secret, so that clients can verify the servers.
    pub(super) async fn ensure(api: &Api<Secret>, cluster: &Cluster, ca: Option<&str>) -> Result<Self, Failure> {
        let request = cluster.annotation(names::ANNOTATION_ROTATE_PASSWORDS).map(|text| digest(&json!(text)));
        let name = &cluster.key.name;
        let operator = |content: &mut Content| update_operator(content, request.as_deref());
        let admin = |content: &mut Content| update_admin(content, cluster, request.as_deref(), ca);
        Ok(Self {
            operator: secrets::update(api, cluster, &names::operator_secret(name), operator).await?,
            admin: secrets::update(api, cluster, &names::admin_secret(name), admin).await?,
            is_paired: cluster.source.is_some(),
            for_standby: None,
            knows_standby_account: false,
        })
    }

    /// Returns the accounts that must exist.
    pub(super) fn wanted(&self) -> Vec<Account> {
        let internal = |prefix: &'static str| {
            INTERNAL.map(|(key, _, role)| account(&self.operator, &format!("{prefix}{key}"), role))
        };
        let admin = account(&self.admin, "", AccountRole::Administrator);
        internal("").into_iter().chain(internal(NEXT)).chain([admin, self.for_standby.clone()]).flatten().collect()
    }

    /// Returns the accounts that are in use, without those that a rotation is preparing.
    pub(super) fn current(&self) -> Vec<Account> {
        let internal = INTERNAL.map(|(key, _, role)| account(&self.operator, key, role));
        internal.into_iter().chain([account(&self.admin, "", AccountRole::Administrator)]).flatten().collect()
    }

    /// Returns the changes that the primary needs. `in_use` has the user names of all replication channels.
    pub(super) fn changes(&self, primary: &Report, in_use: &BTreeSet<String>, now: Timestamp) -> Accounts {
        let wanted = self.wanted();
        let unused = |user: &&String| !in_use.contains(*user) && wanted.iter().all(|account| account.user != **user);
        let reread = self.operator.is_older_than(REREAD_S, now);
        let drop = self.own(primary).filter(unused).filter(|_| reread).cloned().collect();
        Accounts { ensure: wanted.into_iter().filter(|account| !has(primary, account)).collect(), drop }
    }

    /// Checks whether a server has exactly the current accounts.
    pub(super) fn is_settled(&self, report: &Report) -> bool {
        let wanted = self.wanted();
        !self.is_rotating()
            && self.own(report).count() == wanted.len()
            && wanted.iter().all(|account| has(report, account))
    }

    /// Returns the names of a server's generated accounts, without those that may be the other side's. Both sides
    /// name the same standby account, so any other one is outdated.
    fn own<'a>(&'a self, report: &'a Report) -> impl Iterator<Item = &'a String> {
        let wanted = self.wanted();
        let former = INTERNAL.map(|(key, ..)| self.operator.data.get(&format!("{FORMER}{key}username")));
        let is_own = move |user: &&String| former.contains(&Some(user)) || wanted.iter().any(|it| it.user == **user);
        let is_internal = |user: &str| INTERNAL.iter().any(|(_, prefix, _)| user.starts_with(prefix));
        let is_shared = move |user: &str| self.knows_standby_account && !is_internal(user);
        report.accounts.keys().filter(move |user| !self.is_paired || is_own(user) || is_shared(user))
    }

    fn is_rotating(&self) -> bool {
        self.operator.data.keys().any(|key| key.starts_with(NEXT))
    }

    /// Makes the `next-` accounts in the Secret the current ones, once all `servers` have them.
    pub(super) async fn switch(
        &mut self,
        api: &Api<Secret>,
        cluster: &Cluster,
        servers: &[&Report],
    ) -> Result<(), Failure> {
        let wanted = self.wanted();
        if !self.is_rotating() || !servers.iter().all(|report| wanted.iter().all(|account| has(report, account))) {
            return Ok(());
        }
        let switch = |content: &mut Content| {
            // Another leader may have changed the Secret since it was read.
            if *content == self.operator {
                for (key, ..) in INTERNAL.into_iter().filter(|_| self.is_paired) {
                    content.set(&format!("{FORMER}{key}username"), content.get(&format!("{key}username")).to_owned());
                }
                let next: Vec<_> = content.data.extract_if(.., |key, _| key.starts_with(NEXT)).collect();
                content.data.extend(next.into_iter().map(|(key, value)| (key.replacen(NEXT, "", 1), value)));
                content.changed_at = Some(Timestamp::now());
            }
            Ok(())
        };
        self.operator = secrets::update(api, cluster, &names::operator_secret(&cluster.key.name), switch).await?;
        Ok(())
    }
}

fn has(report: &Report, account: &Account) -> bool {
    report.accounts.get(&account.user) == Some(&account.fingerprint)
}

fn account(content: &Content, prefix: &str, role: AccountRole) -> Option<Account> {
    let (user, password) =
        (content.data.get(&format!("{prefix}username"))?, content.data.get(&format!("{prefix}password"))?);
    let fingerprint = digest(&json!([user, password]));
    Some(Account { user: user.clone(), password: Password(password.clone()), role, fingerprint })
}

/// Returns a password that satisfies `validate_password`. It has 32 characters, the limit of `SOURCE_PASSWORD`.
fn new_password() -> Result<String, Problem> {
    Ok(format!("Pw1-{}", random_hex(14)?))
}

fn update_operator(content: &mut Content, request: Option<&str>) -> Result<(), Problem> {
    let rotating = content.data.keys().any(|key| key.starts_with(NEXT));
    let prefix = match request {
        _ if content.data.is_empty() => "",
        Some(request) if request != content.made_for && !rotating => NEXT,
        _ => return Ok(()),
    };
    for (key, user, _) in INTERNAL {
        content.set(&format!("{prefix}{key}username"), format!("{user}_{}", random_hex(3)?));
        content.set(&format!("{prefix}{key}password"), new_password()?);
    }
    content.made_for = request.unwrap_or_default().to_owned();
    content.changed_at = Some(Timestamp::now());
    Ok(())
}

fn update_admin(
    content: &mut Content,
    cluster: &Cluster,
    request: Option<&str>,
    ca: Option<&str>,
) -> Result<(), Problem> {
    if content.get("password").is_empty() || request.is_some_and(|request| request != content.made_for) {
        content.set("password", new_password()?);
        content.made_for = request.unwrap_or_default().to_owned();
    }
    content.set("username", names::ADMINISTRATOR);
    content.set("port", cluster.port().to_string());
    let service = cluster.object.spec.routing.as_ref().and_then(|routing| routing.primary_service.as_ref());
    content.data.extend(service.map(|service| ("host".to_owned(), format!("{service}.{}.svc", cluster.key.namespace))));
    content.data.extend(ca.map(|ca| ("ca.crt".to_owned(), ca.to_owned())));
    Ok(())
}

#[cfg(test)]
mod tests {
    use jiff::SignedDuration;

    use super::*;

    fn report(accounts: &[Account]) -> Report {
        Report {
            accounts: accounts.iter().map(|it| (it.user.clone(), it.fingerprint.clone())).collect(),
            ..Report::default()
        }
    }

    #[test]
    fn each_request_starts_one_rotation() {
        let mut generated = Generated::default();
        update_operator(&mut generated.operator, Some("a")).unwrap();
        let first = generated.wanted();
        for request in [Some("a"), None] {
            update_operator(&mut generated.operator, request).unwrap();
            assert_eq!(generated.wanted(), first);
        }
        update_operator(&mut generated.operator, Some("b")).unwrap();
        let rotating = generated.wanted();
        update_operator(&mut generated.operator, Some("c")).unwrap();
        assert_eq!((generated.wanted(), rotating.len(), &rotating[..2]), (rotating.clone(), 4, &first[..]));
    }

    #[test]
    fn old_accounts_are_dropped_only_when_nothing_uses_them() {
        let [mut old, mut new] = [Generated::default(), Generated::default()];
        update_operator(&mut old.operator, None).unwrap();
        update_operator(&mut new.operator, None).unwrap();
        let (old, now) = (old.wanted(), Timestamp::now());
        let (primary, in_use) = (report(&[old.clone(), new.wanted()].concat()), BTreeSet::from([old[1].user.clone()]));
        assert_eq!(new.changes(&primary, &in_use, now), Accounts::default());
        assert_eq!(new.changes(&primary, &in_use, now + SignedDuration::from_secs(30)).drop, [old[0].user.clone()]);
        assert!(!new.is_settled(&primary) && new.is_settled(&report(&new.wanted())));
    }

    #[test]
    fn former_standby_account_is_dropped_and_the_accounts_of_the_other_side_are_kept() {
        let link = |name: &str| {
            let mut content = Content::default();
            content.set("username", name);
            content.set("password", "secret");
            account(&content, "", AccountRole::Standby).unwrap()
        };
        let [mut own, mut other] = [(); 2].map(|()| Generated { is_paired: true, ..Generated::default() });
        update_operator(&mut own.operator, None).unwrap();
        update_operator(&mut other.operator, None).unwrap();
        let primary = report(&[own.wanted(), other.wanted(), vec![link("old")]].concat());
        let later = Timestamp::now() + SignedDuration::from_secs(30);
        let mut dropped = |account: Option<Account>, is_known: bool| {
            (own.for_standby, own.knows_standby_account) = (account, is_known);
            own.changes(&primary, &BTreeSet::new(), later).drop
        };
        assert_eq!([dropped(Some(link("new")), true), dropped(None, true)], [["old"], ["old"]]);
        assert!(dropped(Some(link("old")), true).is_empty() && dropped(None, false).is_empty());
    }
}
