//! Tests of which changes the controller sends to the engine, against the fake API server.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use serde_json::{Value, json};
use tokio::{
    sync::{mpsc, watch},
    time::{sleep, timeout},
};
use tokio_util::sync::CancellationToken;

use super::{
    ClusterController,
    change::{Change, ClusterChange, InForce},
    secrets::SECRETS_EVERY,
    status::Problem,
    validation::Desired,
};
use crate::{
    controllers::model::Known,
    core::model::policy::Mode,
    k8s::recovery_switch::Recoveries,
    testing::api_server::{ApiServer, Fault, Verb},
};

mod pods;

/// A controller on a fake API server.
struct Fixture {
    server: ApiServer,
    known: watch::Receiver<Known>,
    changes: mpsc::Receiver<ClusterChange>,
    stop: CancellationToken,
}

impl Drop for Fixture {
    fn drop(&mut self) {
        self.stop.cancel();
    }
}

impl Fixture {
    fn start(server: &ApiServer) -> Self {
        Self::with(server, &[], |controller| controller)
    }

    fn with(
        server: &ApiServer,
        namespaces: &[String],
        configure: impl FnOnce(ClusterController) -> ClusterController,
    ) -> Self {
        let ((sender, changes), stop) = (mpsc::channel(16), CancellationToken::new());
        let controller = configure(ClusterController::new(&server.client(), namespaces, sender));
        let known = controller.clusters();
        tokio::spawn(controller.run(stop.clone()));
        Self { server: server.clone(), known, changes, stop }
    }

    async fn next(&mut self) -> ClusterChange {
        timeout(Duration::from_secs(5), self.changes.recv()).await.expect("no change within 5 s").unwrap()
    }

    /// Returns the next change, which must be a result for the cluster `name`.
    async fn in_force(&mut self, name: &str) -> InForce {
        match self.next().await {
            ClusterChange { key, what: Change::Spec(in_force) } if key.name == name => in_force,
            other => panic!("{other:?}"),
        }
    }

    async fn desired(&mut self, name: &str) -> Desired {
        let InForce { desired, refusal } = self.in_force(name).await;
        assert_eq!(refusal, None);
        Arc::unwrap_or_clone(desired.unwrap())
    }

    async fn refused(&mut self, name: &str) -> Problem {
        self.in_force(name).await.refusal.unwrap().problem
    }

    async fn assert_no_change(&mut self) {
        if let Ok(change) = timeout(Duration::from_millis(200), self.changes.recv()).await {
            panic!("{change:?}");
        }
    }
}

fn put_secret(server: &ApiServer, password: &str) {
    server.put(
        "secrets",
        &json!({
            "apiVersion": "v1", "kind": "Secret", "metadata": { "name": "s", "namespace": "default" },
            "data": { "username": "YmF0b24=", "password": password },
        }),
    );
}

fn put_cluster(server: &ApiServer, name: &str, second: u32, spec: &Value) {
    let mut whole = json!({ "credentials": { "secretName": "s" } });
    whole.as_object_mut().unwrap().extend(spec.as_object().unwrap().clone());
    server.put(
        "mysqlclusters",
        &json!({
            "apiVersion": "mysql.baton.dev/v1alpha1", "kind": "MysqlCluster", "spec": whole,
            "metadata": {
                "name": name, "namespace": "default", "creationTimestamp": format!("2026-01-01T00:00:{second:02}Z"),
            },
        }),
    );
}

fn servers(host: &str) -> Value {
    json!({ "servers": [{ "host": host }] })
}

fn addresses(desired: &Desired) -> Vec<String> {
    desired.policy.servers.keys().map(ToString::to_string).collect()
}

#[tokio::test(start_paused = true)]
async fn cluster_creation_update_and_deletion_are_each_reported_once() {
    let server = ApiServer::new();
    put_secret(&server, "YQ==");
    put_cluster(&server, "shop", 1, &servers("db-1"));
    let mut fixture = Fixture::start(&server);
    assert_eq!(addresses(&fixture.desired("shop").await), ["db-1:3306"]);
    fixture.assert_no_change().await;
    put_cluster(&server, "shop", 1, &servers("db-2"));
    assert_eq!(addresses(&fixture.desired("shop").await), ["db-2:3306"]);
    let hosts = |known: &Known| known.values().map(|object| object.spec.servers[0].host.clone()).collect::<Vec<_>>();
    assert_eq!(hosts(&fixture.known.borrow()), ["db-2"], "`known` has the latest version");
    server.remove("mysqlclusters", "default", "shop");
    assert!(matches!(fixture.next().await.what, Change::Gone));
    assert!(fixture.known.borrow().is_empty());
    put_cluster(&server, "shop", 1, &servers("db-3"));
    assert_eq!(addresses(&fixture.desired("shop").await), ["db-3:3306"]);
    assert_eq!(server.writes().len(), 0, "the controller never writes");
}

#[tokio::test(start_paused = true)]
async fn missing_secret_is_reported_with_a_hint_and_used_once_created() {
    let server = ApiServer::new();
    put_cluster(&server, "shop", 1, &servers("db-1"));
    let mut fixture = Fixture::start(&server);
    let problem = fixture.refused("shop").await;
    assert_eq!(problem.category, "SecretMissing");
    assert!(problem.message.contains("create it"), "{}", problem.message);
    put_secret(&server, "YQ==");
    fixture.desired("shop").await;
    let reads = server.calls().iter().filter(|call| call.resource == "secrets").count();
    assert!(reads <= 3, "no hot loop: {reads} reads");
}

#[tokio::test(start_paused = true)]
async fn changed_secret_keeps_the_previous_account_as_a_fallback() {
    use secrecy::ExposeSecret;
    let server = ApiServer::new();
    put_secret(&server, "b2xk");
    put_cluster(&server, "shop", 1, &servers("db-1"));
    let mut fixture = Fixture::start(&server);
    fixture.desired("shop").await;
    put_secret(&server, "bmV3");
    sleep(SECRETS_EVERY).await;
    let connect = fixture.desired("shop").await.connect;
    assert_eq!(connect.account.password.expose_secret(), "new");
    assert_eq!(connect.account_before.unwrap().password.expose_secret(), "old");
    // Changing other keys of the Secret keeps the previous account, so servers that accept only the old password stay
    // reachable.
    let mut secret = server.object("secrets", "default", "s").unwrap();
    secret["data"]["replication-username"] = json!("cmVwbA==");
    secret["data"]["replication-password"] = json!("cmVwbA==");
    server.put("secrets", &secret);
    sleep(SECRETS_EVERY).await;
    let connect = fixture.desired("shop").await.connect;
    assert_eq!(connect.account_before.unwrap().password.expose_secret(), "old");
}

#[tokio::test(start_paused = true)]
async fn change_of_semi_sync_status_alone_is_sent_to_the_engine() {
    let server = ApiServer::new();
    put_secret(&server, "YQ==");
    put_cluster(&server, "shop", 1, &servers("db-1"));
    let mut fixture = Fixture::start(&server);
    assert_eq!(fixture.desired("shop").await.semi_sync, None);
    let mut cluster = server.object("mysqlclusters", "default", "shop").unwrap();
    cluster["status"] = json!({ "semiSync": { "source": "db-1:3306", "acks": 1, "ackers": ["db-2:3306"] } });
    server.put("mysqlclusters", &cluster);
    assert_eq!(fixture.desired("shop").await.semi_sync.map(|known| known.ackers.len()), Some(1));
}

/// Deleting a namespace also deletes the operator's RoleBinding in it, so requests there fail with 403.
#[tokio::test(start_paused = true)]
async fn deleted_namespace_does_not_block_the_other_namespaces() {
    let server = ApiServer::new();
    put_secret(&server, "YQ==");
    put_cluster(&server, "shop", 1, &servers("db-1"));
    for (gone, serves) in [("none", true), ("away", true), ("", false)] {
        server.set_faults(move |call| {
            let refused = call.namespace == gone || gone.is_empty() && call.verb == Verb::List;
            refused.then_some(Fault::Refuse(403))
        });
        let (sender, _changes) = mpsc::channel(16);
        let scope = &["default".to_owned(), "away".to_owned()];
        let controller = ClusterController::new(&server.client(), scope, sender);
        let stop = CancellationToken::new();
        let mut synced = controller.synced();
        tokio::spawn(controller.run(stop.clone()));
        let known = timeout(Duration::from_secs(1), synced.wait_for(|synced| *synced)).await.is_ok();
        assert_eq!(known, serves, "{gone:?}");
        stop.cancel();
    }
}

#[tokio::test(start_paused = true)]
async fn older_cluster_owns_a_server_that_two_clusters_list() {
    let server = ApiServer::new();
    put_secret(&server, "YQ==");
    put_cluster(&server, "old", 1, &servers("db-1"));
    let mut fixture = Fixture::start(&server);
    fixture.desired("old").await;
    put_cluster(&server, "young", 2, &servers("db-1"));
    let problem = fixture.refused("young").await;
    assert_eq!(problem.category, "DuplicateServer");
    assert!(problem.message.contains("default/old"), "{}", problem.message);
    fixture.assert_no_change().await;
    server.remove("mysqlclusters", "default", "old");
    let mut sent = [fixture.next().await, fixture.next().await];
    sent.sort_by_key(|change| change.key.clone());
    assert!(matches!(sent[0].what, Change::Gone), "{:?}", sent[0]);
    assert!(matches!(sent[1].what, Change::Spec(InForce { refusal: None, .. })), "{:?}", sent[1]);
}

#[tokio::test(start_paused = true)]
async fn older_object_without_a_secret_claims_nothing() {
    let server = ApiServer::new();
    put_secret(&server, "YQ==");
    let spec =
        json!({ "clusterName": "shop", "servers": [{ "host": "db-1" }], "credentials": { "secretName": "none" } });
    put_cluster(&server, "old", 1, &spec);
    let mut fixture = Fixture::start(&server);
    assert_eq!(fixture.refused("old").await.category, "SecretMissing");
    put_cluster(&server, "shop", 2, &servers("db-1"));
    assert_eq!(addresses(&fixture.desired("shop").await), ["db-1:3306"]);
    fixture.assert_no_change().await;
}

#[tokio::test(start_paused = true)]
async fn served_cluster_keeps_its_name_when_an_older_object_is_renamed() {
    let server = ApiServer::new();
    put_secret(&server, "YQ==");
    put_cluster(&server, "shop", 2, &servers("db-1"));
    let mut shop = server.object("mysqlclusters", "default", "shop").unwrap();
    let served = json!({ "type": "Stalled", "status": "False", "reason": "Served", "message": "",
        "lastTransitionTime": "2026-01-01T00:00:00Z" });
    shop["status"] = json!({ "observedGeneration": shop["metadata"]["generation"], "conditions": [served] });
    server.put("mysqlclusters", &shop);
    let mut fixture = Fixture::start(&server);
    fixture.desired("shop").await;
    put_cluster(&server, "old", 1, &servers("db-2"));
    fixture.desired("old").await;
    put_cluster(&server, "old", 1, &json!({ "clusterName": "shop", "servers": [{ "host": "db-2" }] }));
    assert_eq!(fixture.refused("old").await.category, "DuplicateClusterName");
    fixture.assert_no_change().await;
}

#[tokio::test(start_paused = true)]
async fn unparsable_cluster_does_not_affect_other_clusters() {
    let server = ApiServer::new();
    put_secret(&server, "YQ==");
    put_cluster(&server, "bad", 1, &json!({ "servers": "none" }));
    put_cluster(&server, "good", 2, &servers("db-1"));
    let mut fixture = Fixture::start(&server);
    let mut sent = [fixture.next().await, fixture.next().await];
    sent.sort_by_key(|change| change.key.clone());
    assert!(
        matches!(&sent[0].what, Change::Spec(InForce { refusal: Some(refusal), .. }) if refusal.problem.category == "Unreadable")
    );
    assert!(matches!(sent[1].what, Change::Spec(InForce { refusal: None, .. })));
}

#[tokio::test(start_paused = true)]
async fn api_server_outage_sends_no_changes_and_watches_resume_afterwards() {
    let server = ApiServer::new();
    put_secret(&server, "YQ==");
    put_cluster(&server, "shop", 1, &servers("db-1"));
    let mut fixture = Fixture::start(&server);
    fixture.desired("shop").await;
    server.set_faults(|_| Some(Fault::Refuse(503)));
    sleep(SECRETS_EVERY).await;
    server.cut_watches();
    fixture.assert_no_change().await;
    put_cluster(&server, "shop", 1, &servers("db-2"));
    server.compact();
    server.clear_faults();
    assert_eq!(addresses(&fixture.desired("shop").await), ["db-2:3306"]);
}

#[tokio::test(start_paused = true)]
async fn records_are_reported_grouped_by_cluster() {
    let server = ApiServer::new();
    let record = |name: &str, cluster: &str| {
        json!({
            "apiVersion": "mysql.baton.dev/v1alpha1", "kind": "MysqlFailover",
            "metadata": { "name": name, "namespace": "default" },
            "spec": { "clusterName": cluster, "cause": { "analysis": "Forced", "reason": "r" } },
        })
    };
    server.put("mysqlfailovers", &record("a-1", "a"));
    server.put("mysqlfailovers", &record("b-1", "b"));
    let mut fixture = Fixture::start(&server);
    let mut sent = BTreeMap::new();
    for _ in 0..2 {
        let change = fixture.next().await;
        let Change::Records(records) = change.what else { panic!("{change:?}") };
        sent.insert(change.key.name, records.len());
    }
    assert_eq!(sent, BTreeMap::from([("a".to_owned(), 1), ("b".to_owned(), 1)]));
    server.put("mysqlfailovers", &record("a-2", "a"));
    assert!(matches!(fixture.next().await.what, Change::Records(records) if records.len() == 2));
    fixture.assert_no_change().await;
    server.remove("mysqlfailovers", "default", "b-1");
    let change = fixture.next().await;
    assert!(change.key.name == "b" && matches!(change.what, Change::Records(records) if records.is_empty()));
}

#[tokio::test(start_paused = true)]
async fn secrets_and_pods_are_not_listed_for_a_cluster_without_a_selector() {
    let server = ApiServer::new();
    put_secret(&server, "YQ==");
    put_cluster(&server, "shop", 1, &servers("db-1"));
    let mut fixture = Fixture::start(&server);
    fixture.desired("shop").await;
    let listed = |verb| matches!(verb, Verb::List | Verb::Watch);
    let calls = fixture.server.calls();
    let wide = calls.iter().filter(|call| listed(call.verb) && matches!(call.resource.as_str(), "secrets" | "pods"));
    assert_eq!(wide.count(), 0, "{calls:?}");
}

#[tokio::test(start_paused = true)]
async fn nodes_are_watched_only_if_enabled() {
    for nodes in [true, false] {
        let server = ApiServer::new();
        put_secret(&server, "YQ==");
        put_cluster(&server, "shop", 1, &servers("db-1"));
        let (sender, mut changes) = mpsc::channel(16);
        let stop = CancellationToken::new();
        let controller = ClusterController::new(&server.client(), &[], sender).with_nodes(nodes);
        tokio::spawn(controller.run(stop.clone()));
        timeout(Duration::from_secs(5), changes.recv()).await.expect("no change within 5 s").unwrap();
        assert_eq!(server.calls().iter().any(|call| call.resource == "nodes"), nodes);
        stop.cancel();
    }
}

fn put_registration(server: &ApiServer, name: &str, spec: &Value) {
    server.put(
        "mysqlregistrations",
        &json!({
            "apiVersion": "mysql.baton.dev/v1alpha1", "kind": "MysqlRegistration", "spec": spec,
            "metadata": { "name": name, "namespace": "default" },
        }),
    );
}

#[tokio::test(start_paused = true)]
async fn registration_applies_from_the_first_desired_state() {
    let server = ApiServer::new();
    put_secret(&server, "YQ==");
    let downtime = |server: &str, until: &str| json!({ "server": server, "since": "2026-01-01T00:00:00Z", "until": until, "owner": "ada", "reason": "disk" });
    let (expired, future) = ("2026-01-01T01:00:00Z", "2999-01-01T00:00:00Z");
    let spec = json!({
        "downtimes": [downtime("db-1:3306", future), downtime("db-2:3306", expired)],
        "maintenance": [downtime("db-3:3307", future)],
        "candidates": [{ "server": "db-2:3306", "rule": "Must", "until": future }, { "server": "db-1:3306", "rule": "Must", "until": expired }],
    });
    put_registration(&server, "shop", &spec);
    put_cluster(&server, "shop", 1, &servers("db-1"));
    let mut fixture = Fixture::start(&server);
    let first = fixture.desired("shop").await;
    let in_maintenance: Vec<_> = first.policy.maintenance.iter().map(ToString::to_string).collect();
    assert_eq!(in_maintenance, ["db-1:3306", "db-3:3307"]);
    let rules: Vec<_> =
        first.policy.promotion.registered.iter().map(|(addr, rule)| format!("{addr} {rule:?}")).collect();
    assert_eq!(rules, ["db-2:3306 Must"]);
    put_registration(&server, "other", &spec);
    fixture.assert_no_change().await;
    put_registration(&server, "shop", &json!({ "alias": "web" }));
    let after = fixture.desired("shop").await;
    assert!(after.policy.maintenance.is_empty() && after.policy.promotion.registered.is_empty());
    assert_eq!(after.registered.alias.as_deref(), Some("web"));
    server.remove("mysqlregistrations", "default", "shop");
    assert_eq!(fixture.desired("shop").await.registered.alias, None);
}

#[tokio::test(start_paused = true)]
async fn forbidden_namespace_does_not_end_the_wait_for_other_registrations() {
    let server = ApiServer::new();
    put_secret(&server, "YQ==");
    put_registration(&server, "shop", &json!({ "alias": "web" }));
    put_cluster(&server, "shop", 1, &servers("db-1"));
    server.set_faults(|call| match call.resource.as_str() {
        _ if call.namespace == "away" => Some(Fault::Refuse(403)),
        "mysqlregistrations" if call.verb == Verb::List => Some(Fault::Delay(300)),
        _ => None,
    });
    let mut fixture = Fixture::with(&server, &["default".to_owned(), "away".to_owned()], |controller| controller);
    assert_eq!(fixture.desired("shop").await.registered.alias.as_deref(), Some("web"));
}

#[tokio::test(start_paused = true)]
async fn rejected_cluster_still_reports_its_audit_entries() {
    let server = ApiServer::new();
    let pause = json!({ "at": "2026-01-01T00:00:00Z", "what": "pause", "by": "ann" });
    put_registration(&server, "shop", &json!({ "changes": [pause] }));
    put_cluster(&server, "shop", 1, &servers("db-1"));
    let sent = Fixture::start(&server).next().await.what;
    assert!(
        matches!(&sent, Change::Spec(InForce { refusal: Some(refusal), .. }) if refusal.changes.len() == 1),
        "the Secret is missing: {sent:?}"
    );
}

#[tokio::test(start_paused = true)]
async fn global_recovery_switch_pauses_every_cluster() {
    let server = ApiServer::new();
    put_secret(&server, "YQ==");
    put_cluster(&server, "shop", 1, &servers("db-1"));
    let (switch, receiver) = watch::channel(None);
    let mut fixture = Fixture::with(&server, &[], |controller| controller.with_switch(receiver));
    fixture.assert_no_change().await;
    for why in [Some("ann did it".to_owned()), None] {
        switch.send_replace(Some(why.clone().map_or(Recoveries::Enabled, Recoveries::Disabled)));
        let policy = fixture.desired("shop").await.policy;
        assert_eq!((policy.paused, policy.all_paused), (why.is_some(), why));
    }
}

#[tokio::test(start_paused = true)]
async fn rejected_version_still_turns_baton_off() {
    let server = ApiServer::new();
    put_secret(&server, "YQ==");
    put_cluster(&server, "shop", 1, &servers("db-1"));
    let mut fixture = Fixture::start(&server);
    fixture.desired("shop").await;
    let maintenance = json!([{ "servers": ["db-1"], "until": "2999-01-01T00:00:00Z", "reason": "disk" }]);
    for problem in [
        json!({ "servers": [{ "host": "db-2" }, { "host": "DB-2" }] }),
        json!({ "servers": [{ "host": "db-2" }], "credentials": { "secretName": "missing" } }),
    ] {
        for (field, value, expected) in [
            ("failover", json!({ "mode": "DetectOnly" }), (Mode::DetectOnly, false, 0)),
            ("paused", json!(true), (Mode::Automatic, true, 0)),
            ("maintenance", maintenance.clone(), (Mode::Automatic, false, 1)),
            ("paused", json!(false), (Mode::Automatic, false, 0)),
        ] {
            let mut spec = problem.clone();
            spec[field] = value;
            put_cluster(&server, "shop", 1, &spec);
            let InForce { desired: Some(desired), refusal: Some(_) } = fixture.in_force("shop").await else {
                panic!("{spec}")
            };
            let policy = &desired.policy;
            assert_eq!((policy.failover.mode, policy.paused, policy.maintenance.len()), expected, "{spec}");
            assert_eq!(addresses(&desired), ["db-1:3306"]);
        }
    }
}

/// `kubectl delete -f` also deletes the Secret. The last valid version still has the password.
#[tokio::test(start_paused = true)]
async fn deletion_restores_the_servers_even_if_the_spec_is_rejected() {
    for (mode, secret) in [("Auto", "missing"), ("SemiSync", "missing"), ("SemiSync", "s")] {
        let server = ApiServer::new();
        put_secret(&server, "YQ==");
        let mut spec = json!({ "servers": [{ "host": "db-1" }], "durability": { "mode": mode } });
        put_cluster(&server, "shop", 1, &spec);
        let mut fixture = Fixture::start(&server);
        assert!(fixture.desired("shop").await.policy.semi_sync.is_some());
        // A real deletion raises the generation. Here only a change of the spec does.
        (spec["credentials"], spec["paused"]) = (json!({ "secretName": secret }), json!(false));
        let metadata = json!({ "name": "shop", "namespace": "default", "finalizers": ["example.com/held"],
            "creationTimestamp": "2026-01-01T00:00:01Z", "deletionTimestamp": "2026-01-02T00:00:00Z" });
        let kind = "MysqlCluster";
        server.put(
            "mysqlclusters",
            &json!({ "apiVersion": "mysql.baton.dev/v1alpha1", "kind": kind, "metadata": metadata, "spec": spec }),
        );
        let desired = fixture.in_force("shop").await.desired.unwrap();
        assert_eq!(desired.policy.semi_sync, None, "{mode} with the Secret {secret}");
    }
}

#[tokio::test(start_paused = true)]
async fn status_change_is_sent_only_if_it_changes_the_desired_state() {
    let server = ApiServer::new();
    put_secret(&server, "YQ==");
    put_cluster(&server, "shop", 1, &servers("db-1"));
    let mut fixture = Fixture::start(&server);
    fixture.desired("shop").await;
    let put_status = |state: &str| {
        let mut cluster = server.object("mysqlclusters", "default", "shop").unwrap();
        let found =
            json!({ "address": "db-2:3306", "role": "Replica", "discovered": true, "state": state, "writable": false });
        cluster["status"] = json!({ "servers": [found] });
        server.put("mysqlclusters", &cluster);
    };
    put_status("Answering");
    assert_eq!(fixture.desired("shop").await.known.len(), 1);
    put_status("Failing");
    sleep(SECRETS_EVERY * 2).await;
    fixture.assert_no_change().await;
}

#[tokio::test(start_paused = true)]
async fn unparsable_version_turns_baton_off_and_the_earlier_one_follows_its_secret() {
    let server = ApiServer::new();
    put_secret(&server, "YQ==");
    put_cluster(&server, "shop", 1, &servers("db-1"));
    let mut fixture = Fixture::start(&server);
    fixture.desired("shop").await;
    let next = async |fixture: &mut Fixture| {
        let InForce { desired: Some(desired), refusal } = fixture.in_force("shop").await else { panic!() };
        let password = desired.connect.account.credentials().1;
        format!("{} {password} {:?}", desired.policy.paused, refusal.map(|it| it.problem.category))
    };
    put_cluster(&server, "shop", 1, &json!({ "servers": "none", "paused": true }));
    assert_eq!(next(&mut fixture).await, r#"true a Some("Unreadable")"#);
    put_secret(&server, "Yg==");
    sleep(SECRETS_EVERY).await;
    assert_eq!(next(&mut fixture).await, r#"true b Some("Unreadable")"#);
    put_cluster(&server, "shop", 1, &servers("db-1"));
    assert_eq!(next(&mut fixture).await, "false b None");
}
