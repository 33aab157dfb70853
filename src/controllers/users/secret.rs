//! Reads the password of a `MysqlUser` from its Secret, and keeps a generated Secret current.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::{ByteString, api::core::v1::Secret};
use kube::{Api, Client, Resource, ResourceExt, api::ObjectMeta};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use secrecy::{ExposeSecret, SecretString};

use super::{
    names::is_system_schema, password, primary::Primary, problem::Problem, reconcile::Managed, user::user_name,
};
use crate::{
    k8s::{POST, deadline::call},
    v1alpha1::{LABEL_CLUSTER, MysqlUser, mysql_cluster::instances::WhenDeleted, mysql_user::ANNOTATION_USER},
};

/// The keys that Baton maintains in a generated Secret. Other keys are left alone.
pub(super) const KEYS: [&str; 8] =
    ["username", "password", "host", "replica-host", "port", "database", "uri", "ca.crt"];
/// Longest password that `caching_sha2_password` accepts, in bytes.
const PASSWORD_LEN_MAX: usize = 256;
/// The characters that are percent-encoded in a URI.
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// The keys and values of a Secret.
pub(super) type Content = BTreeMap<String, ByteString>;

/// The addresses and the CA with which clients connect to a cluster.
#[derive(Debug)]
pub(super) struct Endpoint {
    pub(super) host: Option<String>,
    replica_host: Option<String>,
    port: u16,
    ca: Option<Vec<u8>>,
}

impl Endpoint {
    pub(super) fn of(primary: &Primary) -> Self {
        let cluster = &primary.cluster;
        let dns_name = |service: &str| format!("{service}.{}.svc", cluster.key.namespace);
        Self {
            host: cluster.routing.as_ref().map(|it| dns_name(&it.service)).or_else(|| cluster.domain.clone()),
            replica_host: cluster.routes.readers.as_ref().map(|it| dns_name(&it.service)),
            port: cluster.routing.as_ref().map_or(primary.addr.port(), |it| it.port),
            ca: cluster.connect.ca.as_ref().map(|ca| ca.0.clone()),
        }
    }
}

/// A password that is persisted in a Secret.
pub(super) struct Credentials {
    pub(super) password: SecretString,
    /// Whether Baton generated the Secret.
    pub(super) generated: bool,
    /// Whether the Secret has a line break after the password.
    pub(super) trimmed: bool,
}

/// Returns the name of the user's Secret.
pub(super) fn name(user: &MysqlUser) -> String {
    user.spec.secret_name.clone().unwrap_or_else(|| user.name_any())
}

/// Returns the password. Creates or updates a generated Secret first.
pub(super) async fn ensure(client: &Client, user: &MysqlUser, endpoint: &Endpoint) -> Result<Credentials, Problem> {
    let (api, name) = (api(client, user), name(user));
    let found = call("read the Secret", api.get_opt(&name)).await?;
    if let Some(owner) = found.as_ref().and_then(|secret| other_account(secret, user)) {
        return Err(conflict(&name, &owner));
    }
    let stored = found.as_ref().map(|secret| stored_password(&name, secret)).transpose()?.flatten();
    if found.as_ref().is_some_and(|secret| !is_generated(secret, user)) {
        let message = format!("Secret {name} has no password; set its key password, or choose another spec.secretName");
        let password = stored.ok_or_else(|| Problem::stalled("SecretIncomplete", message))?;
        let raw = found.as_ref().and_then(|secret| secret.data.as_ref()?.get("password"));
        let trimmed = raw.is_some_and(|raw| raw.0.len() > password.expose_secret().len());
        return Ok(Credentials { password, generated: false, trimmed });
    }
    let password = stored.map_or_else(password::generate, Ok)?;
    let metadata = ObjectMeta { name: Some(name.clone()), ..ObjectMeta::default() };
    let mut secret = found.clone().unwrap_or_else(|| Secret { metadata, ..Secret::default() });
    secret.annotations_mut().insert(ANNOTATION_USER.to_owned(), user.name_any());
    secret.labels_mut().insert(LABEL_CLUSTER.to_owned(), user.spec.cluster_name.clone());
    set_owner(&mut secret, user, is_owned(user));
    let data = secret.data.get_or_insert_default();
    data.retain(|key, _| !KEYS.contains(&key.as_str()));
    data.extend(content(user, password.expose_secret(), endpoint));
    match found {
        None => drop(call("create the Secret", api.create(&POST, &secret)).await?),
        Some(found) if found != secret => drop(call("update the Secret", api.replace(&name, &POST, &secret)).await?),
        Some(_) => {}
    }
    Ok(Credentials { password, generated: true, trimmed: false })
}

/// Returns the problem that the Secret `name` belongs to `owner`.
pub(super) fn conflict(name: &str, owner: &str) -> Problem {
    let message = format!("Secret {name} belongs to {owner}; set spec.secretName to another name");
    Problem::stalled("SecretConflict", message)
}

/// Describes the owner of a Secret that is not meant for the account of `user`. Accounts with the same user name may
/// share a Secret, unless Baton has generated it for another cluster.
fn other_account(secret: &Secret, user: &MysqlUser) -> Option<String> {
    if is_generated(secret, user) {
        return None;
    }
    let generated_for = secret.annotations().get(ANNOTATION_USER);
    let cluster = secret.labels().get(LABEL_CLUSTER);
    let is_managed = secret.labels().get("app.kubernetes.io/managed-by").is_some_and(|by| by == "baton");
    let username = secret.data.as_ref().and_then(|data| data.get("username"));
    let username = username.map(|bytes| String::from_utf8_lossy(&bytes.0).trim().to_owned());
    match (generated_for, cluster) {
        (None, Some(cluster)) if is_managed => Some(format!("MysqlCluster {cluster}")),
        (Some(other), Some(cluster)) if *cluster != user.spec.cluster_name => {
            Some(format!("MysqlUser {other} of MysqlCluster {cluster}"))
        }
        // The message does not quote the user name, because a reader of the status may not be allowed to read the
        // Secret.
        _ if username.is_some_and(|name| !name.is_empty() && name != user_name(user)) => {
            Some("another account, according to its key username".to_owned())
        }
        _ => None,
    }
}

/// Gives the generated password of `user` to `heir`, which takes over the account, so that its clients keep working. A
/// Secret that a user has created is left alone, and is not copied: the author of `heir` may not be allowed to read it.
pub(super) async fn pass_on(client: &Client, user: &MysqlUser, heir: &MysqlUser) -> Result<(), Problem> {
    let (api, own, heirs) = (api(client, user), name(user), name(heir));
    let found = call("read the Secret", api.get_opt(&own)).await?;
    let Some(mut secret) = found.filter(|secret| is_generated(secret, user)) else { return Ok(()) };
    if own != heirs {
        // The password lives on in the new Secret, so the old one is deleted with its account's former object.
        if user.origin().is_some_and(|origin| user.drops(origin)) {
            set_owner(&mut secret, user, true);
            call("update the Secret", api.replace(&own, &POST, &secret)).await?;
        }
        let metadata = ObjectMeta { name: Some(heirs.clone()), ..ObjectMeta::default() };
        let data = secret.data.into_iter().flatten().filter(|(key, _)| KEYS.contains(&key.as_str()));
        secret = Secret { metadata, data: Some(data.collect()), ..Secret::default() };
    }
    secret.annotations_mut().insert(ANNOTATION_USER.to_owned(), heir.name_any());
    secret.labels_mut().insert(LABEL_CLUSTER.to_owned(), heir.spec.cluster_name.clone());
    set_owner(&mut secret, heir, is_owned(heir));
    let written = if own == heirs {
        call("update the Secret", api.replace(&heirs, &POST, &secret)).await
    } else {
        call("create the Secret", api.create(&POST, &secret)).await
    };
    match written {
        Err(error) if !error.is_already_exists() => Err(error.into()),
        _ => Ok(()),
    }
}

/// Removes the owner reference from a generated Secret, so that it outlives `user`.
pub(super) async fn release(client: &Client, user: &MysqlUser) -> Result<(), Problem> {
    let (api, name) = (api(client, user), name(user));
    let found = call("read the Secret", api.get_opt(&name)).await?;
    if let Some(mut secret) = found.filter(|secret| is_generated(secret, user) && !secret.owner_references().is_empty())
    {
        set_owner(&mut secret, user, false);
        call("update the Secret", api.replace(&name, &POST, &secret)).await?;
    }
    Ok(())
}

fn api(client: &Client, user: &MysqlUser) -> Api<Secret> {
    Api::namespaced(client.clone(), &user.namespace().unwrap_or_default())
}

fn is_generated(secret: &Secret, user: &MysqlUser) -> bool {
    secret.annotations().get(ANNOTATION_USER) == user.metadata.name.as_ref()
}

/// Checks whether a generated Secret is deleted with `user`. By default it stays, so that the application's password
/// still works after a deletion is reverted.
fn is_owned(user: &MysqlUser) -> bool {
    user.spec.when_deleted == Some(WhenDeleted::Delete)
}

fn set_owner(secret: &mut Secret, user: &MysqlUser, owned: bool) {
    let mut owners = secret.metadata.owner_references.take().unwrap_or_default();
    owners.retain(|owner| owner.kind != MysqlUser::kind(&()));
    owners.extend(user.owner_ref(&()).filter(|_| owned));
    secret.metadata.owner_references = Some(owners).filter(|owners| !owners.is_empty());
}

/// Returns the key `password` without trailing line breaks, or `None` if it is absent or empty.
fn stored_password(name: &str, secret: &Secret) -> Result<Option<SecretString>, Problem> {
    let Some(bytes) = secret.data.as_ref().and_then(|data| data.get("password")) else { return Ok(None) };
    match str::from_utf8(&bytes.0).map(|text| text.trim_end_matches(['\r', '\n'])) {
        Ok("") => Ok(None),
        Ok(text) if text.len() <= PASSWORD_LEN_MAX && !text.contains('\0') => Ok(Some(text.into())),
        _ => {
            let message = format!(
                "key password of Secret {name} must be UTF-8 text of at most {PASSWORD_LEN_MAX} bytes, without NUL"
            );
            Err(Problem::stalled("SecretIncomplete", message))
        }
    }
}

/// Returns the values of those [`KEYS`] that apply.
pub(super) fn content(user: &MysqlUser, password: &str, endpoint: &Endpoint) -> Content {
    let named = user.spec.grants.iter().map(|grant| grant.database.as_str());
    let databases: BTreeSet<_> = named.filter(|name| !name.contains('*') && !is_system_schema(name)).collect();
    let database = databases.first().copied().filter(|_| databases.len() == 1);
    let (username, port) = (user_name(user), endpoint.port.to_string());
    let uri = endpoint.host.as_ref().map(|host| {
        let [user, password, database] =
            [username.as_str(), password, database.unwrap_or_default()].map(|part| utf8_percent_encode(part, RESERVED));
        format!("mysql://{user}:{password}@{host}:{port}/{database}")
    });
    let texts = [
        ("username", Some(username.as_str())),
        ("password", Some(password)),
        ("host", endpoint.host.as_deref()),
        ("replica-host", endpoint.replica_host.as_deref()),
        ("port", Some(port.as_str())),
        ("database", database),
        ("uri", uri.as_deref()),
    ];
    let values = texts.into_iter().map(|(key, text)| (key, text.map(str::as_bytes)));
    let values = values.chain([("ca.crt", endpoint.ca.as_deref())]);
    values.filter_map(|(key, value)| Some((key.to_owned(), ByteString(value?.to_vec())))).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn secret_of_another_account_is_recognized() {
        let user = json!({ "metadata": { "name": "app" }, "spec": { "clusterName": "shop" } });
        let user: MysqlUser = serde_json::from_value(user).unwrap();
        let is_foreign = |metadata: Value, username: &str| {
            let data = [("username".to_owned(), ByteString(username.into()))].into();
            let metadata = serde_json::from_value(metadata).unwrap();
            other_account(&Secret { metadata, data: Some(data), ..Secret::default() }, &user).is_some()
        };
        let generated =
            |user, cluster| json!({ "annotations": { ANNOTATION_USER: user }, "labels": { LABEL_CLUSTER: cluster } });
        let of_instances = json!({ "labels": { LABEL_CLUSTER: "shop", "app.kubernetes.io/managed-by": "baton" } });
        assert!(is_foreign(of_instances, "app") && is_foreign(json!({}), "baton"));
        assert!(is_foreign(generated("etl", "shop"), "etl") && is_foreign(generated("other", "store"), "app"));
        assert!(!is_foreign(json!({}), "app\n") && !is_foreign(json!({}), ""));
        assert!(!is_foreign(generated("app", "shop"), "edited") && !is_foreign(generated("app-local", "shop"), "app"));
    }
}
