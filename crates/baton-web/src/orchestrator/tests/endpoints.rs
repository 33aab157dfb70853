//! Checks that every path of orchestrator 3.2.6, and those that Percona added, either works or explains why it is
//! unsupported. Calls that need a particular topology are tested in `takeovers` and `operators`.

use super::*;

/// Paths below `/api`, separated by whitespace, that use the server and cluster names of [`shop`]. A leading `!` marks
/// an unsupported call.
const ENDPOINTS: &str = "
relocate/r2/3306/p/3306 relocate-below/r2/3306/p/3306 relocate-replicas/p/3306/r1/3306?pattern=r regroup-replicas/p/3306
move-up/r2/3306 move-up-replicas/r1/3306 move-below/r1/3306/r3/3306 move-equivalent/r1/3306/r3/3306 repoint/r1/3306/r3/3306
repoint-replicas/p/3306 make-co-master/r1/3306 take-siblings/r1/3306 take-master/r2/3306 enslave-siblings/r1/3306
enslave-master/r2/3306 !master-equivalent/p/3306/binlog.000001/4
!regroup-replicas-bls/p/3306 move-below-gtid/r1/3306/r3/3306 move-gtid/r1/3306/r3/3306 move-replicas-gtid/p/3306/r1/3306
regroup-replicas-gtid/p/3306 match/r1/3306/r3/3306 match-below/r1/3306/r3/3306 match-up/r2/3306 match-replicas/p/3306/r1/3306
match-up-replicas/r1/3306 regroup-replicas-pgtid/p/3306 !make-master/r1/3306 !make-local-master/r1/3306
!enable-gtid/r1/3306 !disable-gtid/r1/3306 gtid-errant-reset-master/r1/3306 gtid-errant-inject-empty/r1/3306 skip-query/r1/3306
start-replica/r1/3306 restart-replica/r1/3306 stop-replica/r1/3306 stop-replica-nice/r1/3306 reset-replica/r1/3306
detach-replica/r1/3306 detach-replica-master-host/r1/3306
start-slave/r1/3306 flush-binary-logs/r1/3306 enable-semi-sync-master/p/3306 disable-semi-sync-master/p/3306
enable-semi-sync-source/p/3306 disable-semi-sync-source/p/3306 !change-master-credentials/r1/3306
enable-semi-sync-replica/r1/3306 disable-semi-sync-replica/r1/3306 set-read-only/r1/3306 set-writeable/p/3306
purge-binary-logs/p/3306/binlog.000007?force=true restart-replica-statements/r1/3306?q=x
delay-replication/r1/3306/60 !kill-query/p/3306/7 !last-pseudo-gtid/p/3306 can-replicate-from/r1/3306/r2/3306
can-replicate-from-gtid/r1/3306/r2/3306
submit-pool-instances/reports?instances=r1 cluster-pool-instances/shop cluster-pool-instances/shop/reports
heuristic-cluster-pool-instances/shop heuristic-cluster-pool-instances/shop/reports heuristic-cluster-pool-lag/shop
heuristic-cluster-pool-lag/shop/reports
search/r search?s=r cluster/shop cluster/alias/shop cluster/instance/r1/3306 cluster-info/shop cluster-info/alias/shop
cluster-osc-replicas/shop set-cluster-alias/shop?alias=web clusters clusters-info masters master/shop instance-replicas/p/3306
all-instances downtimed downtimed/shop topology/shop topology/r1/3306 topology-tabulated/shop topology-tabulated/r1/3306
topology-tags/shop topology-tags/r1/3306 !snapshot-topologies problems problems/shop audit audit/1 audit/instance/r1/3306
audit/instance/r1/3306/1 resolve/r1/3306 bulk-instances bulk-promotion-rules
submit-masters-to-kv-stores submit-masters-to-kv-stores/shop tagged?tag=a tags/r1/3306 tag/r1/3306?tag=a tag/r1/3306/a/b
untag/r1/3306?tag=a untag-all?tag=a
instance/r1/3306 discover/r1/3306 async-discover/r1/3306 refresh/r1/3306 forget/gone/3306 forget-cluster/gone
begin-maintenance/r1/3306/ada/disk end-maintenance/r1/3306 in-maintenance/r1/3306 maintenance
begin-downtime/r1/3306/ada/disk begin-downtime/r1/3306/ada/disk/1h end-downtime/r1/3306
replication-analysis replication-analysis/shop replication-analysis/instance/r1/3306
force-master-failover/p/3306 force-master-failover/shop force-master-takeover/shop/r1/3306 force-master-takeover/p/3306/r1/3306
register-candidate/r1/3306/prefer automated-recovery-filters audit-failure-detection audit-failure-detection/1
audit-failure-detection/id/7 audit-failure-detection/alias/shop audit-failure-detection/alias/shop/1
replication-analysis-changelog audit-recovery audit-recovery/1 audit-recovery/id/7 audit-recovery/uid/shop-7
audit-recovery/cluster/shop audit-recovery/cluster/shop/1 audit-recovery/alias/shop audit-recovery/alias/shop/1
audit-recovery-steps/shop-7 active-cluster-recovery/shop recently-active-cluster-recovery/shop
recently-active-instance-recovery/r1/3306 ack-recovery/cluster/shop?comment=a ack-recovery/cluster/alias/shop?comment=a
ack-recovery/instance/r1/3306?comment=a ack-recovery/1853070351733009?comment=a ack-recovery/uid/shop-7?comment=a
ack-all-recoveries?comment=a blocked-recoveries blocked-recoveries/cluster/shop
disable-global-recoveries enable-global-recoveries check-global-recoveries
!headers health status lb-check _ping grab-election raft-yield/baton-1 raft-yield-hint/baton-1 !raft-peers raft-state
raft-leader raft-health !raft-status !raft-snapshot !raft-follower-health-report/a/b/c reload-configuration
hostname-resolve-cache reset-hostname-resolve-cache !raft-add-peer/a !raft-remove-peer/a routed-leader-check reelect
reload-cluster-alias !register-hostname-unresolve/r1/3306/v !deregister-hostname-unresolve/r1/3306
discovery-metrics-raw/60 !discovery-metrics-aggregated/60 discovery-queue-metrics-raw/60
!discovery-queue-metrics-aggregated/60 backend-query-metrics-raw/60 !backend-query-metrics-aggregated/60
write-buffer-metrics-raw/60 !write-buffer-metrics-aggregated/60
agents agent/db-1 agent-umount/db-1 agent-mount/db-1 agent-create-snapshot/db-1 agent-removelv/db-1 agent-mysql-stop/db-1
agent-mysql-start/db-1 agent-seed/a/b agent-active-seeds/db-1 agent-recent-seeds/db-1 agent-seed-details/1
agent-seed-states/1 agent-abort-seed/1 agent-custom-command/db-1/ls seeds
";

#[tokio::test]
async fn every_path_of_orchestrator_is_answered() {
    for path in ENDPOINTS.split_whitespace() {
        let (nothing, path) = path.strip_prefix('!').map_or((false, path), |path| (true, path));
        let (status, response) = get(&format!("/api/{path}")).await;
        let message = response["Message"].as_str().unwrap_or_default();
        let kept = !["agent", "changelog", "metrics-raw"].iter().any(|word| path.contains(word));
        assert!(kept || response == json!([]), "{path}: {response}");
        assert_eq!(status == 200, !nothing, "{path}: {response}");
        assert_eq!(message.contains("is not supported: "), nothing, "{path}: {response}");
    }
}

/// `curl -I` must be safe to use for checking that a path exists.
#[tokio::test]
async fn head_requests_change_nothing() {
    let backend = FakeBackend::shop();
    for (call, path) in FakeBackend::paths() {
        let request = Request::head(&path).body(Body::empty()).unwrap();
        let answer = router(backend.clone()).oneshot(request).await.unwrap();
        assert_eq!(answer.headers()["content-type"], "application/json", "{call}");
        assert_eq!(backend.requests(), Vec::<String>::new(), "{call}");
        assert!(!call.starts_with("/force-master-") || answer.status() == 200, "{call}");
    }
}

#[tokio::test]
async fn election_calls_request_a_leader_change() {
    let backend = FakeBackend::shop();
    for (path, request) in [
        ("reelect", " leads"),
        ("grab-election", "baton-1 leads"),
        ("raft-yield/baton-2", "baton-2 leads"),
        ("raft-yield-hint/baton-0", ""),
    ] {
        let (status, response) = get_from(&backend, &format!("/api/{path}")).await;
        assert_eq!((status, backend.requests().concat().as_str()), (200, request), "{path}: {response}");
    }
}

#[tokio::test]
async fn binary_log_and_delay_parameters_reach_the_operation() {
    let backend = FakeBackend::shop();
    for (path, wanted) in [
        ("purge-binary-logs/r1/3306/b.000007", "PurgeBinaryLogs, binary_log: Some(\"b.000007\")"),
        ("flush-binary-logs/r1/3306", "FlushBinaryLogs, binary_log: None"),
        ("flush-binary-logs/r1/3306?binlog=b.000009", "FlushBinaryLogs, binary_log: Some(\"b.000009\")"),
        ("delay-replication/r1/3306/60", "DelayReplication, binary_log: None, delay: Some(Duration { ms: 60000 })"),
    ] {
        let (_, response) = get_from(&backend, &format!("/api/{path}")).await;
        assert!(response["Details"] == 60 || response["Details"]["Key"]["Hostname"] == "r1", "{path}: {response}");
        let request = backend.requests().concat().replace("server: \"r1:3306\", source: None, ", "");
        assert!(request.contains(&format!("action: {wanted}")), "{path}: {request}");
    }
}

/// These calls need a precondition that does not hold here, such as a failure, an existing ID, or being the leader.
#[tokio::test]
async fn calls_with_unmet_preconditions_return_the_reason() {
    for (path, status, why) in [
        ("recover/p/3306", 500, "has no failure that a recovery would fix"),
        ("recover-lite/r1/3306/r2/3306", 500, "has no failure that a recovery would fix"),
        ("leader-check", 404, "Not leader"),
        ("leader-check/503", 503, "Not leader"),
        ("end-maintenance/7", 500, "no maintenance has the ID 7"),
        ("take-master/r1/3306", 500, "graceful-master-takeover"),
        ("move-up/r1/3306", 500, "p:3306 has no replication source"),
        ("discover/far/3306", 500, "add far:3306 to spec.servers"),
        ("forget/r1/3306", 500, "would be discovered again"),
        ("forget-cluster/shop", 500, "delete MysqlCluster prod/shop"),
        ("reload-configuration?config=/etc/orchestrator.conf.json", 500, "baton import orchestrator"),
        ("restart-replica-statements/r3/3306", 500, "r3:3306 is not responding"),
    ] {
        let (found, response) = get(&format!("/api/{path}")).await;
        assert!(found == status && response.to_string().contains(why), "{path}: {found} {response}");
    }
}

#[tokio::test]
async fn recover_fails_over_a_dead_primary_and_can_skip_hooks() {
    for (path, lite) in
        [("recover/p/3306", false), ("recover/p/3306?skipProcesses=true", true), ("recover-lite/p/3306/r1/3306", true)]
    {
        let mut fixture = snapshot::Cluster::primary_and_replicas(2);
        fixture.look();
        fixture.fail("p", FailureKind::Refused);
        ["r1", "r2"].iter().for_each(|replica| fixture.lose_source(replica));
        for _ in 0..20 {
            fixture.advance(200);
            fixture.look();
        }
        let backend = FakeBackend::new(vec![cluster("shop", &mut fixture)]);
        let (status, response) = get_from(&backend, &format!("/api/{path}")).await;
        assert_eq!((status, &response["Details"]["Hostname"]), (200, &json!("p")), "{response}");
        let request = backend.1.lock().unwrap().pop().unwrap();
        assert!(request.starts_with("Failover(") && request.contains(&format!("skip_hooks: {lite}")), "{request}");
    }
}

#[tokio::test]
async fn load_balancers_find_the_leader() {
    for (path, status) in [
        ("leader-check", 404),
        ("leader-check/503", 503),
        ("leader-check/100", 404),
        ("routed-leader-check", 200),
        ("lb-check", 200),
    ] {
        assert_eq!(get(&format!("/api/{path}")).await.0, status, "{path}");
    }
    let (_, response) = get("/api/status").await;
    assert_eq!(
        (&response["Details"]["Hostname"], &response["Details"]["RaftLeader"]),
        (&json!("baton-1"), &json!("baton-0"))
    );
    assert_eq!((get("/api/raft-state").await.1, get("/api/agents/").await.1), (json!("Follower"), json!([])));
}

#[tokio::test]
async fn locate_gtid_errant_reads_binary_logs_only_for_errant_transactions() {
    let (mut shop, path, errant) = (shop(), "/api/locate-gtid-errant/r1/3306", snapshot::transactions(2, 3));
    assert_eq!(get_with(shop.clone(), path).await.1["Message"], "locate-errant-gtid: no errant-gtid on r1:3306");
    let snapshot = &mut Arc::make_mut(&mut shop.picture).snapshot;
    snapshot.servers.get_mut(&snapshot::addr("r1")).unwrap().errant = errant.clone();
    assert_eq!(get_with(shop, path).await.1["Details"], json!([format!("r1:3306 {errant}")]));
}

#[tokio::test]
async fn replication_analysis_can_be_filtered_by_server() {
    let mut fixture = snapshot::Cluster::primary_and_replicas(2);
    for server in ["p", "r1"] {
        fixture.server(server).observation.full = true;
    }
    let backend = FakeBackend::new(vec![cluster("shop", &mut fixture)]);
    for (path, servers) in [("shop", 2), ("instance/r1/3306", 1), ("instance/r2/3306", 0)] {
        let (_, response) = get_from(&backend, &format!("/api/replication-analysis/{path}")).await;
        let found = response["Details"].as_array().unwrap();
        assert_eq!(found.len(), servers, "{path}: {response}");
        assert!(servers != 1 || found[0]["AnalyzedInstanceKey"]["Hostname"] == "r1", "{response}");
    }
}

#[tokio::test]
async fn downtimed_server_is_not_listed_in_problems() {
    let backend = FakeBackend::shop();
    assert_eq!(keys(&get_from(&backend, "/api/problems").await.1), ["r3:3306"]);
    get_from(&backend, "/api/begin-downtime/r3/3306/ada/disk").await;
    for path in ["problems", "problems/shop"] {
        assert_eq!(get_from(&backend, &format!("/api/{path}")).await.1, json!([]), "{path}");
    }
}

#[tokio::test]
async fn search_matches_address_cluster_name_and_server_id() {
    let mut shop = shop();
    let server = Arc::make_mut(&mut shop.picture).snapshot.servers.get_mut(&snapshot::addr("r2")).unwrap();
    server.last.as_mut().unwrap().identity.server_id = 7707;
    let backend = FakeBackend::new(vec![shop]);
    let all = "p:3306 r1:3306 r3:3306 r2:3306";
    for (text, servers) in
        [("7707", "r2:3306"), ("770", ""), ("R2", "r2:3306"), ("Shop", all), ("p:33", all), ("3306", all)]
    {
        let (_, found) = get_from(&backend, &format!("/api/search?s={text}")).await;
        assert_eq!(keys(&found).join(" "), servers, "{text}");
    }
}

#[tokio::test]
async fn submit_masters_returns_the_primarys_consul_keys() {
    let pairs = async |cluster: Cluster| {
        let (_, response) = get_with(cluster, "/api/submit-masters-to-kv-stores/shop").await;
        let pair = |pair: &Value| format!("{}={}", pair["Key"].as_str().unwrap(), pair["Value"].as_str().unwrap());
        response["Details"].as_array().unwrap().iter().map(pair).collect::<Vec<_>>()
    };
    let key = "mysql/master/shop";
    let wanted = ["=p:3306", "/hostname=p", "/port=3306", "/ipv4=192.0.2.1", "/ipv6="];
    assert_eq!(pairs(shop()).await, wanted.map(|part| format!("{key}{part}")));
    let mut unresolved = shop();
    Arc::make_mut(&mut unresolved.picture).snapshot.primary = Some(snapshot::addr("r3"));
    let wanted = ["=r3:3306", "/hostname=r3", "/port=3306"];
    assert_eq!(
        pairs(unresolved).await,
        wanted.map(|part| format!("{key}{part}")),
        "the primary's host name does not resolve"
    );
}
