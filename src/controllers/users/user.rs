//! Reconciles a `MysqlUser`: reads the account, persists the Secret, and executes the planned statements.

use std::collections::BTreeSet;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::{Client, ResourceExt};
use secrecy::{ExposeSecret, SecretString};
use serde_json::{Value, json};

use super::{
    account::{self, Account},
    copies, database,
    grants::{self, Grants, Naming},
    inherited,
    plan::{self, Wanted},
    primary::{NOT_READY, Primary},
    problem::Problem,
    reconcile::{Managed, Peer},
    secret::{self, Credentials, Endpoint},
    stored::Stored,
};
use crate::{
    core::report::printable,
    mysql::{
        dialect::{
            account_name,
            users::{self, Statement},
        },
        password_hash,
    },
    v1alpha1::{MysqlUser, mysql_cluster::instances::WhenDeleted, mysql_user::Origin},
};

/// End of the attribute of an account that Baton has locked instead of dropping it. The name of the `MysqlUser` precedes
/// it.
const DELETED: &str = " (Deleted)";

impl Managed for MysqlUser {
    fn cluster_name(&self) -> &str {
        &self.spec.cluster_name
    }

    fn sql_name(&self) -> String {
        format!("{}@{}", user_name(self), host(self))
    }

    fn origin(&self) -> Option<Origin> {
        self.status.as_ref()?.origin
    }

    fn conditions(&self) -> &[Condition] {
        self.status.as_ref().map_or(&[], |status| &status.conditions)
    }

    fn status_names(&self) -> Value {
        json!({ "account": self.sql_name(), "secretName": secret::name(self) })
    }

    fn drops(&self, origin: Origin) -> bool {
        self.spec.when_deleted.map_or(origin == Origin::Created, |policy| policy == WhenDeleted::Delete)
    }

    fn check(&self) -> Result<(), Problem> {
        let name = user_name(self).to_lowercase();
        if name == "root" || name.starts_with("mysql.") || name.starts_with("baton_") {
            return Err(reserved(self));
        }
        grants::wanted(&self.spec.grants, Naming::default()).map(drop)
    }

    fn secret(&self) -> Option<(String, String)> {
        Some((secret::name(self), user_name(self)))
    }

    async fn apply(stored: &mut Stored<Self>, primary: &mut Primary, peers: &[Peer]) -> Result<String, Problem> {
        let user = stored.object.clone();
        check_cluster(&user, primary)?;
        if !primary.version().mysql_since((8, 0, 0)) {
            primary.rows::<0>(users::NO_AUTO_CREATE_USER).await?;
        }
        let (name, host) = (user_name(&user), host(&user));
        let (account, found) = (account_name(&name, &host), account::read(primary, &name, &host).await?);
        let is_managed = |host: &str| peers.iter().any(|it| it.manages && it.sql_name == format!("{name}@{host}"));
        let origin = match user.origin() {
            Some(origin) => origin,
            // An earlier `MysqlUser` with this name created the account. It was deleted together with its cluster,
            // whose volumes were kept, or its account was only locked.
            None if found.as_ref().is_some_and(|it| [creator(&user), deleted(&user)].contains(&it.creator)) => {
                Origin::Created
            }
            None => {
                let namesake = account::hosts(primary, &name).await?.into_iter().find(|host| !is_managed(host));
                let namesake = namesake.map(|host| account_name(&name, &host));
                plan::admit(&account, user.spec.adopt, found.as_ref(), namesake.as_deref())?
            }
        };
        let grants = grants::wanted(&user.spec.grants, account::naming(primary).await?)?;
        let sources = inherited::read(primary, &name, &host, is_managed).await?;
        // A refused inherited privilege blocks only the creation or adoption of an account. For an account that Baton
        // already manages, it is reported after the changes, so that a new password or a `REVOKE` takes effect.
        let inherits = inherited::check_privileges(&account, &sources);
        if found.is_none() || user.origin().is_none() {
            inherits.clone()?;
        }
        if found.is_none() {
            inherited::check_new(&account, &grants, &sources)?;
        }
        let endpoint = Endpoint::of(primary);
        let credentials = secret::ensure(&stored.client, &user, &endpoint).await?;
        let password = &credentials.password;
        let matches = if let Some(found) = &found { has_password(&account, found, password).await? } else { true };
        let keep_s = keep_old_password_s(&user, credentials.generated && primary.cluster.has_standby, matches);
        let keep_old_s = if account::has_dual_passwords(primary.version()) { keep_s } else { 0 };
        let wanted = Wanted { account: &account, spec: &user.spec, password, grants: &grants, keep_old_s };
        let mut statements = match &found {
            Some(found) => wanted.changes(found, matches),
            None => grants::changes(&account, &Grants::new(), &grants),
        };
        let mark = (origin == Origin::Created && account::has_attributes(primary.version())).then(|| creator(&user));
        let unlocks = found.as_ref().is_some_and(|found| found.creator.ends_with(DELETED));
        if unlocks {
            statements.push(users::account::lock(&account, false, Some(&mark.unwrap_or_default())));
        } else if let Some(mark) = mark.filter(|mark| found.as_ref().is_none_or(|found| found.creator != *mark)) {
            statements.insert(0, wanted.mark(&mark));
        }
        stored.manage(origin).await?;
        if found.is_none() {
            create(stored, primary, &wanted).await?;
        }
        let executed = execute(primary, &statements).await.and(inherits);
        let content = secret::content(&user, password.expose_secret(), &endpoint);
        executed.and(Box::pin(copies::update(stored, &content)).await)?;
        let is_locked = found.is_some_and(|found| found.locked) && !unlocks;
        let mut notes = notes(primary, &credentials, keep_old_s < keep_s, is_locked);
        let warnings = [missing_databases(&user, primary).await?, inherited::warning(&account, &grants, &sources)];
        notes.extend(warnings.into_iter().flatten().map(|warning| format!("; warning: {warning}")));
        Ok(format!("account {account} has the password in Secret {}{notes}", secret::name(&user)))
    }

    /// Locks the account instead if it is a definer. Its objects would fail for every other account without it.
    async fn remove(&self, primary: &mut Primary) -> Result<(), Problem> {
        check_cluster(self, primary)?;
        let (name, host, mut objects) = (user_name(self), host(self), Vec::new());
        let account = account_name(&name, &host);
        let Some(found) = account::read(primary, &name, &host).await? else { return Ok(()) };
        for query in users::account::defined_objects(&name, &host) {
            let rows = primary.rows::<3>(&query).await?;
            objects.extend(rows.into_iter().map(|[kind, database, name]| format!("{kind} {database}.{name}")));
        }
        if objects.is_empty() {
            return primary.change(&users::account::remove(&account)).await;
        }
        // A lock that a DBA has set gets no mark, so that a later `MysqlUser` does not lift it.
        if !found.locked {
            let mark = account::has_attributes(primary.version()).then(|| deleted(self));
            primary.change(&users::account::lock(&account, true, mark.as_deref())).await?;
        }
        let message = format!(
            "MysqlUser {} is deleted, but account {account} is only locked, because it is a definer; run DROP USER after \
             you have dropped these objects or given them another definer: {}",
            self.name_any(),
            objects.join(", ")
        );
        primary.warn("AccountLocked", &printable::line(&message));
        Ok(())
    }

    async fn pass_to(&self, heir: &Self, client: &Client) -> Result<(), Problem> {
        secret::pass_on(client, self, heir).await
    }

    async fn retain(&self, client: &Client) -> Result<(), Problem> {
        secret::release(client, self).await
    }
}

/// Returns the time for which the account keeps its previous password, in seconds. `matches` is whether it already has
/// the one in the Secret.
///
/// If `each_side_generates` a password, the one that a side finds after its promotion is that of the other side's
/// clients, so it stays. A mismatch on a side that was already writable is a rotation, which revokes both.
fn keep_old_password_s(user: &MysqlUser, each_side_generates: bool, matches: bool) -> u64 {
    let has_waited = user.conditions().iter().find(|it| it.type_ == "Ready").is_none_or(|it| it.reason == NOT_READY);
    match user.spec.keep_old_password {
        Some(keep) => keep.as_ms().div_ceil(1000),
        None if each_side_generates && (matches || has_waited) => u64::MAX,
        None => 0,
    }
}

/// Returns the remarks for the message of the `Ready` condition.
fn notes(primary: &Primary, credentials: &Credentials, cannot_keep_old: bool, is_locked: bool) -> String {
    let notes = [
        (
            credentials.generated && Endpoint::of(primary).host.is_none(),
            "; the Secret has no host and uri, because the MysqlCluster has neither routing.primaryService nor domain",
        ),
        (
            credentials.generated && primary.cluster.has_standby,
            "; warning: each side of spec.standby generates another password, and after a promotion the other \
             side's works only until a rotation or spec.keepOldPassword ends it; give both sides the same Secret of \
             your own",
        ),
        (
            credentials.trimmed,
            "; warning: Baton ignores the line break after the password, but a pod that reads the Secret gets it; remove it",
        ),
        (cannot_keep_old, "; spec.keepOldPassword has no effect before MySQL 8.0.14"),
        (is_locked, "; the account is locked, which Baton does not change"),
    ];
    notes.into_iter().filter_map(|(applies, note)| applies.then_some(note)).collect()
}

/// Returns the MySQL user name.
pub(super) fn user_name(user: &MysqlUser) -> String {
    user.spec.name.clone().unwrap_or_else(|| user.name_any())
}

/// Returns the account attribute that identifies the creating `MysqlUser` by its name and its deletion policy.
fn creator(user: &MysqlUser) -> String {
    format!("{}{}", user.name_any(), if user.drops(Origin::Created) { "" } else { " (Retain)" })
}

/// Returns the attribute of an account that was locked when `user` was deleted.
fn deleted(user: &MysqlUser) -> String {
    format!("{}{DELETED}", user.name_any())
}

/// Returns the host part in lower case, as MySQL stores it.
fn host(user: &MysqlUser) -> String {
    user.spec.host.to_lowercase()
}

fn reserved(user: &MysqlUser) -> Problem {
    let message = format!("the user name {} is reserved for MySQL or Baton; choose another name", user_name(user));
    Problem::stalled("ReservedName", message)
}

/// Refuses a server whose accounts Baton cannot manage, and the user names in the cluster's credentials.
fn check_cluster(user: &MysqlUser, primary: &Primary) -> Result<(), Problem> {
    if !primary.version().mysql_since((5, 7, 8)) {
        let message = format!(
            "MysqlUser needs MySQL 5.7 or later, but the primary runs {}; create the account with SQL",
            primary.version()
        );
        return Err(Problem::stalled("Unsupported", message));
    }
    let (connect, name) = (&primary.cluster.connect, user_name(user));
    let mut own = [&connect.account].into_iter().chain(&connect.account_before).chain(&connect.replication);
    if own.any(|account| account.user == name) { Err(reserved(user)) } else { Ok(()) }
}

/// Describes the databases in `spec.grants` that do not exist. MySQL accepts such a grant, so a misspelt name would go
/// unnoticed.
async fn missing_databases(user: &MysqlUser, primary: &mut Primary) -> Result<Option<String>, Problem> {
    let named = user.spec.grants.iter().map(|grant| grant.database.as_str()).filter(|name| !name.contains('*'));
    let (named, mut missing) = (named.collect::<BTreeSet<_>>(), Vec::new());
    for name in named {
        if database::read(primary, name).await?.is_none() {
            missing.push(name);
        }
    }
    Ok((!missing.is_empty())
        .then(|| format!("spec.grants names a database that does not exist: {}", missing.join(", "))))
}

/// Checks whether `password` is the account's primary password. Hashes on another thread, so that no probe waits.
async fn has_password(account: &str, found: &Account, password: &SecretString) -> Result<bool, Problem> {
    let (plugin, hash, password) = (found.plugin.clone(), found.hash.clone(), password.clone());
    let compare = move || password_hash::matches(&plugin, hash.expose_secret(), password.expose_secret().as_bytes());
    tokio::task::spawn_blocking(compare).await.ok().flatten().ok_or_else(|| {
        let message = format!(
            "the password of {account} is stored by {} in a format that Baton cannot verify; change the account to \
             caching_sha2_password with its default format, or to mysql_native_password",
            found.plugin
        );
        Problem::stalled("Unsupported", message)
    })
}

/// Creates the account. If the server refuses, clears `status.origin`, so that the `MysqlUser` does not take over an
/// account that a DBA creates later.
async fn create(stored: &mut Stored<MysqlUser>, primary: &mut Primary, wanted: &Wanted<'_>) -> Result<(), Problem> {
    let created = primary.change(&wanted.create()).await;
    if created.as_ref().is_err_and(|problem| problem.stalled) {
        stored.set_origin(None).await?;
    }
    created
}

/// Executes the statements, and returns the first problem. A statement that the server refuses, such as a grant on a
/// missing table, does not block the others.
async fn execute(primary: &mut Primary, statements: &[Statement]) -> Result<(), Problem> {
    let mut result = Ok(());
    for statement in statements {
        match primary.change(statement).await {
            Err(problem) if !problem.stalled => return Err(problem),
            changed => result = result.and(changed),
        }
    }
    result
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn password_of_the_other_side_survives_a_promotion_but_not_a_rotation() {
        let kept = |reason: &str, keep: Option<&str>, each_side_generates, matches| {
            let ready = json!({ "type": "Ready", "status": "False", "reason": reason, "message": "",
                "lastTransitionTime": "2027-01-01T00:00:00Z" });
            let spec = json!({ "clusterName": "shop", "keepOldPassword": keep });
            let user = json!({ "metadata": { "name": "app" }, "spec": spec, "status": { "conditions": [ready] } });
            keep_old_password_s(&serde_json::from_value(user).unwrap(), each_side_generates, matches)
        };
        assert_eq!([kept(NOT_READY, None, true, false), kept("Ready", None, true, true)], [u64::MAX; 2]);
        assert_eq!([kept("Ready", None, true, false), kept(NOT_READY, None, false, false)], [0; 2]);
        assert_eq!(kept(NOT_READY, Some("60s"), true, false), 60);
    }
}
