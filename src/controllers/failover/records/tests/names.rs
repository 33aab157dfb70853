//! Tests the names of records, and the pod names in them.

use baton_client::records::history::summary;

use super::*;
use crate::{
    controllers::{
        cluster::status::{StatusInput, render, tests::shown},
        failover::records::pods::KnownPods,
    },
    core::{
        failover::recovery::{record_name, stored_record_names},
        model::policy::ServerFacts,
    },
    k8s::jobs,
    v1alpha1::mysql_cluster::instances::names,
};

#[test]
fn record_is_not_named_like_a_pod_and_its_jobs_have_valid_names() {
    assert_eq!(names::number("shop", &record_name("shop", Epoch(3))), None);
    let [one, other] = [9998, 9999].map(|epoch| {
        let record = record_name(&"a".repeat(52), Epoch(epoch));
        [jobs::name("uid", &record, "failover"), jobs::label(&record)]
    });
    assert!(one.iter().zip(&other).all(|(one, other)| one.len() <= 63 && one != other), "{one:?} {other:?}");
}

/// Writes the cluster's status from its records, as the status writer does.
async fn write_status(server: &ApiServer) -> MysqlClusterStatus {
    let mut cluster = server.object("mysqlclusters", "default", "shop").unwrap();
    let input = StatusInput { last_failover: summary(&all(server).await, "shop", false), ..shown() };
    let status = render(&input, &serde_json::from_value(cluster["status"].take()).unwrap(), Timestamp::now());
    cluster["status"] = json!(status);
    server.put("mysqlclusters", &cluster);
    status
}

/// During an upgrade, two releases can each create a record for the same epoch.
#[tokio::test]
async fn of_two_records_for_one_epoch_only_the_first_to_raise_it_runs() {
    let [current, former] = stored_record_names("shop", Epoch(7));
    for (winner, loser) in [(&current, &former), (&former, &current)] {
        let server = server();
        let [won, lost] = [winner, loser].map(|name| Recovery { record: name.clone(), ..recovery(7, "a") });
        server.set_faults(|call| (call.resource == "mysqlclusters" && call.writes()).then_some(Fault::Refuse(500)));
        records(&server).begin(&lost).await.unwrap_err();
        server.clear_faults();
        records(&server).begin(&won).await.unwrap();
        // The loser's record is the newer one, as after a delayed request.
        let mut late = server.object("mysqlfailovers", "default", loser).unwrap();
        late["status"]["startedAt"] = json!("2100-01-01T00:00:00.000000Z");
        server.put("mysqlfailovers", &late);

        write_status(&server).await;
        assert_eq!(records(&server).claim(loser, "b", None).await.unwrap().phase, Phase::Refused);
        write_status(&server).await;
        let taken = records(&server).claim(winner, "b", None).await.unwrap();
        assert_eq!(taken.phase, Phase::Pending);
        records(&server).save(&Recovery { phase: Phase::Succeeded, ..taken }).await.unwrap();
        let last = write_status(&server).await.last_failover.unwrap();
        assert_eq!((&last.record, last.phase.as_str()), (winner, "Succeeded"));
    }
}

#[tokio::test]
async fn record_keeps_the_names_that_its_pods_had() {
    let (server, pods) = (server(), KnownPods::default());
    let update = |listed: &[(&str, &str)]| {
        let facts = |name: &str| ServerFacts { pod_name: Some(name.to_owned()), ..ServerFacts::default() };
        let servers = listed.iter().map(|(address, name)| (addr(address), facts(name))).collect();
        pods.update(&servers, |address| *address == addr("db-1:3306"));
    };
    let journal = records(&server).with_pods(pods.clone());
    update(&[("db-1:3306", "shop-1"), ("db-2:3306", "shop-2")]);
    // The primary's pod is deleted before the failover, and another pod gets its address during it.
    update(&[("db-2:3306", "shop-2"), ("db-9:3306", "uninvolved")]);
    journal.begin(&recovery(7, "a")).await.unwrap();
    update(&[("db-1:3306", "shop-4"), ("[2001:db8::1]:3306", "shop-3")]);
    journal.save(&Recovery { phase: Phase::Writable, ..recovery(7, "a") }).await.unwrap();
    records(&server).claim("shop-7", "b", None).await.unwrap();
    let stored = json!(all(&server).await[0].status.as_ref().unwrap().pods);
    assert_eq!(stored, json!({ "db-1:3306": "shop-1", "db-2:3306": "shop-2", "[2001:db8::1]:3306": "shop-3" }));
}
