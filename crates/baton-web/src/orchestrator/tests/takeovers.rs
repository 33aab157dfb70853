//! A call that orchestrator refuses creates no resource, and gets orchestrator's error message.

use baton_core::{
    model::{
        observation::BinlogFormat,
        policy::{Policy, PromotionRule, Within},
        version::Version,
    },
    testing::snapshot::{addr, transactions},
};

use super::*;

/// Builds the cluster `shop` and applies `change`. Initially, `p` has the replicas `r1` and `r2`, and `r1` has the
/// replica `below`.
fn shop_with(change: impl FnOnce(&mut snapshot::Cluster, &mut Policy)) -> Arc<FakeBackend> {
    let (mut servers, mut policy) = (snapshot::Cluster::primary_and_replicas(2), policy());
    servers.add("below");
    servers.follow("below", "r1");
    servers.look();
    change(&mut servers, &mut policy);
    for _ in 0..20 {
        servers.advance(200);
        servers.look();
    }
    let mut shop = cluster("shop", &mut servers);
    Arc::make_mut(&mut shop.picture).policy = Policy { cluster_name: "shop".to_owned(), ..policy };
    FakeBackend::new(vec![shop])
}

async fn assert_refused(backend: &Arc<FakeBackend>, path: &str, text: &str) {
    let (status, response) = get_from(backend, &format!("/api/{path}")).await;
    assert_eq!((status, backend.requests()), (500, Vec::new()), "{path}: {response}");
    assert!(response["Message"].as_str().unwrap().contains(text), "{path}: {response}");
}

async fn assert_requests(backend: &Arc<FakeBackend>, path: &str, text: &str) {
    let (status, response) = get_from(backend, &format!("/api/{path}")).await;
    let requests = backend.requests().concat();
    assert!(status == 200 && requests.contains(text), "{path}: {response} {requests}");
    assert_eq!(response["Details"]["SuccessorKey"]["Hostname"], "p", "{path} responds with the record");
}

#[tokio::test]
async fn accepted_calls_become_a_switchover_or_a_failover() {
    let backend = shop_with(|_, _| {});
    for hint in ["shop", "p/3306"] {
        for (path, request) in [
            ("graceful-master-takeover/HINT/r1/3306", "to: Some(\"r1:3306\")"),
            ("graceful-master-takeover-auto/HINT/R2/3306", "to: Some(\"r2:3306\")"),
            ("graceful-master-takeover-auto/HINT", "Switchover(MysqlSwitchoverSpec { cluster_name: \"shop\", to: None"),
            ("force-master-failover/HINT", "candidate: None"),
            ("force-master-takeover/HINT/r1/3306", "candidate: Some(\"r1:3306\")"),
        ] {
            assert_requests(&backend, &path.replace("HINT", hint), request).await;
        }
    }
}

#[tokio::test]
async fn call_for_an_earlier_primary_is_refused() {
    let mut shop = cluster("shop", &mut snapshot::Cluster::primary_and_replicas(2));
    let last = baton_core::testing::record::recovery(7, "operator", &addr("r1"));
    Arc::make_mut(&mut shop.picture).history.last = Some(last);
    let backend = FakeBackend::new(vec![shop]);
    let changed = "the request is for the primary r1:3306, but the primary is p:3306";
    assert_refused(&backend, "force-master-failover/r1/3306", changed).await;
    assert_refused(&backend, "graceful-master-takeover-auto/shop?expectedPrimary=r1:3306", changed).await;
    assert_refused(&backend, "force-master-failover/shop?expectedPrimary=", "expectedPrimary").await;
    let carried = "expected: Some(Expected { primary: Some(\"p:3306\")";
    assert_requests(&backend, "force-master-failover/r2/3306", carried).await;
    assert_requests(&backend, "graceful-master-takeover-auto/shop?expectedPrimary=p:3306", carried).await;
    assert_requests(&backend, "graceful-master-takeover/r1/3306/r1/3306", "to: Some(\"r1:3306\")").await;
}

#[tokio::test]
async fn graceful_takeover_without_a_target_needs_a_single_replica() {
    let text = "GracefulMasterTakeover: target instance not indicated, auto=false, and master p:3306 has 2 replicas";
    for path in ["graceful-master-takeover/shop", "graceful-master-takeover/p/3306", "graceful-master-takeover/shop/"] {
        assert_refused(&shop_with(|_, _| {}), path, text).await;
    }
    let with =
        |replicas| FakeBackend::new(vec![cluster("shop", &mut snapshot::Cluster::primary_and_replicas(replicas))]);
    assert_requests(&with(1), "graceful-master-takeover/shop", "to: Some(\"r1:3306\")").await;
    assert_refused(&with(0), "graceful-master-takeover-auto/shop", "Master p:3306 doesn't seem to have replicas").await;
}

#[tokio::test]
async fn target_must_be_a_direct_replica() {
    let backend = shop_with(|_, _| {});
    for call in ["graceful-master-takeover", "graceful-master-takeover-auto"] {
        for target in ["below", "p", "unknown"] {
            let text = format!("{target}:3306 must be directly replicating from the master p:3306");
            assert_refused(&backend, &format!("{call}/shop/{target}/3306"), &text).await;
        }
    }
    let text = "You may only promote a direct child of the master p:3306. The master of below:3306 is r1:3306.";
    assert_refused(&backend, "force-master-takeover/shop/below/3306", text).await;
    assert_refused(&backend, "force-master-takeover/shop/unknown/3306", "Instance not found").await;
}

#[tokio::test]
async fn forced_calls_that_orchestrator_lacks_are_refused() {
    let backend = shop_with(|_, _| {});
    for hint in ["shop", "p/3306"] {
        assert_refused(&backend, &format!("force-master-takeover/{hint}"), "needs a target").await;
        assert_refused(&backend, &format!("force-master-failover/{hint}/r1/3306"), "takes no target").await;
    }
}

#[tokio::test]
async fn banned_or_lagging_target_is_refused() {
    let path = "graceful-master-takeover/shop/r2/3306";
    let banned = shop_with(|_, policy| {
        policy.promotion.registered.insert(addr("r2"), PromotionRule::MustNot);
    });
    assert_refused(&banned, path, "designated instance r2:3306 cannot be promoted due to promotion rule").await;
    let lagging = shop_with(|servers, _| servers.server("r2").observation.channels[0].seconds_behind = Some(21));
    assert_refused(&lagging, path, "r2:3306 seems to be lagging too much").await;
}

#[tokio::test]
async fn sibling_that_cannot_be_moved_needs_a_downtime() {
    type Fault = fn(&mut snapshot::Cluster, &mut Policy);
    let faults: [Fault; 4] = [
        |servers, _| servers.fail("r2", FailureKind::Refused),
        |servers, _| servers.server("r2").observation.identity.version = Version::mysql(8, 4, 1),
        |servers, _| servers.server("r2").observation.settings.binlog_format = BinlogFormat::Statement,
        |servers, _| servers.server("r1").observation.purged = transactions(1, 500),
    ];
    let (path, text) =
        ("graceful-master-takeover/shop/r1/3306", "cannot take over all of its siblings. Error: r2:3306");
    for fault in faults {
        let backend = shop_with(fault);
        assert_refused(&backend, path, text).await;
        get_from(&backend, "/api/begin-downtime/r2/3306/ada/broken").await;
        assert_requests(&backend, path, "Switchover(").await;
    }
    assert_refused(&shop_with(faults[0]), "graceful-master-takeover-auto/shop", text).await;
    let locked = shop_with(|_, _| {});
    get_from(&locked, "/api/begin-maintenance/r2/3306/ada/upgrade").await;
    locked.requests();
    assert_refused(&locked, path, text).await;
}

#[tokio::test]
async fn co_primaries_and_read_only_primaries_are_refused_as_in_orchestrator() {
    let pair = shop_with(|servers, _| {
        let executed = servers.server("p").observation.executed.clone();
        servers.follow("p", "r2");
        let fixture = &mut servers.server("p").observation;
        (fixture.settings.read_only, fixture.settings.super_read_only, fixture.executed) = (false, false, executed);
    });
    for path in
        ["graceful-master-takeover/shop/r2/3306", "graceful-master-takeover-auto/shop", "force-master-failover/shop"]
    {
        assert_refused(&pair, path, "Cannot deduce cluster master for p:3306").await;
    }
    assert_requests(&pair, "force-master-takeover/shop/r2/3306", "Failover(").await;
    let read_only = shop_with(|servers, _| servers.server("p").observation.settings.read_only = true);
    assert_refused(&read_only, "force-master-takeover/shop/r2/3306", "Cannot deduce cluster master").await;
    assert_requests(&read_only, "force-master-failover/shop", "Failover(").await;
}

fn kill_primary(servers: &mut snapshot::Cluster) {
    servers.fail("p", FailureKind::Refused);
    servers.lose_source("r1");
    servers.lose_source("r2");
}

#[tokio::test]
async fn promotion_in_another_region_or_zone_is_refused_in_orchestrators_words() {
    for (within, setting) in [(Within::Region, "Region"), (Within::Zone, "DataCenter")] {
        let placed = |r2: &str, dead: bool| {
            shop_with(|servers, policy| {
                policy.promotion.within = within;
                for (name, place) in [("p", "east"), ("r1", "west"), ("r2", r2)] {
                    let facts = policy.servers.entry(addr(name)).or_default();
                    (facts.region, facts.zone) = (Some(place.to_owned()), Some(place.to_owned()));
                }
                if dead {
                    kill_primary(servers);
                }
            })
        };
        let text =
            format!("PreventCross{setting}MasterFailover: will not promote server in west when failed server in east");
        for path in ["graceful-master-takeover/shop/r1/3306", "force-master-takeover/shop/r1/3306"] {
            assert_refused(&placed("east", false), path, &text).await;
        }
        for path in ["graceful-master-takeover-auto/shop", "force-master-failover/shop"] {
            assert_refused(&placed("west", false), path, &text).await;
            assert_requests(&placed("east", false), path, "cluster_name: \"shop\"").await;
        }
        assert_refused(&placed("west", true), "recover/p/3306", &text).await;
        assert_refused(&placed("east", true), "recover-lite/p/3306/r1/3306", &text).await;
    }
}

#[tokio::test]
async fn recover_does_not_replace_a_primary_that_is_only_unreachable() {
    let backend = shop_with(|servers, _| {
        servers.fail("p", FailureKind::Silent);
        for name in ["r1", "r2"] {
            let replica = servers.server(name);
            replica.hears = false;
            replica.observation.channels[0].heartbeat_interval_ms = Some(0);
        }
    });
    let analyses = get_from(&backend, "/api/replication-analysis/instance/p/3306").await.1;
    assert_eq!(analyses["Details"][0]["Analysis"], "UnreachableMasterWithLaggingReplicas");
    assert_refused(&backend, "recover/p/3306", "Recovery not attempted").await;
}
