//! Writes the audit entries in a namespace's objects to the operator's log, which the namespace's editors cannot change.
//!
//! Any editor can write these objects, so their authors are logged as unverified. The HTTP API logs its authenticated callers itself.

use kube::{Resource, ResourceExt, core::DeserializeGuard};

use crate::v1alpha1::{
    MysqlFailover, MysqlOperation, MysqlRegistration, MysqlSwitchover, mysql_registration::AuditEntry,
};

/// Longest value of a log field, in characters. An annotation can be much longer.
const FIELD_LEN_MAX: usize = 256;

/// One audit entry.
#[derive(Debug, PartialEq, Eq, Default)]
pub(crate) struct Entry {
    action: String,
    server: String,
    author: String,
    reason: String,
    /// Timestamp as stated in the entry.
    at: String,
}

/// A kind of object that holds audit entries.
pub(crate) trait Audited: Resource<DynamicType = ()> {
    /// Returns the name of the object's `MysqlCluster`, and the object's audit entries.
    fn entries(&self) -> (String, Vec<Entry>);
}

impl Audited for MysqlRegistration {
    fn entries(&self) -> (String, Vec<Entry>) {
        let entry = |change: &AuditEntry| Entry {
            action: change.what.clone(),
            server: change.server.clone().unwrap_or_default(),
            author: change.by.clone(),
            reason: change.details.clone(),
            at: change.at.0.to_string(),
        };
        (self.name_any(), self.spec.changes.iter().map(entry).collect())
    }
}

impl Audited for MysqlSwitchover {
    fn entries(&self) -> (String, Vec<Entry>) {
        let spec = self.spec.clone();
        let entry = Entry {
            action: if spec.dry_run { "SwitchoverDryRun" } else { "Switchover" }.to_owned(),
            server: spec.to.unwrap_or_default(),
            author: spec.requested_by.unwrap_or_default(),
            reason: spec.reason.unwrap_or_default(),
            at: created(self),
        };
        (spec.cluster_name, vec![entry])
    }
}

impl Audited for MysqlOperation {
    fn entries(&self) -> (String, Vec<Entry>) {
        let spec = self.spec.clone();
        let entry = Entry {
            action: format!("{:?}", spec.action),
            server: spec.server,
            author: spec.requested_by.unwrap_or_default(),
            reason: spec.reason.unwrap_or_default(),
            at: created(self),
        };
        (spec.cluster_name, vec![entry])
    }
}

impl Audited for MysqlFailover {
    fn entries(&self) -> (String, Vec<Entry>) {
        let cause = self.spec.cause.clone();
        let (server, reason) = (cause.server.unwrap_or_default(), cause.reason.unwrap_or_default());
        let recovery = Entry { action: cause.analysis, server, reason, at: created(self), author: String::new() };
        let acknowledged =
            |by: &str| Entry { action: "ack-recovery".to_owned(), author: by.to_owned(), ..Entry::default() };
        (self.spec.cluster_name.clone(), [recovery].into_iter().chain(self.acknowledger().map(acknowledged)).collect())
    }
}

fn created(object: &impl ResourceExt) -> String {
    object.creation_timestamp().map(|time| time.0.to_string()).unwrap_or_default()
}

/// Logs the audit entries that were added and removed between two versions of an object. `None` means that the object
/// does not exist.
pub(crate) fn log_change<K: Audited>(before: Option<&DeserializeGuard<K>>, after: Option<&DeserializeGuard<K>>) {
    let [before, after] = [before, after].map(|object| object.and_then(|object| object.0.as_ref().ok()));
    log_missing(before, after, "audit entry removed");
    log_missing(after, before, "audit entry added");
}

/// Logs the audit entries of `object` that `other` lacks.
fn log_missing<K: Audited>(object: Option<&K>, other: Option<&K>, message: &str) {
    let Some(object) = object else { return };
    let (cluster, entries) = object.entries();
    let others = other.map(|other| other.entries().1).unwrap_or_default();
    let cluster = format!("{}/{cluster}", object.namespace().unwrap_or_default());
    let object = format!("{}/{}", K::kind(&()), object.name_any());
    for Entry { action, server, author, reason, at } in entries.iter().filter(|entry| !others.contains(entry)) {
        let author: String = author.chars().take(FIELD_LEN_MAX).collect();
        tracing::info!(target: "baton::audit", cluster, object, action, server, author, verified = false, reason, at, "{message}");
    }
}

#[cfg(test)]
mod tests {
    use serde::de::DeserializeOwned;
    use serde_json::{Value, json};

    use super::*;
    use crate::telemetry::logging::testing::Lines;

    /// Returns the message, action and author of each line that the change logs. `null` means that the object does not
    /// exist.
    fn logged<K: Audited + DeserializeOwned>(before: &Value, after: &Value) -> Vec<String> {
        let read = |value: &Value| {
            (!value.is_null()).then(|| DeserializeGuard::<K>(Ok(serde_json::from_value(value.clone()).unwrap())))
        };
        let lines = Lines::of("info", |_| log_change(read(before).as_ref(), read(after).as_ref()));
        assert!(lines.iter().all(|line| line["verified"] == false && line["cluster"] == "prod/shop"), "{lines:?}");
        let fields =
            |line: &Value| ["message", "action", "author"].map(|field| line[field].as_str().unwrap()).join("|");
        lines.iter().map(fields).collect()
    }

    fn object(kind: &str, spec: &Value) -> Value {
        json!({ "apiVersion": "mysql.baton.dev/v1alpha1", "kind": kind, "spec": spec,
            "metadata": { "name": "shop", "namespace": "prod" } })
    }

    #[test]
    fn a_rewritten_author_is_logged_with_the_original() {
        let registration = |by: &str| {
            let change = |what: &str, by: &str| json!({ "at": "2026-01-01T00:00:00Z", "what": what, "by": by });
            object("MysqlRegistration", &json!({ "changes": [change("pause", "ann"), change("resume", by)] }))
        };
        let lines = logged::<MysqlRegistration>(&registration("eve"), &registration("bob"));
        assert_eq!(lines, ["audit entry removed|resume|eve", "audit entry added|resume|bob"]);
        assert!(logged::<MysqlRegistration>(&registration("eve"), &registration("eve")).is_empty());
    }

    #[test]
    fn requests_acknowledgements_and_deletions_are_logged() {
        let switchover = object("MysqlSwitchover", &json!({ "clusterName": "shop", "requestedBy": "ann" }));
        assert_eq!(logged::<MysqlSwitchover>(&Value::Null, &switchover), ["audit entry added|Switchover|ann"]);
        let spec = json!({ "clusterName": "shop", "action": "Relocate", "server": "db-2:3306", "requestedBy": "ann" });
        let operation = object("MysqlOperation", &spec);
        assert_eq!(logged::<MysqlOperation>(&operation, &Value::Null), ["audit entry removed|Relocate|ann"]);
        let record = object("MysqlFailover", &json!({ "clusterName": "shop", "cause": { "analysis": "DeadPrimary" } }));
        let mut acknowledged = record.clone();
        acknowledged["metadata"]["annotations"] = json!({ crate::v1alpha1::ANNOTATION_ACKNOWLEDGED_BY: "bob" });
        assert_eq!(logged::<MysqlFailover>(&record, &acknowledged), ["audit entry added|ack-recovery|bob"]);
        assert_eq!(logged::<MysqlFailover>(&acknowledged, &Value::Null).len(), 2);
    }
}
