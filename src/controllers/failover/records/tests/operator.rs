//! Tests of the operator's store: its finalizers, and the requests with which it begins a recovery from the watch cache.

use tokio::time::Instant;

use super::*;
use crate::v1alpha1::FINALIZER_RECOVERY;

/// Returns the operator's store, whose watch has delivered the cluster as it is now.
pub(super) fn of_operator(server: &ApiServer) -> Records {
    let cluster = serde_json::from_value(server.object("mysqlclusters", "default", "shop").unwrap()).unwrap();
    records(server).of_operator(watch::channel(Known::from([(key(), Arc::new(cluster))])).1)
}

fn set_epoch(server: &ApiServer, epoch: i64) {
    let mut cluster = server.object("mysqlclusters", "default", "shop").unwrap();
    cluster["status"]["epoch"] = json!(epoch);
    server.put("mysqlclusters", &cluster);
}

fn request_forced_failover(server: &ApiServer) -> Recovery {
    let request = json!({ "apiVersion": "mysql.baton.dev/v1alpha1", "kind": "MysqlFailover",
        "metadata": { "name": "shop-7", "namespace": "default" },
        "spec": { "clusterName": "shop", "cause": { "analysis": "Forced", "reason": "a drill" } } });
    server.put("mysqlfailovers", &request);
    let mut recovery = recovery(7, "a");
    "Forced".clone_into(&mut recovery.cause.analysis);
    recovery
}

#[tokio::test]
async fn record_has_its_finalizer_from_the_start() {
    for forced in [false, true] {
        let server = server();
        let recovery = if forced { request_forced_failover(&server) } else { recovery(7, "a") };
        of_operator(&server).begin(&recovery).await.unwrap();
        let record = server.object("mysqlfailovers", "default", "shop-7").unwrap();
        assert_eq!((&record["metadata"]["finalizers"], server.writes().len()), (&json!([FINALIZER_RECOVERY]), 3));
    }
}

#[tokio::test]
async fn forced_failover_begins_if_its_record_cannot_be_patched() {
    for fault in [Fault::Refuse(403), Fault::Hang, Fault::DoneButHang] {
        let server = server();
        server.set_faults(move |call| (call.verb == Verb::Patch).then(|| fault.clone()));
        of_operator(&server).begin(&request_forced_failover(&server)).await.unwrap();
        assert_eq!(epoch_of(&server), 7);
    }
}

/// The clock is simulated, so the elapsed time counts sequential calls.
#[tokio::test(start_paused = true)]
async fn recovery_begins_with_three_requests_in_two_round_trips() {
    let server = server();
    server.set_faults(|_| Some(Fault::Delay(50)));
    let started = Instant::now();
    of_operator(&server).begin(&recovery(7, "a")).await.unwrap();
    assert_eq!((started.elapsed().as_millis() / 50, server.calls().len(), epoch_of(&server)), (2, 3, 7));
    let cluster = server.object("mysqlclusters", "default", "shop").unwrap();
    assert_eq!(cluster["spec"]["credentials"]["secretName"], "s");
}

#[tokio::test]
async fn outdated_watch_neither_wins_a_taken_epoch_nor_loses_a_free_one() {
    for (watched, stored, wins) in [(6, 7, false), (6, 9, false), (6, 6, true), (9, 6, true)] {
        let server = server();
        set_epoch(&server, watched);
        let records = of_operator(&server);
        set_epoch(&server, stored);
        let result = records.begin(&recovery(7, "a")).await;
        assert_eq!(matches!(result, Err(JournalError::Lost(_))), !wins, "{watched} {stored}: {result:?}");
        assert_eq!(epoch_of(&server), if wins { 7 } else { stored });
    }
}
