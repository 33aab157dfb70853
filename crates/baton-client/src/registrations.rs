//! Reads and writes a cluster's `MysqlRegistration`, which holds downtimes, promotion rules, tags and similar entries
//! from callers of the HTTP API.
//!
//! The operator writes the object only on request. Expired entries are ignored, and stay in the object until the next
//! write.

use baton_api::v1alpha1::{FIELD_MANAGER, MysqlRegistration, MysqlRegistrationSpec, mysql_registration::AuditEntry};
use baton_core::model::id::ClusterKey;
use jiff::Timestamp;
use kube::{Api, Client, api::PostParams};

use super::{
    apply::owned_by,
    deadline::{Attempt, CallError, call, retry_on_conflict},
    render::pods::PodNames,
};

/// Maximum number of compare-and-swap attempts. It is higher than for other objects, because all callers of the HTTP API
/// write to one registration.
const CAS_ATTEMPTS_MAX: u32 = 10;

/// Reads a cluster's registration, including its expired entries. Returns an empty one if it does not exist or reading
/// it is forbidden.
pub async fn registered(client: &Client, namespace: &str, name: &str) -> Result<MysqlRegistrationSpec, CallError> {
    let api: Api<MysqlRegistration> = Api::namespaced(client.clone(), namespace);
    match call("read the MysqlRegistration", api.get_opt(name)).await {
        Ok(found) => Ok(found.map(|found| found.spec).unwrap_or_default()),
        Err(error) if error.is_forbidden() => Ok(MysqlRegistrationSpec::default()),
        Err(error) => Err(error),
    }
}

/// Applies `change` to a cluster's registration, and adds an audit entry by the user `user` for each difference, with
/// the server's name in `pods`. Returns the resulting spec.
///
/// If the registration does not exist, it is created with the `MysqlCluster` `uid` as its owner.
///
/// # Errors
/// A message for the user if `change` fails, or if the write failed or its result is unknown.
pub async fn register(
    client: &Client,
    cluster: &ClusterKey,
    uid: &str,
    (user, pods): (&str, &PodNames),
    change: &(dyn Fn(&mut MysqlRegistrationSpec) -> Result<(), String> + Send + Sync),
) -> Result<MysqlRegistrationSpec, String> {
    let api: Api<MysqlRegistration> = Api::namespaced(client.clone(), &cluster.namespace);
    let params = PostParams { field_manager: Some(FIELD_MANAGER.to_owned()), ..PostParams::default() };
    let attempt = |_| async {
        let read = call("read the MysqlRegistration", api.get_opt(&cluster.name)).await;
        let found = read.map_err(|error| error.to_string())?;
        let before = found.as_ref().map(|found| found.spec.clone()).unwrap_or_default();
        let mut spec = before.changed(Timestamp::now(), user, change)?;
        for entry in spec.changes.iter_mut().filter(|entry| entry.pod.is_none() && !before.changes.contains(entry)) {
            entry.pod = entry.server.as_deref().and_then(|server| pods.name(server)).map(str::to_owned);
        }
        if spec == before {
            return Ok(Attempt::Done(spec));
        }
        let is_there = found.is_some();
        let mut object = found.unwrap_or_else(|| {
            let mut object = MysqlRegistration::new(&cluster.name, before);
            object.metadata.owner_references = Some(vec![owned_by(cluster, uid)]);
            object
        });
        object.spec = spec;
        let written = if is_there {
            call("write the MysqlRegistration", api.replace(&cluster.name, &params, &object)).await
        } else {
            call("create the MysqlRegistration", api.create(&params, &object)).await
        };
        match written {
            Ok(object) => Ok(Attempt::Done(object.spec)),
            Err(error) if error.is_conflict() || error.is_already_exists() => Ok(Attempt::Conflict(())),
            Err(error) => Err(error.to_string()),
        }
    };
    let written = retry_on_conflict(CAS_ATTEMPTS_MAX, attempt).await?;
    written.map_err(|()| format!("repeated write conflicts on MysqlRegistration {cluster}; try again"))
}

/// Adds an audit entry to a cluster's registration for a change that was made to another object, such as a pause.
///
/// Callers make the change first, so that it never waits for its audit entry. An error here therefore does not mean
/// that the change failed.
///
/// # Errors
/// A message for the user if the entry may not have been written.
pub async fn append_audit_entry(
    client: &Client,
    cluster: &ClusterKey,
    uid: &str,
    entry: &AuditEntry,
) -> Result<(), String> {
    let add = |registered: &mut MysqlRegistrationSpec| {
        registered.changes.push(entry.clone());
        Ok(())
    };
    let written = register(client, cluster, uid, (&entry.by, &PodNames::default()), &add).await;
    written.map(drop).map_err(|reason| format!("the change was applied, but its audit entry may be missing: {reason}"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::{ApiServer, Fault, Verb};

    fn key() -> ClusterKey {
        ClusterKey { namespace: "default".to_owned(), name: "shop".to_owned() }
    }

    fn pool(name: &str, until: &str) -> serde_json::Value {
        json!({ "name": name, "servers": ["db-1:3306"], "until": until })
    }

    #[tokio::test]
    async fn expired_entries_are_removed_only_by_the_next_write() {
        let server = ApiServer::new();
        let put = |spec| {
            let object = json!({ "apiVersion": "mysql.baton.dev/v1alpha1", "kind": "MysqlRegistration",
                "metadata": { "name": "shop", "namespace": "default" }, "spec": spec });
            server.put("mysqlregistrations", &object);
        };
        put(json!({ "pools": [pool("old", "2026-01-01T00:00:00Z"), pool("new", "2999-01-01T00:00:00Z")] }));
        let known = registered(&server.client(), "default", "shop").await.unwrap();
        assert_eq!((known.pools.len(), known.at(Timestamp::now()).pools.len()), (2, 1));
        assert_eq!(server.writes().len(), 0);
        let change = |spec: &mut MysqlRegistrationSpec| {
            spec.alias = Some("web".to_owned());
            Ok(())
        };
        register(&server.client(), &key(), "u", ("ann", &PodNames::default()), &change).await.unwrap();
        register(&server.client(), &key(), "u", ("bob", &PodNames::default()), &change).await.unwrap();
        assert_eq!(server.writes().len(), 1, "an unchanged spec is not written");
        let mut stored = server.object("mysqlregistrations", "default", "shop").unwrap()["spec"].clone();
        let changes = stored.as_object_mut().unwrap().remove("changes").unwrap();
        assert_eq!(stored, json!({ "alias": "web", "pools": [pool("new", "2999-01-01T00:00:00Z")] }));
        assert_eq!((changes.as_array().unwrap().len(), &changes[0]["by"]), (1, &json!("ann")), "{changes}");
    }

    #[tokio::test]
    async fn audit_entry_keeps_the_name_that_its_pod_had() {
        let server = ApiServer::new();
        for pod in ["shop-3", "shop-4"] {
            let pods = PodNames::stored(&[("10.0.0.3:3306".to_owned(), pod.to_owned())].into());
            let tag = json!({ "server": "10.0.0.3:3306", "name": pod, "value": "" });
            let change = |spec: &mut MysqlRegistrationSpec| {
                spec.tags.push(serde_json::from_value(tag.clone()).unwrap());
                Ok(())
            };
            register(&server.client(), &key(), "u", ("ann", &pods), &change).await.unwrap();
        }
        let changes = registered(&server.client(), "default", "shop").await.unwrap().changes;
        assert_eq!(Vec::from_iter(changes.iter().map(|it| it.pod.as_deref())), [Some("shop-3"), Some("shop-4")]);
    }

    #[tokio::test]
    async fn change_to_another_object_gets_an_audit_entry_in_the_registration() {
        let server = ApiServer::new();
        let entry = AuditEntry::new(Timestamp::now(), "pause", None, "ann at 10.0.0.1", "new disk");
        for _ in 0..2 {
            append_audit_entry(&server.client(), &key(), "u", &entry).await.unwrap();
        }
        let stored = server.object("mysqlregistrations", "default", "shop").unwrap()["spec"].clone();
        assert_eq!(stored["changes"].as_array().unwrap().len(), 2, "{stored}");
        assert_eq!(
            (&stored["changes"][0]["what"], &stored["changes"][0]["said"]),
            (&json!("pause"), &json!("new disk"))
        );
        server.set_faults(|_| Some(Fault::Refuse(503)));
        let error = append_audit_entry(&server.client(), &key(), "u", &entry).await.unwrap_err();
        assert!(error.starts_with("the change was applied, but"), "{error}");
    }

    #[tokio::test]
    async fn concurrent_registrations_are_both_stored() {
        let server = ApiServer::new();
        let client = server.client();
        let key = key();
        let tag = |name: &'static str| {
            move |spec: &mut MysqlRegistrationSpec| {
                let server = "db-1:3306".to_owned();
                spec.tags.push(baton_api::v1alpha1::mysql_registration::Tag {
                    server,
                    name: name.to_owned(),
                    value: String::new(),
                });
                Ok(())
            }
        };
        let (one, other) = (tag("one"), tag("other"));
        let pods = PodNames::default();
        let both = futures::join!(
            register(&client, &key, "u", ("ann", &pods), &one),
            register(&client, &key, "u", ("bob", &pods), &other)
        );
        assert!(both.0.is_ok() && both.1.is_ok(), "{both:?}");
        let stored = server.object("mysqlregistrations", "default", "shop").unwrap();
        assert_eq!(stored["spec"]["tags"].as_array().unwrap().len(), 2);
        assert_eq!(stored["metadata"]["ownerReferences"][0]["uid"], "u", "the cluster owns the registration");
        assert_eq!(stored["spec"]["changes"].as_array().unwrap().len(), 2, "each change has an audit entry");
        let refused =
            register(&client, &key, "u", ("ann", &PodNames::default()), &|_: &mut _| Err("no".to_owned())).await;
        assert_eq!(refused, Err("no".to_owned()));
        assert!(server.writes().iter().all(|call| call.verb != Verb::Patch));
    }
}
