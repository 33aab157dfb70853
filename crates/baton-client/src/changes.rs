//! Patches for a user's changes to a `MysqlCluster` or `MysqlFailover`: pause, maintenance, and acknowledging a
//! recovery. The kubectl plugin and the web page share them.

use std::net::Ipv6Addr;

use baton_api::v1alpha1::{
    ANNOTATION_ACKNOWLEDGED_BY, ANNOTATION_ACKNOWLEDGED_COMMENT, ANNOTATION_PAUSE, MysqlCluster, MysqlFailover,
    mysql_cluster::Maintenance,
};
use baton_core::model::id::ServerAddr;
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::{
    Api, Client,
    api::{Patch, PatchParams},
};
use serde_json::{Value, json};

use super::deadline::{Attempt, CAS_ATTEMPTS_MAX, CallError, call, retry_on_conflict};

/// Field manager for changes made on behalf of users of the web page.
const MANAGER: &str = "baton-web-page";

/// Builds a merge patch that sets `field` of the spec. The patch carries the `resourceVersion` of `before`, so it fails
/// if the object has changed. `pause` is the new value of the pause annotation, if any.
pub fn spec(before: &MysqlCluster, field: &str, value: &Value, pause: Option<&str>) -> Value {
    let mut metadata = json!({ "resourceVersion": before.metadata.resource_version });
    if let (Some(pause), Some(metadata)) = (pause, metadata.as_object_mut()) {
        metadata.insert("annotations".to_owned(), json!({ ANNOTATION_PAUSE: pause }));
    }
    json!({ "metadata": metadata, "spec": { field: value } })
}

/// Formats the value of the pause annotation: the user who paused or resumed the cluster, the time and the reason.
pub fn pause(paused: bool, user: &str, now: Timestamp, reason: Option<&str>) -> String {
    let reason = reason.map(|reason| format!(": {reason}")).unwrap_or_default();
    let verb = if paused { "paused" } else { "resumed" };
    format!("{verb} by {user} at {now:.0}{reason}")
}

/// Builds the merge patch that acknowledges a recovery by annotating its `MysqlFailover`.
pub fn acknowledgement(user: &str, comment: Option<&str>) -> Value {
    let annotations = json!({ ANNOTATION_ACKNOWLEDGED_BY: user, ANNOTATION_ACKNOWLEDGED_COMMENT: comment });
    json!({ "metadata": { "annotations": annotations } })
}

/// Builds a `spec.maintenance` entry for one server.
pub fn maintenance_entry(server: &str, until: Timestamp, reason: String, owner: String) -> Maintenance {
    Maintenance { servers: vec![server.to_owned()], until: Time(until), reason, owner: Some(owner) }
}

/// Splits a server address entered by a user into host and port. An address without a port means all servers on that
/// host.
fn split_address(server: &str) -> (String, Option<u16>) {
    match server.parse::<ServerAddr>() {
        Ok(addr) if server.parse::<Ipv6Addr>().is_err() => (addr.host().to_owned(), Some(addr.port())),
        _ => (server.trim_matches(['[', ']']).to_ascii_lowercase(), None),
    }
}

/// Returns the new `spec.maintenance`, in which `entry` replaces the existing entries for `server` and expired entries
/// are dropped. An `entry` of `None` ends the maintenance.
///
/// Starting maintenance for one `host:port` keeps an entry for the whole host, which may cover other servers. Ending it
/// also removes that entry.
pub fn maintenance(
    before: &[Maintenance],
    server: &str,
    entry: Option<Maintenance>,
    now: Timestamp,
) -> Vec<Maintenance> {
    let (wanted, ends) = (split_address(server), entry.is_none());
    let matches_server = |one: &str| {
        let one = split_address(one);
        one.0 == wanted.0 && (one.1 == wanted.1 || wanted.1.is_none() || ends && one.1.is_none())
    };
    let kept = before.iter().filter(|old| old.until.0 > now).cloned().map(|mut old| {
        old.servers.retain(|one| !matches_server(one));
        old
    });
    kept.filter(|old| !old.servers.is_empty()).chain(entry).collect()
}

/// Sets `field` of a cluster's spec to the result of calling `value` on the current object. Retries on a conflict.
pub async fn change(
    client: &Client,
    (namespace, name): (&str, &str),
    field: &str,
    pause: Option<&str>,
    value: impl Fn(&MysqlCluster) -> Value,
) -> Result<(), CallError> {
    let api: Api<MysqlCluster> = Api::namespaced(client.clone(), namespace);
    let params = PatchParams { field_manager: Some(MANAGER.to_owned()), ..PatchParams::default() };
    retry_on_conflict(CAS_ATTEMPTS_MAX, |_| async {
        let before = call("read the MysqlCluster", api.get(name)).await?;
        let patch = Patch::Merge(spec(&before, field, &value(&before), pause));
        match call("update the MysqlCluster", api.patch(name, &params, &patch)).await {
            Err(error) if error.is_conflict() => Ok(Attempt::Conflict(error)),
            written => written.map(|_| Attempt::Done(())),
        }
    })
    .await?
}

/// Acknowledges a recovery on behalf of `user` by annotating its `MysqlFailover`.
pub async fn acknowledge(
    client: &Client,
    (namespace, record): (&str, &str),
    user: &str,
    comment: Option<&str>,
) -> Result<(), CallError> {
    let api: Api<MysqlFailover> = Api::namespaced(client.clone(), namespace);
    let params = PatchParams { field_manager: Some(MANAGER.to_owned()), ..PatchParams::default() };
    let patch = Patch::Merge(acknowledgement(user, comment));
    call("annotate the MysqlFailover", api.patch(record, &params, &patch)).await.map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::ApiServer;

    fn at(second: i64) -> Timestamp {
        Timestamp::from_second(second).unwrap()
    }

    fn entry(servers: &[&str], until: i64) -> Maintenance {
        let servers = servers.iter().map(|server| (*server).to_owned()).collect();
        Maintenance { servers, until: Time(at(until)), reason: "disk".to_owned(), owner: None }
    }

    #[test]
    fn maintenance_entry_replaces_only_the_entries_of_its_server() {
        let before = [entry(&["db-1:3306", "db-2:3306"], 200), entry(&["db-1:3306"], 300), entry(&["db-3:3306"], 90)];
        let wanted = entry(&["db-1:3306"], 400);
        let after = maintenance(&before, "db-1:3306", Some(wanted.clone()), at(100));
        assert_eq!(after, [entry(&["db-2:3306"], 200), wanted], "the entry of db-3 has expired");
        assert_eq!(maintenance(&before, "db-1:3306", None, at(100)), [entry(&["db-2:3306"], 200)]);
    }

    #[test]
    fn maintenance_ends_for_any_spelling_of_the_server_address() {
        let ends = |begun: &str, ended: &str| maintenance(&[entry(&[begun], 200)], ended, None, at(100)).is_empty();
        for (begun, ended) in [
            ("db-3", "db-3:3306"),
            ("db-3:3306", "db-3"),
            ("DB-3:3306", "db-3:3306"),
            ("2001:db8::1", "[2001:db8::1]:3306"),
            ("[2001:db8::1]", "[2001:db8::1]:3306"),
        ] {
            assert!(ends(begun, ended), "{begun} {ended}");
        }
        assert!(!ends("db-3:3307", "db-3:3306") && !ends("db-33", "db-3:3306"));
        let (host, one) = (entry(&["db-3"], 300), entry(&["db-3:3306"], 200));
        let both = maintenance(std::slice::from_ref(&host), "db-3:3306", Some(one.clone()), at(100));
        assert_eq!(both, [host, one], "the host entry may cover other servers");
    }

    #[tokio::test]
    async fn pause_and_acknowledgement_patch_the_spec_and_annotations() {
        let server = ApiServer::new();
        let spec = json!({ "credentials": { "secretName": "s" }, "servers": [{ "host": "db-1" }] });
        let object = |kind: &str, spec: Value| {
            json!({ "apiVersion": "mysql.baton.dev/v1alpha1", "kind": kind,
            "metadata": { "name": "shop", "namespace": "prod" }, "spec": spec })
        };
        server.put("mysqlclusters", &object("MysqlCluster", spec));
        let cause = json!({ "analysis": "Forced", "reason": "try" });
        server.put("mysqlfailovers", &object("MysqlFailover", json!({ "clusterName": "shop", "cause": cause })));
        let (client, shop) = (server.client(), ("prod", "shop"));
        change(&client, shop, "paused", Some("paused by ada"), |_| json!(true)).await.unwrap();
        acknowledge(&client, shop, "ada", None).await.unwrap();
        let cluster = server.object("mysqlclusters", "prod", "shop").unwrap();
        let record = server.object("mysqlfailovers", "prod", "shop").unwrap();
        assert_eq!(cluster["spec"]["paused"], true);
        assert_eq!(cluster["metadata"]["annotations"][ANNOTATION_PAUSE], "paused by ada");
        assert_eq!(record["metadata"]["annotations"][ANNOTATION_ACKNOWLEDGED_BY], "ada");
    }
}
