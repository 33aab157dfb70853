//! Tests that every change appears in the audit log with its author.

use std::collections::BTreeSet;

use baton_api::v1alpha1::MysqlSwitchoverSpec;

use super::*;

/// Builds the cluster `shop` with one removable registration of each kind and an unacknowledged recovery.
fn registered() -> Arc<FakeBackend> {
    let (mut shop, until) = (shop(), "2999-01-01T00:00:00Z");
    let rests = json!([{ "server": "r1:3306", "since": "2026-01-01T00:00:00Z", "until": until, "reason": "disk", "owner": "1" }]);
    let registered = json!({
        "alias": "web", "downtimes": rests, "maintenance": rests,
        "tags": [{ "server": "r1:3306", "name": "a", "value": "b" }],
        "pools": [{ "name": "1", "servers": ["r1:3306"], "until": until }],
    });
    shop.registered = Arc::new(serde_json::from_value(registered).unwrap());
    let status = Arc::make_mut(&mut shop.records)[0].status.as_mut().unwrap();
    status.old_primary = Some("r1:3306".to_owned());
    FakeBackend::new(vec![shop])
}

/// Builds a switchover that is newer than the cluster's other resources.
fn switchover(spec: &Value, status: &Value) -> Switchovers {
    let object = json!({
        "apiVersion": "mysql.baton.dev/v1alpha1", "kind": "MysqlSwitchover",
        "metadata": { "name": "asked", "uid": "0000000c-1111", "creationTimestamp": "2026-01-02T03:04:05Z" },
        "spec": spec, "status": status,
    });
    Arc::new(vec![serde_json::from_value(object).unwrap()])
}

/// Builds a switchover that its checks refused.
pub(super) fn refused(spec: &MysqlSwitchoverSpec) -> Switchovers {
    let status = json!({ "phase": "Refused", "from": "p:3306", "message": "r3:3306 does not answer" });
    switchover(&serde_json::to_value(spec).unwrap(), &status)
}

async fn audit(backend: &Arc<FakeBackend>, path: &str) -> Vec<Value> {
    let (status, response) = get_from(backend, &format!("/api/{path}")).await;
    assert_eq!(status, 200, "{path}: {response}");
    response.as_array().unwrap().clone()
}

/// Iterates over the route table, so that calls added later are covered too.
#[tokio::test]
async fn every_change_has_an_audit_entry() {
    let before = audit(&registered(), "audit").await.len();
    // Skip requests that create a resource, whose audit entries other tests cover, and leadership changes, which the
    // Lease records.
    let elsewhere = |request: &String| {
        let resource = ["Operation(", "Switchover(", "Failover("].iter().any(|kind| request.starts_with(kind));
        resource || request.ends_with(" leads")
    };
    let mut changes = BTreeSet::new();
    for (call, path) in FakeBackend::paths() {
        let backend = registered();
        let (status, response) = get_from(&backend, &path).await;
        let requests = backend.requests();
        if status == 200 && !requests.iter().all(elsewhere) {
            assert!(audit(&backend, "audit").await.len() > before, "{path}: {requests:?} {response}");
            changes.insert(call);
        }
    }
    assert!(changes.len() > 12, "{changes:?}");
}

#[tokio::test]
async fn audit_entries_use_orchestrators_type_names() {
    let backend = FakeBackend::shop();
    let changes = [
        ("begin-downtime/r1/3306/ada/new%20disk/2h", "r1 owner: ada, reason: new disk, until 2026-01-02T05:04:05Z; "),
        ("end-downtime/r1/3306", "r1 "),
        ("begin-maintenance/r1/3306/ada/upgrade", "r1 owner: ada, reason: upgrade, until 2026-01-02T03:14:05Z; "),
        ("end-maintenance/r1/3306", "r1 "),
        ("register-candidate/r1/3306/prefer", "r1 Prefer; "),
        ("tag/r1/3306?tag=role%3Dbackup", "r1 role=backup; "),
        ("untag/r1/3306?tag=role", "r1 role; "),
        ("submit-pool-instances/reports?instances=r1,r2", " prod/shop; reports=r1:3306,r2:3306; "),
        ("set-cluster-alias/shop?alias=web", " prod/shop; web; "),
        ("disable-global-recoveries", " all clusters; "),
        ("enable-global-recoveries", " all clusters; "),
    ];
    let mut wanted = Vec::new();
    for (path, response) in changes {
        assert_eq!(get_from(&backend, &format!("/api/{path}")).await.0, 200, "{path}");
        let name = match path.split(['/', '?']).next().unwrap() {
            "tag" => "put-instance-tag",
            "untag" => "delete-instance-tag",
            name => name,
        };
        // The global switch is in the operator's own namespace.
        let mark = if name.ends_with("global-recoveries") { "" } else { " (author unverified)" };
        wanted.push(format!("{name} {response}requested by {ANN}{mark}"));
    }
    wanted.reverse();
    let text = |value: &Value| value.as_str().unwrap().to_owned();
    let line = |one: &Value| {
        let server = text(&one["AuditInstanceKey"]["Hostname"]);
        format!("{} {server} {}", text(&one["AuditType"]), text(&one["Message"]))
    };
    let all = audit(&backend, "audit").await;
    let response: Vec<_> = all.iter().map(line).collect();
    assert_eq!(response[..wanted.len()], wanted, "newest first");
    assert_eq!(all.iter().map(|one| one["AuditId"].as_u64().unwrap()).collect::<BTreeSet<_>>().len(), all.len());
    assert_eq!(audit(&backend, "audit/instance/r1/3306").await.len(), 7);
    assert_eq!(audit(&backend, "audit/instance/r1/3306/1").await.len(), 0);

    assert_eq!(get_from(&backend, "/api/ack-all-recoveries?comment=seen").await.0, 200);
    let noted: Vec<_> = audit(&backend, "audit/instance/old/3306").await.iter().map(line).collect();
    assert_eq!(noted[1], "ack-recovery old shop-7; seen; requested by the orchestrator API (author unverified)");
}

#[tokio::test]
async fn refused_switchover_is_audited_with_requester_and_reason() {
    let backend = FakeBackend::shop();
    assert_eq!(get_from(&backend, "/api/graceful-master-takeover/shop/r3/3306").await.0, 500);
    let response = audit(&backend, "audit/instance/p/3306").await;
    let message = "to r3:3306; requested by the orchestrator API; refused, no server was changed: r3:3306 does not answer (author unverified)";
    assert_eq!(
        (response.len(), &response[0]["AuditType"], &response[0]["Message"]),
        (1, &json!("Switchover"), &json!(message))
    );
}

#[tokio::test]
async fn switchover_is_audited_once_with_its_requester() {
    // The requester is in the failover record, or only in the switchover if an earlier Baton version wrote the record.
    for (of_record, of_switchover) in [(Some(ANN), None), (None, Some(ANN))] {
        let mut shop = shop();
        let record = &mut Arc::make_mut(&mut shop.records)[0];
        record.spec.cause.analysis = "Switchover".to_owned();
        // A name in the reason does not identify the requester, so the entry must still state the requester.
        record.spec.cause.reason = Some(format!("new disk for {ANN}"));
        let carried = json!({
            "name": "asked", "uid": "0000000c-1111", "to": "p:3306", "maxWriteBlockMs": 3000, "requestedBy": of_record,
        });
        record.status.as_mut().unwrap().switchover = serde_json::from_value(carried).unwrap();
        let backend = FakeBackend::new(vec![shop]);
        let spec = json!({ "clusterName": "shop", "requestedBy": of_switchover });
        *backend.3.lock().unwrap() = switchover(&spec, &json!({ "phase": "Succeeded", "record": "shop-7" }));
        let response = audit(&backend, "audit/instance/old/3306").await;
        let message = response[0]["Message"].as_str().unwrap();
        let why = format!("new disk for {ANN}; requested by {ANN}");
        let wanted = format!("Switchover of old:3306: {why}; switched over from old:3306 to p:3306");
        assert!(
            response.len() == 1 && message.starts_with(&wanted) && message.ends_with(" (author unverified)"),
            "{response:?}"
        );
    }
}
