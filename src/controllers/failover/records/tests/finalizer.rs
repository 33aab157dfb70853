//! Tests of the finalizers that the executor of a recovery adds and removes.

use tokio::time::Instant;

use super::*;
use crate::{core::model::time::Mono, v1alpha1::FINALIZER_RECOVERY};

fn records(server: &ApiServer) -> Records {
    super::records(server).with_finalizers(RecoveryLimiter::default())
}

fn protected(server: &ApiServer) -> [bool; 2] {
    [("mysqlclusters", "shop"), ("mysqlfailovers", "shop-7")].map(|(resource, name)| {
        server.object(resource, "default", name).unwrap()["metadata"]["finalizers"] == json!([FINALIZER_RECOVERY])
    })
}

#[tokio::test]
async fn finalizers_are_set_from_the_start_to_the_end_of_a_recovery() {
    for forced in [false, true] {
        let (server, mut recovery) = (server(), recovery(7, "a"));
        if forced {
            "Forced".clone_into(&mut recovery.cause.analysis);
            let request = json!({ "apiVersion": "mysql.baton.dev/v1alpha1", "kind": "MysqlFailover",
                "metadata": { "name": "shop-7", "namespace": "default" },
                "spec": { "clusterName": "shop", "cause": { "analysis": "Forced", "reason": "a drill" } } });
            server.put("mysqlfailovers", &request);
        }
        let journal = records(&server);
        journal.begin(&recovery).await.unwrap();
        assert_eq!(protected(&server), [true; 2]);
        assert_eq!(server.writes().len(), 4, "no write conflicts with a patch");
        journal.save(&Recovery { phase: Phase::Fencing, ..recovery.clone() }).await.unwrap();
        assert_eq!(protected(&server), [true; 2]);
        journal.save(&Recovery { phase: Phase::Failed, ..recovery }).await.unwrap();
        assert_eq!(protected(&server), [false; 2]);
    }
}

/// The clock is simulated, so the elapsed time counts sequential calls.
#[tokio::test(start_paused = true)]
async fn recovery_begins_in_three_round_trips() {
    let server = server();
    server.set_faults(|_| Some(Fault::Delay(50)));
    let started = Instant::now();
    records(&server).begin(&recovery(7, "a")).await.unwrap();
    assert_eq!((started.elapsed().as_millis() / 50, protected(&server)), (3, [true; 2]));
}

#[tokio::test]
async fn many_concurrent_recoveries_make_no_patches() {
    let (server, turns) = (server(), RecoveryLimiter::default());
    let _others = [(); 4].map(|()| turns.try_acquire(&key(), 0, Mono(0)).unwrap());
    records(&server).with_finalizers(turns).begin(&recovery(7, "a")).await.unwrap();
    assert_eq!(protected(&server), [false, true]);
}

#[tokio::test]
async fn recovery_begins_if_the_cluster_cannot_be_patched() {
    for fault in [Fault::Refuse(403), Fault::Hang, Fault::DoneButHang] {
        let server = server();
        server.set_faults(move |call| (call.verb == Verb::Patch).then(|| fault.clone()));
        records(&server).begin(&recovery(7, "a")).await.unwrap();
        assert_eq!(epoch_of(&server), 7);
    }
}
