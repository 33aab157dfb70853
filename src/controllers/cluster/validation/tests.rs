//! Tests that every spec field reaches the desired state, and that invalid specs and Secrets are rejected.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::*;
use crate::{
    controllers::{model::routes::ServiceConfig, routing::services::ServiceRole},
    core::model::{
        observation::Identity,
        policy::{DataLoss, Detection, Failover, Mode, OldPrimary, ReadOnlyPrimary, SemiSync, ServerFacts, Tier},
    },
    k8s::secrets::fetch,
    testing::api_server::ApiServer,
};

fn cluster(spec: &Value) -> MysqlCluster {
    let mut whole = json!({ "credentials": { "secretName": "s" } });
    whole.as_object_mut().unwrap().extend(spec.as_object().unwrap().clone());
    serde_json::from_value(json!({
        "apiVersion": "mysql.baton.dev/v1alpha1", "kind": "MysqlCluster",
        "metadata": { "name": "shop", "namespace": "default", "uid": "u", "generation": 3 },
        "spec": whole, "status": { "epoch": 6, "primary": "db-1:3306" },
    }))
    .unwrap()
}

/// Returns a loaded Secret with the given plain-text keys and values.
async fn secret(data: &Value) -> Loaded {
    let server = ApiServer::new();
    let data: BTreeMap<String, k8s_openapi::ByteString> = data
        .as_object()
        .unwrap()
        .iter()
        .map(|(key, value)| (key.clone(), k8s_openapi::ByteString(value.as_str().unwrap().into())))
        .collect();
    server.put(
        "secrets",
        &json!({ "apiVersion": "v1", "kind": "Secret", "metadata": { "name": "s", "namespace": "default" }, "data": data }),
    );
    fetch(&kube::Api::default_namespaced(server.client()), "s").await.unwrap()
}

async fn secrets() -> Secrets {
    Secrets {
        credentials: secret(&json!({ "username": "baton", "password": "hunter2" })).await,
        ca: None,
        client: None,
    }
}

fn now() -> Timestamp {
    "2026-06-01T00:00:00Z".parse().unwrap()
}

pub(crate) async fn desired(spec: Value) -> Result<Desired, Invalid> {
    validate(&cluster(&spec), &secrets().await, &BTreeMap::new(), now())
}

fn addr(text: &str) -> ServerAddr {
    text.parse().unwrap()
}

#[tokio::test]
async fn defaults_are_filled_in() {
    let desired = desired(json!({ "servers": [{ "host": "DB-1" }] })).await.unwrap();
    let policy = &desired.policy;
    assert_eq!(policy.cluster_name, "shop");
    assert_eq!(policy.servers.keys().collect::<Vec<_>>(), [&addr("db-1:3306")]);
    assert_eq!((policy.failover.block_ms, policy.failover.keep_records), (3_600_000, 20));
    assert_eq!(policy.failover.data_loss, None);
    assert_eq!(policy.detection, Detection::of(Tier::Standard, None, true));
    assert!(policy.auto && policy.may_run_alone());
    assert!(policy.discovery.follow && !policy.paused);
    assert_eq!((desired.epoch, desired.primary), (Epoch(6), Some(addr("db-1:3306"))));
    assert_eq!(desired.connect.account.user, "baton");
    assert!(!format!("{:?}", desired.connect).contains("hunter2"));
    assert_eq!((desired.routing, &desired.semi_sync), (None, &None));
}

#[tokio::test]
async fn a_host_pattern_matches_every_name_of_a_server() {
    let rules = json!([{ "match": { "hostPattern": "^DB-(backup|report)[0-9]$|:3307$" }, "rule": "MustNot" }]);
    let desired = desired(json!({ "promotion": { "rules": rules } })).await.unwrap();
    let matches = |address: &str, hostname: &str, reported: Option<&str>| {
        let identity = Identity {
            uuid: String::new(),
            server_id: 1,
            version: crate::core::model::version::Version::mysql(8, 4, 0),
            hostname: hostname.to_owned(),
            reported: reported.map(addr),
        };
        desired.policy.promotion.rules[0].0.matches(&addr(address), &ServerFacts::default(), Some(&identity))
    };
    assert!(matches("db-backup1:3306", "a", None) && matches("10.0.0.7:3307", "a", None));
    assert!(matches("10.0.0.7:3306", "DB-Backup1", None) && matches("10.0.0.7:3306", "a", Some("db-report2:3306")));
    assert!(!matches("db-1:3306", "db-backup12", Some("db-1:3306")));
}

#[tokio::test]
async fn every_spec_field_reaches_the_policy() {
    let desired = desired(json!({
        "clusterName": "Shop", "port": 3307, "paused": true, "domain": "shop.example",
        "servers": [{ "host": "10.0.0.7", "zone": "z", "region": "r", "labels": { "rack": "1" }, "promotion": "Prefer" }],
        "discovery": { "follow": false, "from": "ReplicaHosts", "ignore": ["^10[.]9[.]"] },
        "promotion": {
            "rules": [{ "match": { "host": "db-?.*" }, "rule": "MustNot" }],
            "within": "Zone", "maxLag": "1500ms", "lagQuery": "SELECT 1", "relayLog": "Refuse",
        },
        "detection": { "tier": "Fast", "heartbeatInterval": "200ms", "replicationSettings": "Enforce",
            "stallAfter": "8s", "writeCanary": "On" },
        "failover": {
            "mode": "DetectOnly", "intermediate": "DetectOnly", "stalledPrimary": "DetectOnly",
            "readOnlyPrimary": "Automatic",
            "executor": "Job", "dataLoss": "Accept", "blockPeriod": "0s", "priority": 7, "detachLost": false,
            "oldPrimary": "Leave", "rebuild": "Clone", "rebuildTimeout": "1m", "keepRecords": 1,
        },
        "durability": { "mode": "SemiSync", "acks": 2, "zones": 3 },
        "repair": { "replicas": "Repair" },
        "routing": { "primaryService": "shop" },
    }))
    .await
    .unwrap();
    let policy = &desired.policy;
    let facts = &policy.servers[&addr("10.0.0.7:3306")];
    assert_eq!((facts.zone.as_deref(), facts.region.as_deref()), (Some("z"), Some("r")));
    assert_eq!((facts.labels["rack"].as_str(), facts.promotion), ("1", Some(PromotionRule::Prefer)));
    assert_eq!((policy.discovery.port, policy.discovery.from), (3307, DiscoverFrom::ReplicaHosts));
    assert!(policy.discovery.ignore[0].is_match("10.9.0.1:3306") && !policy.discovery.follow);
    let (rule, verdict) = &policy.promotion.rules[0];
    let matches = |text: &str| rule.matches(&addr(text), &ServerFacts::default(), None::<&Identity>);
    assert!(matches("db-1.example:3306") && !matches("xdb-1.example:3306") && !matches("db-12.example:1"));
    assert_eq!((*verdict, policy.promotion.within), (PromotionRule::MustNot, Within::Zone));
    assert_eq!((policy.promotion.max_lag_s, policy.promotion.relay_log), (Some(1.5), RelayLog::Refuse));
    let detection = Detection { stall_ms: 8000, write_canary: true, ..Detection::of(Tier::Fast, Some(200), true) };
    assert_eq!(policy.detection, detection);
    let failover = Failover {
        mode: Mode::DetectOnly,
        intermediate: Mode::DetectOnly,
        stalled: Mode::DetectOnly,
        read_only: ReadOnlyPrimary::Automatic,
        by_job: true,
        data_loss: Some(DataLoss::Accept),
        block_ms: 0,
        priority: 7,
        detach_lost: false,
        old_primary: OldPrimary::Leave,
        rebuild: true,
        rebuild_timeout_ms: 60_000,
        keep_records: 1,
    };
    assert_eq!(policy.failover, failover);
    assert_eq!(policy.semi_sync, Some(SemiSync { acks: 2, zones: 3, lowers: false }));
    assert!(desired.connect.keeps_semi_sync);
    assert!(policy.repair_replicas);
    assert_eq!(
        desired.routing,
        Some(ServiceConfig { service: "shop".to_owned(), port: 3307, part: ServiceRole::Primary })
    );
    assert_eq!((policy.cluster_name.as_str(), policy.paused), ("Shop", true));
    assert_eq!(desired.connect.lag_query.as_deref(), Some("SELECT 1"));
}

#[tokio::test]
async fn explicit_name_and_domain_disable_their_queries() {
    let queries = json!({ "clusterName": "SELECT 'x'", "domain": "SELECT 'd'", "zone": "SELECT 'z'" });
    let mut spec = json!({ "servers": [{ "host": "a" }], "queries": queries });
    let queries = desired(spec.clone()).await.unwrap().connect.queries;
    assert_eq!((queries.cluster_name.as_deref(), queries.domain.as_deref()), (Some("SELECT 'x'"), Some("SELECT 'd'")));
    let mut object = cluster(&spec);
    object.status.as_mut().unwrap().cluster_name = Some("queried".to_owned());
    assert_eq!(cluster_name(&object), "queried", "the queried name is used for ownership");
    spec["clusterName"] = json!("Given");
    spec["domain"] = json!("given.example");
    let queries = desired(spec.clone()).await.unwrap().connect.queries;
    assert_eq!((queries.cluster_name, queries.domain, queries.zone.as_deref()), (None, None, Some("SELECT 'z'")));
    let mut object = cluster(&spec);
    object.status.as_mut().unwrap().cluster_name = Some("queried".to_owned());
    assert_eq!(cluster_name(&object), "Given");
}

#[tokio::test]
async fn spec_errors_that_the_crd_cannot_detect_are_rejected() {
    for (spec, category, expected) in [
        (json!({ "servers": [{ "host": "db-1" }, { "host": "DB-1" }] }), "InvalidSpec", "is listed twice"),
        (json!({ "servers": [{ "host": "a'b" }] }), "InvalidSpec", "servers: host is not"),
        (
            json!({ "servers": [{ "host": "db-1" }], "routing": { "proxies": [
                { "name": "a", "proxysql": { "address": "proxy:6032", "secretName": "p", "writerHostgroup": 10 } },
                { "name": "b", "proxysql": { "address": "Proxy:6032", "secretName": "p", "writerHostgroup": 9, "readerHostgroup": 10 } },
            ] } }),
            "InvalidSpec",
            "hostgroup 10 of ProxySQL proxy:6032 is listed twice",
        ),
        (
            json!({ "servers": [{ "host": "a" }], "discovery": { "ignore": ["("] } }),
            "InvalidSpec",
            "discovery.ignore: \"(\" is not a supported regular expression",
        ),
        (
            json!({ "servers": [{ "host": "a" }], "discovery": { "ignore": ["a{9000}", "b{9000}"] } }),
            "InvalidSpec",
            "discovery.ignore: \"b{9000}\" exceeds the limit of 16384 characters",
        ),
    ] {
        let error = desired(spec).await.unwrap_err();
        assert_eq!(error.category(), category);
        assert!(error.to_string().contains(expected), "{error}");
    }
}

#[tokio::test]
async fn maintenance_expires_and_a_bare_host_matches_all_its_servers() {
    let entry = |servers: Value, until: &str| json!({ "servers": servers, "until": until, "reason": "r" });
    let spec = json!({
        "servers": [{ "host": "db-1" }, { "host": "db-1", "port": 3307 }, { "host": "2001:db8::1" }],
        "maintenance": [
            entry(json!(["db-1", "2001:db8::1", "[2001:db8::2]:3309"]), "2026-06-01T00:00:01Z"),
            entry(json!(["db-9"]), "2026-06-01T00:00:00Z"),
        ],
    });
    let servers = desired(spec.clone()).await.unwrap().policy.maintenance;
    let shown: Vec<_> = servers.iter().map(ToString::to_string).collect();
    assert_eq!(shown, ["[2001:db8::1]:3306", "[2001:db8::2]:3309", "db-1:3306", "db-1:3307"]);
    let later = "2026-06-01T00:00:01Z".parse().unwrap();
    let after = validate(&cluster(&spec), &secrets().await, &BTreeMap::new(), later).unwrap();
    assert_eq!(after.policy.maintenance, BTreeSet::new());
}

#[tokio::test]
async fn secret_with_a_missing_key_is_rejected() {
    let cluster = cluster(&json!({ "servers": [{ "host": "db-1" }] }));
    let check = |secrets: Secrets| validate(&cluster, &secrets, &BTreeMap::new(), now());
    let without = Secrets { credentials: secret(&json!({ "username": "baton" })).await, ..secrets().await };
    assert_eq!(check(without).unwrap_err().to_string(), "Secret s lacks the required key password");
    let ca = Secrets { ca: Some(secret(&json!({ "other": "x" })).await), ..secrets().await };
    assert_eq!(check(ca).unwrap_err().category(), "SecretIncomplete");
    let data = json!({ "username": "b", "password": "p", "replication-username": "r", "replication-password": "q\n" });
    let both = check(Secrets { credentials: secret(&data).await, ..secrets().await }).unwrap();
    let replication = both.connect.replication.unwrap();
    assert_eq!((replication.user.as_str(), replication.password.expose_secret()), ("r", "q"));
}

#[tokio::test]
async fn pod_zone_tls_name_and_deletion_reach_the_desired_state() {
    let pod = PodServer {
        facts: ServerFacts { zone: Some("z".to_owned()), ..ServerFacts::default() },
        tls_name: Some("shop-0.shop.default.svc".to_owned()),
        leaving: Some("u".to_owned()),
    };
    let pods = [(addr("10.0.0.1:3306"), pod)].into();
    let spec = json!({ "podSelector": { "matchLabels": { "app": "shop" } } });
    let desired = validate(&cluster(&spec), &secrets().await, &pods, now()).unwrap();
    assert_eq!(desired.policy.servers[&addr("10.0.0.1:3306")].zone.as_deref(), Some("z"));
    assert_eq!(desired.connect.tls_names[&addr("10.0.0.1:3306")], "shop-0.shop.default.svc");
    assert_eq!(desired.leaving, [(addr("10.0.0.1:3306"), "u".to_owned())].into());
}

#[tokio::test]
async fn stale_replicas_serve_reads_only_under_an_explicit_minimum() {
    for (routing, expected) in [
        (json!({}), (Some(60.0), 0, true)),
        (json!({ "minReadable": 1, "maxReplicaLag": "5s" }), (Some(5.0), 1, true)),
        (json!({ "minReadable": 0 }), (Some(60.0), 0, false)),
    ] {
        let reading = desired(json!({ "routing": routing })).await.unwrap().policy.reading;
        assert_eq!((reading.max_lag_s, reading.min, reading.uses_primary), expected);
    }
}

#[tokio::test]
async fn named_ca_is_verified_in_every_mode() {
    for mode in ["Preferred", "Required"] {
        let desired = desired(json!({ "tls": { "mode": mode, "caSecretName": "ca" } })).await.unwrap();
        assert_eq!(desired.connect.tls_mode, wire::TlsMode::VerifyCA);
        assert_eq!(desired.policy.verification, Verification::Verified);
    }
}

#[tokio::test]
async fn server_that_had_tls_before_a_restart_needs_it() {
    let server = |address, tls| json!({ "address": address, "role": "Replica", "state": "Unknown", "tls": tls });
    let mut cluster = cluster(&json!({}));
    let status = json!({ "servers": [server("db-1:3306", true), server("db-2:3306", false)] });
    cluster.status = serde_json::from_value(status).unwrap();
    let connect = validate(&cluster, &secrets().await, &BTreeMap::new(), now()).unwrap().connect;
    let tls = crate::controllers::model::connect::session_options(&connect).tls;
    for (server, expected) in [(addr("db-1:3306"), true), (addr("db-2:3306"), false)] {
        assert_eq!([tls.is_required(&server), connect.login(&server).require_tls], [expected; 2]);
    }
    cluster.spec.tls.mode = wire::TlsMode::Disabled;
    connect.learned.restore(&cluster);
    assert!(!tls.is_required(&addr("db-1:3306")));
}

#[tokio::test]
async fn waiting_job_receives_all_that_a_failover_uses() {
    let example = include_str!("../../../../tests/api/accepted/everything.yaml");
    let example: Vec<Value> = serde_saphyr::from_multiple(example).unwrap();
    let mut spec = example.into_iter().find(|it| it["kind"] == "MysqlCluster").unwrap()["spec"].take();
    spec.as_object_mut().unwrap().remove("tls");
    let sent = desired(spec).await.unwrap();
    sent.connect.learned.had_tls.lock().insert("db-1:3306".parse().unwrap());
    let received: Desired = serde_json::from_str(&serde_json::to_string(&sent).unwrap()).unwrap();
    let used = |it: Desired| {
        let had_tls = it.connect.learned.had_tls.lock().clone();
        (it.key, it.uid, it.policy, it.connect, had_tls, it.routing, it.routes.options, it.routes.proxy, it.known)
    };
    assert_eq!(used(received), used(sent));
}
