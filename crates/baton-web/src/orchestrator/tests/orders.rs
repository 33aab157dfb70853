//! Tests for the sort orders that scripts rely on, for pagination, and for finding clusters by name.

use baton_core::testing::snapshot::addr;

use super::*;

/// Builds a cluster in which each server replicates from the previous one.
fn chain(name: &str, servers: &[&str]) -> Cluster {
    let mut fixture = snapshot::Cluster::default();
    for server in servers {
        fixture.add(server);
    }
    for pair in servers.windows(2) {
        fixture.follow(pair[1], pair[0]);
    }
    fixture.snapshot.primary = Some(addr(servers[0]));
    cluster(name, &mut fixture)
}

/// Builds two clusters whose primaries sort in the opposite order from their resource names.
fn garden_and_shop() -> Arc<FakeBackend> {
    FakeBackend::new(vec![chain("garden", &["z-db-1", "z-db-9", "z-db-2"]), chain("shop", &["a-db-10", "db-1"])])
}

async fn response(backend: &Arc<FakeBackend>, path: &str) -> Value {
    get_from(backend, &format!("/api/{path}")).await.1
}

#[tokio::test]
async fn clusters_are_sorted_by_primary_address() {
    let backend = garden_and_shop();
    assert_eq!(response(&backend, "clusters").await, json!(["a-db-10:3306", "z-db-1:3306"]));
    assert_eq!(response(&backend, "clusters-info").await[0]["ClusterAlias"], "shop");
    assert_eq!(keys(&response(&backend, "masters").await), ["a-db-10:3306", "z-db-1:3306"]);
    for cluster in backend.0.lock().unwrap().iter_mut() {
        let servers = cluster.servers().cloned().collect();
        Arc::make_mut(&mut cluster.picture).policy.maintenance = servers;
    }
    let resting = ["a-db-10:3306", "db-1:3306", "z-db-1:3306", "z-db-9:3306", "z-db-2:3306"];
    assert_eq!(keys(&response(&backend, "downtimed").await), resting, "by cluster, then by distance from its master");
}

#[tokio::test]
async fn read_calls_accept_a_unique_substring_but_prefer_a_full_name() {
    let backend = garden_and_shop();
    backend.0.lock().unwrap().push(chain("crm", &["10.0.0.15"]));
    for (hint, cluster) in [
        ("db-9", "garden"),
        ("A-DB", "shop"),
        ("-db-10:33", "shop"),
        ("db-1", "shop"),
        ("z-db-1", "garden"),
        ("10.0.0.15", "crm"),
    ] {
        assert_eq!(response(&backend, &format!("cluster-info/{hint}")).await["ClusterAlias"], cluster, "{hint}");
    }
    for hint in ["db-7", "db-", "z-db", "10.0.0.1", "10.0.0.1:3306"] {
        let message = format!("Unable to determine cluster name. clusterHint={hint}");
        assert_eq!(response(&backend, &format!("cluster-info/{hint}")).await["Message"], message);
    }
}

/// Write calls that identify a cluster by name.
const CHANGES: [&str; 6] = [
    "graceful-master-takeover/HINT",
    "graceful-master-takeover-auto/HINT",
    "force-master-failover/HINT",
    "force-master-takeover/HINT/web-db-2/3306",
    "ack-recovery/cluster/HINT?comment=seen",
    "set-cluster-alias/HINT?alias=web",
];

#[tokio::test]
async fn name_of_unresponsive_cluster_never_selects_another_cluster() {
    let backend = FakeBackend::new(vec![
        chain("shop-eu", &["shop-eu-1", "web-db-2"]),
        cluster("shop", &mut snapshot::Cluster::default()),
    ]);
    for call in CHANGES.into_iter().chain(["master/HINT"]) {
        let message = "no responding cluster is named \"shop\": one is missing";
        assert_eq!(response(&backend, &call.replace("HINT", "shop")).await["Message"], message, "{call}");
    }
    assert_eq!(backend.requests(), Vec::<String>::new());
    assert_eq!(
        response(&backend, "force-master-failover/shop-eu").await["Code"],
        "OK",
        "an unresponsive cluster must not block calls for other clusters"
    );
}

#[tokio::test]
async fn write_calls_require_a_full_cluster_name() {
    let backend = FakeBackend::new(vec![chain("shop-eu", &["web-db-1", "web-db-2", "10.0.0.15"])]);
    for call in CHANGES {
        for hint in ["shop", "db-1:3306", "web-db", "10.0.0.1", "web-db-1:33"] {
            let message = format!(
                "Unable to determine cluster name. clusterHint={hint} (a call that changes a cluster needs its full name)"
            );
            assert_eq!(response(&backend, &call.replace("HINT", hint)).await["Message"], message, "{call}");
        }
        assert_eq!(backend.requests(), Vec::<String>::new(), "{call}");
        for hint in ["shop-eu", "web-db-1:3306", "WEB-DB-2", "10.0.0.15"] {
            assert_eq!(response(&backend, &call.replace("HINT", hint)).await["Code"], "OK", "{call} {hint}");
            assert_eq!(backend.requests().len(), 1, "{call} {hint}");
        }
    }
    let ambiguous = response(&backend, "force-master-failover/db-1/3306").await;
    assert!(ambiguous["Message"].as_str().unwrap().contains("=db-1:3306 "), "{ambiguous}");
    backend.0.lock().unwrap().push(chain("crm", &["web-db-1"]));
    let several = "web-db-1 matches several clusters: prod/shop-eu, prod/crm; select one as NAMESPACE:NAME";
    assert_eq!(response(&backend, "force-master-failover/web-db-1").await["Message"], several);
}

fn in_namespace(namespace: &str, mut cluster: Cluster) -> Cluster {
    namespace.clone_into(&mut cluster.key.namespace);
    cluster
}

#[tokio::test]
async fn name_of_clusters_in_two_namespaces_is_refused_with_the_choices() {
    let shops = [("a", "a-db"), ("b", "b-db")].map(|(namespace, host)| in_namespace(namespace, chain("shop", &[host])));
    let backend = FakeBackend::new(shops.into());
    for call in CHANGES.into_iter().chain(["master/HINT"]) {
        let message = "shop matches several clusters: a/shop, b/shop; select one as NAMESPACE:NAME";
        assert_eq!(response(&backend, &call.replace("HINT", "shop")).await["Message"], message, "{call}");
    }
    assert_eq!(backend.requests(), Vec::<String>::new());
    for hint in ["b:shop", "b%2Fshop", "b-db:3306"] {
        assert_eq!(response(&backend, &format!("master/{hint}")).await["Key"]["Hostname"], "b-db", "{hint}");
    }
}

#[tokio::test]
async fn alias_does_not_shadow_another_clusters_name() {
    for (alias, host) in
        [("shop", "b-db"), ("b-db:3306", "b-db"), ("b-db", "b-db"), ("b:shop", "b-db"), ("web", "a-db")]
    {
        let mut other = in_namespace("a", chain("crm", &["a-db"]));
        Arc::make_mut(&mut other.registered).alias = Some(alias.to_owned());
        let backend = FakeBackend::new(vec![other, in_namespace("b", chain("shop", &["b-db"]))]);
        assert_eq!(response(&backend, &format!("master/{alias}")).await["Key"]["Hostname"], host, "{alias}");
    }
}

#[tokio::test]
async fn shared_address_selects_the_cluster_that_probed_it_successfully() {
    let mut other = in_namespace("a", chain("crm", &["b-db"]));
    Arc::make_mut(&mut other.picture).snapshot.servers.values_mut().for_each(|state| state.last = None);
    let backend = FakeBackend::new(vec![other, in_namespace("b", chain("shop", &["b-db"]))]);
    assert_eq!(response(&backend, "cluster-info/b-db:3306").await["ClusterAlias"], "shop");
    assert_eq!(response(&backend, "instance/b-db/3306").await["SuggestedClusterAlias"], "shop");
}

/// orchestrator assumes port 3306, and its client adds no port to a cluster name.
#[tokio::test]
async fn host_without_port_prefers_port_3306() {
    let at = |name: &str, host: &str, port: u16| {
        let mut cluster = chain(name, &[host]);
        let snapshot = &mut Arc::make_mut(&mut cluster.picture).snapshot;
        let state = snapshot.servers.remove(&addr(host)).unwrap();
        let server = ServerAddr::new(host, port).unwrap();
        snapshot.servers.insert(server.clone(), state);
        snapshot.primary = Some(server);
        cluster
    };
    let backend = FakeBackend::new(vec![at("crm", "db-1", 3307), at("shop", "db-1", 3306), at("garden", "db-2", 3307)]);
    for (host, cluster) in [("db-1", "shop"), ("db-1:3307", "crm"), ("DB-2", "garden")] {
        assert_eq!(response(&backend, &format!("force-master-failover/{host}")).await["Code"], "OK", "{host}");
        let request = backend.requests().concat();
        assert!(request.contains(&format!("cluster_name: {cluster:?}")), "{host}: {request}");
    }
    backend.0.lock().unwrap().push(at("web", "db-2", 3308));
    let several = "db-2 matches several clusters: prod/garden, prod/web; select one as NAMESPACE:NAME";
    assert_eq!(response(&backend, "force-master-failover/db-2").await["Message"], several);
}

#[tokio::test]
async fn short_host_name_works_for_reads_but_not_for_writes() {
    let garden = chain("garden", &["db-1.example", "db-2.east.example", "10.0.0.1"]);
    let backend = FakeBackend::new(vec![garden, chain("shop", &["db-2.west.example", "db-3.example", "db-3"])]);
    for (host, server) in [
        ("db-1", "db-1.example"),
        ("DB-1", "db-1.example"),
        ("db-2.east", "db-2.east.example"),
        ("db-3", "db-3"),
        ("10.0.0.1", "10.0.0.1"),
    ] {
        assert_eq!(response(&backend, &format!("instance/{host}/3306")).await["Key"]["Hostname"], server, "{host}");
    }
    for server in ["db/3306", "db-1/3307", "10.0/3306", "10.0.0/3306"] {
        let message = format!("Cannot read instance: {}", server.replace('/', ":"));
        assert_eq!(response(&backend, &format!("instance/{server}")).await["Message"], message);
    }
    let several = "db-2:3306 matches several servers: db-2.east.example:3306, db-2.west.example:3306";
    assert_eq!(response(&backend, "tags/db-2/3306").await["Message"], several);
    assert_eq!(response(&backend, "stop-replica/db-1/3306").await["Message"], "Cannot read instance: db-1:3306");
    assert_eq!(backend.requests(), Vec::<String>::new());
}

#[tokio::test]
async fn recoveries_are_listed_newest_first_in_pages_of_20() {
    let backend = garden_and_shop();
    for (number, cluster) in backend.0.lock().unwrap().iter_mut().enumerate() {
        let one = cluster.records[0].clone();
        let record = |day: usize| {
            let mut record = one.clone();
            record.metadata.name = Some(format!("day-{day:02}"));
            let day = format!("2026-01-{day:02}T00:00:00Z");
            record.metadata.creation_timestamp = serde_json::from_value(json!(day)).unwrap();
            record
        };
        // One cluster gets the odd days and the other the even days, oldest first.
        cluster.records = Arc::new((0..15).map(|pair| record(2 * pair + 1 + number)).collect());
    }
    for (list, day) in [("audit-recovery", "UID"), ("audit-failure-detection", "UID"), ("audit", "AuditTimestamp")] {
        let page = async |path: &str| {
            let page = response(&backend, path).await;
            let one = |one: &Value| one[day].as_str().unwrap().to_owned();
            page.as_array().unwrap().iter().map(one).collect::<Vec<_>>()
        };
        let (first, second) = (page(list).await, page(&format!("{list}/1")).await);
        assert_eq!((first.len(), second.len() >= 10, page(&format!("{list}/2")).await.len()), (20, true, 0), "{list}");
        let all = [first, second].concat();
        assert!(all.is_sorted_by(|one, next| one >= next) && all[0].contains("30"), "{list}: {all:?}");
    }
}

#[tokio::test]
async fn recoveries_are_derived_from_failover_records() {
    let (_, all) = get("/api/audit-recovery").await;
    let one = &all[0];
    assert_eq!((&one["UID"], &one["IsSuccessful"]), (&json!("shop-7"), &json!(true)));
    for id in ["Id", "LastDetectionId", "RelatedRecoveryId"] {
        assert_eq!(one[id], 1_853_070_351_733_009_u64, "{id}");
    }
    assert_eq!(one["SuccessorKey"], json!({ "Hostname": "p", "Port": 3306 }));
    let failure = &one["AnalysisEntry"];
    assert_eq!(failure["Analysis"], "DeadMaster");
    assert_eq!(failure["StartActivePeriod"], "2026-01-01 00:00:00");
    assert_eq!(one["RecoveryEndTimestamp"], "2026-01-01T00:00:01Z");
    for path in [
        "audit-recovery/cluster/shop",
        "audit-recovery/alias/shop/0",
        "audit-recovery/id/1853070351733009",
        "audit-recovery/uid/shop-7",
        "audit-recovery/uid/shop-epoch-7",
    ] {
        assert_eq!(get(&format!("/api/{path}")).await.1, all, "{path}");
    }
    assert_eq!(get("/api/audit-recovery/1").await.1, json!([]), "there is one page");
    let (_, steps) = get("/api/audit-recovery-steps/shop-7").await;
    assert_eq!(get("/api/audit-recovery-steps/shop-epoch-7").await.1, steps);
    assert_eq!(get("/api/ack-recovery/uid/shop-epoch-7?comment=seen").await.0, 200);
    assert_eq!((&steps[0]["AuditAt"], &steps[0]["Id"]), (&json!("2026-01-01 00:00:01"), &json!(1)));
}

/// IDs must increase, because scripts remember the last ID that they have seen.
#[tokio::test]
async fn recovery_ids_increase_with_time() {
    let mut shop = shop();
    let one = shop.records[0].clone();
    let record = |(uid, second): &(&str, u32)| {
        let mut record = one.clone();
        (record.metadata.name, record.metadata.uid) = (Some((*uid).to_owned()), Some(format!("{uid}000-1111")));
        let made = json!(format!("2026-01-01T00:00:0{second}Z"));
        record.metadata.creation_timestamp = serde_json::from_value(made).unwrap();
        record
    };
    // Each pair is the start of a record's UID and the second in which the record was created.
    shop.records = Arc::new([("00002", 2), ("00001", 3), ("fffff", 1), ("00003", 2)].iter().map(record).collect());
    let backend = FakeBackend::new(vec![shop]);
    let all = response(&backend, "audit-recovery").await;
    let all = all.as_array().unwrap();
    assert_eq!(all.iter().map(|one| &one["UID"]).collect::<Vec<_>>(), ["00001", "00003", "00002", "fffff"]);
    let numbers: Vec<_> = all.iter().map(|one| one["Id"].as_u64().unwrap()).collect();
    assert!(numbers.is_sorted_by(|one, next| one > next) && numbers[0] < 1 << 53, "{numbers:?}");
    for one in all {
        assert_eq!(response(&backend, &format!("audit-recovery/id/{}", one["Id"])).await, json!([one]));
    }
}

/// A script that configures a proxy from an incomplete list would remove the missing cluster from the proxy.
#[tokio::test]
async fn list_calls_fail_while_a_cluster_is_unresponsive() {
    let backend = garden_and_shop();
    backend.0.lock().unwrap().push(cluster("busy", &mut snapshot::Cluster::default()));
    for path in [
        "clusters",
        "clusters-info",
        "masters",
        "all-instances",
        "search/db",
        "bulk-instances",
        "bulk-promotion-rules",
        "problems",
        "downtimed",
        "maintenance",
        "tagged?tag=a",
        "replication-analysis",
        "blocked-recoveries",
        "submit-masters-to-kv-stores",
        "audit",
        "audit-recovery",
        "forget/busy-db/3306",
        "forget-cluster/busy",
        "ack-all-recoveries?comment=seen",
        // The requested item could be in the unresponsive cluster.
        "audit-recovery/uid/busy-7",
        "audit-recovery-steps/busy-7",
        "tagged/busy-db/3306?tag=a",
        "audit/instance/busy-db/3306",
    ] {
        let (status, response) = get_from(&backend, &format!("/api/{path}")).await;
        assert_eq!((status, &response["Message"]), (500, &json!("one is missing")), "{path}: {response}");
    }
    for path in [
        "cluster/shop",
        "master/shop",
        "instance/db-1/3306",
        "problems/shop",
        "replication-analysis/shop",
        "audit-recovery/cluster/shop",
        "audit-recovery/alias/shop/1",
        "audit-recovery/id/1853070351733009",
        "audit-recovery/uid/shop-7",
        "audit-recovery/uid/shop-epoch-7",
        "audit-recovery-steps/shop-7",
        "untag/db-1/3306?tag=a",
        "tagged/db-1/3306?tag=a",
        "audit/instance/db-1/3306",
    ] {
        assert_eq!(get_from(&backend, &format!("/api/{path}")).await.0, 200, "{path}");
    }
}

#[tokio::test]
async fn audit_lists_operations_and_recoveries_with_their_requester() {
    let backend = FakeBackend::shop();
    let all = response(&backend, "audit").await;
    let moved = json!({
        "AuditId": 1_853_115_649_228_800_u64, "AuditTimestamp": "2026-01-01 12:00:00", "AuditType": "Relocate",
        "AuditInstanceKey": { "Hostname": "r2", "Port": 3306 },
        "Message": "to r1:3306; requested by ann at 10.0.0.1; Failed; r1:3306 does not answer (author unverified)",
    });
    assert_eq!((all.as_array().unwrap().len(), &all[0]), (2, &moved));
    assert_eq!((&all[1]["AuditType"], &all[1]["AuditInstanceKey"]["Hostname"]), (&json!("DeadMaster"), &json!("old")));
    assert_eq!(response(&backend, "audit/instance/r2/3306").await, json!([moved]));
    assert_eq!(
        response(&backend, "audit/instance/old/3306").await,
        json!([all[1]]),
        "a removed server must keep its entries"
    );
    assert_eq!(response(&backend, "audit/instance/r1/3306").await, json!([]));
}
