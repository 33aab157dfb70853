//! Tests that set registrations, acknowledge recoveries and toggle the global recovery switch through the API, then
//! read the results back.

use super::*;

/// Sends a request to `backend` and returns the response's payload, or its error message if the call failed.
async fn details(backend: &Arc<FakeBackend>, path: &str) -> Value {
    let (status, response) = get_from(backend, &format!("/api/{path}")).await;
    assert!(
        response.get("Code").is_none() || (status == 200) == (response["Code"] == "OK"),
        "{path}: {status} {response}"
    );
    match response["Code"].as_str() {
        Some("OK") => response["Details"].clone(),
        Some(_) => response["Message"].clone(),
        None => response,
    }
}

fn key(host: &str) -> Value {
    json!({ "Hostname": host, "Port": 3306 })
}

#[tokio::test]
async fn downtime_can_be_begun_replaced_and_ended() {
    let backend = FakeBackend::new(vec![shop()]);
    assert_eq!(details(&backend, "begin-downtime/r1/3306/ada/new%20disk/2h").await, key("r1"));
    assert_eq!(keys(&details(&backend, "downtimed/shop").await), ["r1:3306"]);
    let replica = details(&backend, "instance/r1/3306").await;
    assert_eq!(
        [
            &replica["IsDowntimed"],
            &replica["DowntimeOwner"],
            &replica["DowntimeReason"],
            &replica["DowntimeEndTimestamp"]
        ],
        [&json!(true), &json!("ada"), &json!("new disk"), &json!("2026-01-02T05:04:05Z")]
    );
    let again = details(&backend, "begin-downtime/r1/3306/bob/still").await;
    assert_eq!(again, key("r1"), "a new downtime must replace the old one");
    assert_eq!(backend.0.lock().unwrap()[0].registered.downtimes.len(), 1);
    assert_eq!(details(&backend, "end-downtime/r1/3306").await, key("r1"));
    assert_eq!(details(&backend, "downtimed").await, json!([]));
    let wrong = details(&backend, "begin-downtime/r1/3306/ada/disk/soon").await;
    assert!(wrong.as_str().unwrap().contains("invalid duration"), "{wrong}");
    assert_eq!(details(&backend, "begin-downtime/nobody/3306/ada/disk/1h").await, "Cannot read instance: nobody:3306");
}

#[tokio::test]
async fn downtime_owner_comes_from_registration_or_spec_maintenance() {
    let mut shop = shop();
    let rest = |until: &str, owner: &str| json!({ "until": until, "reason": "new disk", "owner": owner });
    let mut registered = rest("2026-01-02T04:00:00Z", "ann");
    (registered["server"], registered["since"]) = (json!("r1:3306"), json!("2026-01-02T03:02:35Z"));
    shop.registered = Arc::new(serde_json::from_value(json!({ "downtimes": [registered] })).unwrap());
    let (mut over, mut holds) = (rest("2026-01-02T03:00:00Z", "bob"), rest("2026-01-03T00:00:00Z", "ada"));
    (over["servers"], holds["servers"]) = (json!(["r3"]), json!(["p:3306", "R2"]));
    shop.maintenance = serde_json::from_value(json!([over, holds])).unwrap();
    let backend = FakeBackend::new(vec![shop]);
    for (server, owner, until, elapsed) in [
        ("r1", "ann", "2026-01-02T04:00:00Z", 90_000_000_000_u64),
        ("r2", "ada", "2026-01-03T00:00:00Z", 0),
        ("p", "ada", "2026-01-03T00:00:00Z", 0),
        ("r3", "", "", 0),
    ] {
        let response = details(&backend, &format!("instance/{server}/3306")).await;
        let found = ["DowntimeOwner", "DowntimeEndTimestamp", "ElapsedDowntime"].map(|field| &response[field]);
        assert_eq!(found, [&json!(owner), &json!(until), &json!(elapsed)], "{server}");
    }
}

#[tokio::test]
async fn maintenance_has_one_owner_at_a_time() {
    let backend = FakeBackend::new(vec![shop()]);
    assert_eq!(details(&backend, "begin-maintenance/r1/3306/ada/upgrade").await, key("r1"));
    let refused = details(&backend, "begin-maintenance/r1/3306/bob/upgrade").await;
    assert_eq!(refused, "r1:3306 is under maintenance by ada: upgrade");
    let all = details(&backend, "maintenance").await;
    assert_eq!((&all[0]["Owner"], &all[0]["Key"], &all[0]["IsActive"]), (&json!("ada"), &key("r1"), &json!(true)));
    assert_eq!(details(&backend, "in-maintenance/r1/3306").await, key("r1"));
    assert_eq!(details(&backend, &format!("end-maintenance/{}", all[0]["MaintenanceId"])).await, key("r1"));
    assert_eq!(details(&backend, "in-maintenance/r1/3306").await, Value::Null);
    assert!(details(&backend, "end-maintenance/7").await.as_str().unwrap().contains("no maintenance"));
}

#[tokio::test]
async fn trailing_newline_is_trimmed_from_owner_and_reason() {
    let backend = FakeBackend::new(vec![shop()]);
    assert_eq!(details(&backend, "begin-maintenance/r1/3306/ada%0A/new%20disk%0A").await, key("r1"));
    let all = details(&backend, "maintenance").await;
    assert_eq!((&all[0]["Owner"], &all[0]["Reason"]), (&json!("ada"), &json!("new disk")));
    assert_eq!(details(&backend, "begin-maintenance/r1/3306/ada/upgrade").await, key("r1"));
}

#[tokio::test]
async fn a_candidate_is_registered_for_an_hour() {
    let backend = FakeBackend::new(vec![shop()]);
    assert_eq!(details(&backend, "register-candidate/r1/3306/prefer_not").await, key("r1"));
    let registered = backend.0.lock().unwrap()[0].registered.candidates.clone();
    assert_eq!(
        serde_json::to_value(&registered).unwrap(),
        json!([
            { "server": "r1:3306", "rule": "PreferNot", "until": "2026-01-02T04:04:05Z" }
        ])
    );
    let rules = details(&backend, "bulk-promotion-rules").await;
    assert_eq!(
        (&rules[1]["Hostname"], &rules[1]["PromotionRuleExpiry"]),
        (&json!("r1"), &json!("2026-01-02 04:04:05"))
    );
    let wrong = details(&backend, "register-candidate/r1/3306/often").await;
    assert!(wrong.as_str().unwrap().contains("must, prefer, neutral, prefer_not, must_not"), "{wrong}");
}

#[tokio::test]
async fn tags_are_matched_by_name_value_and_negation() {
    let backend = FakeBackend::new(vec![shop()]);
    for path in ["tag/r1/3306?tag=role%3Dbackup", "tag/r2/3306/role/reports", "tag/r2/3306?tag=old"] {
        details(&backend, path).await;
    }
    assert_eq!(details(&backend, "tags/r2/3306").await, json!(["old", "role=reports"]));
    assert_eq!(details(&backend, "tag-value/r1/3306?tag=role").await, "backup");
    assert_eq!(details(&backend, "tag-value/r1/3306/old").await, "tag old not found for r1:3306");
    for (wanted, servers) in [
        ("role", json!([key("r1"), key("r2")])),
        ("role=backup", json!([key("r1")])),
        ("role,~old", json!([key("r1")])),
        ("~role", json!([key("p"), key("r3")])),
        ("~role=backup,role", json!([key("r2")])),
    ] {
        assert_eq!(details(&backend, &format!("tagged/?tag={wanted}")).await, servers, "{wanted}");
    }
    let tree = details(&backend, "topology-tags/shop").await;
    assert!(tree.as_str().unwrap().lines().nth(2).unwrap().ends_with("] [old,role=reports]"), "{tree}");
    assert_eq!(details(&backend, "untag/r2/3306?tag=old").await, json!([key("r2")]));
    assert_eq!(details(&backend, "untag-all?tag=role=backup").await, json!([key("r1")]));
    assert_eq!(details(&backend, "tagged?tag=role").await, json!([key("r2")]));
    for wrong in ["tag/r1/3306", "tag/r1/3306?tag=~a", "tagged?tag=", "untag-all?tag=a,b"] {
        assert!(details(&backend, wrong).await.is_string(), "{wrong}");
    }
}

#[tokio::test]
async fn a_pool_is_replaced_as_a_whole() {
    let backend = FakeBackend::new(vec![shop()]);
    assert_eq!(details(&backend, "submit-pool-instances/reports?instances=r1%3A3306%2Cr3%2Cp").await, "reports");
    let members = details(&backend, "cluster-pool-instances/shop").await;
    assert_eq!(members, json!({ "reports": [key("p"), key("r1"), key("r3")] }));
    let usable = details(&backend, "heuristic-cluster-pool-instances/shop/reports").await;
    assert_eq!(keys(&usable), ["r1:3306"], "p is not a replica and r3 is dead");
    assert_eq!(details(&backend, "heuristic-cluster-pool-lag/shop/").await, 0);
    let (_, response) = get_from(&backend, "/api/submit-pool-instances/reports?instances=r2,far").await;
    assert!(response["Message"].as_str().unwrap().contains("no cluster: far:3306"), "{response}");
    assert_eq!(details(&backend, "cluster-pool-instances/shop/reports").await, json!({ "reports": [key("r2")] }));
    details(&backend, "submit-pool-instances/reports?instances=").await;
    assert_eq!(details(&backend, "cluster-pool-instances/shop").await, json!({}));
}

#[tokio::test]
async fn cluster_is_found_by_its_alias() {
    let backend = FakeBackend::new(vec![shop(), cluster("garden", &mut snapshot::Cluster::primary_and_replicas(0))]);
    details(&backend, "set-cluster-alias/shop?alias=web").await;
    assert_eq!(details(&backend, "cluster-info/web").await["ClusterAlias"], "web");
    assert_eq!(details(&backend, "cluster-info/shop").await["ClusterAlias"], "web");
    assert_eq!(
        details(&backend, "set-cluster-alias/shop?alias=garden").await,
        "the alias is already a name of cluster prod/garden"
    );
    details(&backend, "set-cluster-alias/web?alias=").await;
    assert_eq!(details(&backend, "cluster-info/shop").await["ClusterAlias"], "shop");
}

#[tokio::test]
async fn recoveries_are_acknowledged_with_a_comment() {
    for path in ["cluster/shop", "cluster/alias/shop", "instance/old/3306", "1853070351733009", "uid/shop-7"] {
        let backend = FakeBackend::new(vec![shop()]);
        let path = format!("ack-recovery/{path}");
        assert_eq!(details(&backend, &path).await, "No acknowledge comment given", "{path}");
        // The server `old` is no longer in the cluster. orchestrator would not find it either.
        if path.contains("old") {
            assert_eq!(details(&backend, &format!("{path}?comment=seen")).await, "Cannot read instance: old:3306");
            continue;
        }
        assert_eq!(details(&backend, "audit-recovery?unacknowledged=true").await.as_array().unwrap().len(), 1);
        details(&backend, &format!("{path}?comment=seen%20it")).await;
        assert_eq!(details(&backend, "audit-recovery?unacknowledged=true").await, json!([]), "{path}");
        let record = &details(&backend, "audit-recovery").await[0];
        assert_eq!(
            (&record["AcknowledgedBy"], &record["AcknowledgedComment"]),
            (&json!("the orchestrator API"), &json!("seen it"))
        );
    }
    let backend = FakeBackend::new(vec![shop()]);
    assert_eq!(details(&backend, "ack-all-recoveries?comment=all").await, "all");
    assert_eq!(details(&backend, "audit-recovery?unacknowledged=true").await, json!([]));
    assert_eq!(
        details(&backend, "ack-recovery/7?comment=x").await,
        "recovery not found; use audit-recovery to list the IDs"
    );
}

#[tokio::test]
async fn global_recoveries_can_be_disabled_and_enabled() {
    let backend = FakeBackend::new(vec![shop()]);
    assert_eq!(details(&backend, "check-global-recoveries").await, "enabled");
    assert_eq!(details(&backend, "disable-global-recoveries").await, "disabled");
    assert_eq!(details(&backend, "check-global-recoveries").await, "disabled");
    assert_eq!(details(&backend, "enable-global-recoveries").await, "enabled");
}
