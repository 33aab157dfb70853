//! Tests of the executor lease: handing a record to a Job, acquiring and renewing the lease, and taking over from a
//! dead Job.

use super::*;
use crate::{
    controllers::failover::records::executor::{DelegationState, delegation_state},
    core::failover::recovery::{JobRecord, JobReservation},
};

/// Returns a recovery that the operator `a` executes and can hand to a Job.
fn with_job() -> Recovery {
    Recovery { job: Some(JobRecord { name: "shop-7-failover".to_owned(), problem: String::new() }), ..recovery(7, "a") }
}

fn job(server: &ApiServer) -> Records {
    records(server).of_job(3)
}

async fn stored(server: &ApiServer) -> MysqlFailover {
    all(server).await.remove(0)
}

async fn hold(server: &ApiServer) -> Option<JobReservation> {
    history(&all(server).await, "shop", Timestamp::now()).hold
}

fn lost<T>(result: Result<T, JournalError>) -> bool {
    matches!(result, Err(JournalError::Lost(reason)) if !reason.is_empty())
}

fn kept<T>(result: Result<T, JournalError>) -> bool {
    matches!(result, Err(JournalError::Unavailable(reason)) if reason.contains("is reserved for another executor"))
}

/// An executor that takes over continues to count the timings from `status.startedAt`.
#[tokio::test]
async fn start_time_precedes_the_first_api_call() {
    let (server, (called, calls)) = (server(), std::sync::mpsc::channel());
    server.set_faults(move |_| called.send(Timestamp::now()).ok().map(|()| Fault::Delay(2)));
    records(&server).begin(&recovery(7, "a")).await.unwrap();
    assert!(stored(&server).await.status.unwrap().started_at.unwrap().0 <= calls.recv().unwrap());
}

#[tokio::test]
async fn job_acquires_only_a_record_handed_to_it_and_then_holds_it_exclusively() {
    let server = server();
    let (leader, job) = (records(&server), job(&server));
    leader.begin(&with_job()).await.unwrap();
    assert_eq!(
        (hold(&server).await, delegation_state(&stored(&server).await, "job")),
        (None, DelegationState::Waiting)
    );
    assert!(kept(job.claim("shop-7", "job", None).await), "the operator is the executor");
    leader.delegate_to_job(&with_job()).await.unwrap();
    let unclaimed = hold(&server).await.unwrap();
    assert_eq!(
        (unclaimed.patience_ms, delegation_state(&stored(&server).await, "job")),
        (10_000, DelegationState::Left)
    );
    assert!(lost(leader.save(&with_job()).await), "the record is delegated");
    assert!(kept(leader.claim("shop-7", "b", None).await), "the Job may still start");

    let taken = job.claim("shop-7", "job", None).await.unwrap();
    assert_eq!((taken.executor.as_str(), taken.job), ("job", with_job().job));
    assert!(matches!(delegation_state(&stored(&server).await, "another"), DelegationState::Over(_)));
    assert_eq!(hold(&server).await.unwrap().patience_ms, 3000);
    assert!(kept(job.claim("shop-7", "another", None).await), "only one Job holds the lease");
    assert!(kept(leader.claim("shop-7", "b", Some(&unclaimed)).await), "the record has changed");
    let next = Recovery { phase: Phase::Fencing, ..with_job() };
    let next = Recovery { executor: "job".to_owned(), ..next };
    job.save(&next).await.unwrap();
    assert_eq!(read_back(&stored(&server).await), next);
}

#[tokio::test]
async fn leader_takes_over_an_expired_executor_lease_but_not_a_renewed_one() {
    let server = server();
    let (leader, job) = (records(&server), job(&server));
    leader.begin(&with_job()).await.unwrap();
    leader.delegate_to_job(&with_job()).await.unwrap();
    job.claim("shop-7", "job", None).await.unwrap();
    let before = hold(&server).await.unwrap();
    job.renew("shop-7", "job").await.unwrap();
    assert!(kept(leader.claim("shop-7", "b", Some(&before)).await), "the lease was renewed");
    let dead = hold(&server).await.unwrap();
    assert_eq!(dead.reason, "Job shop-7-failover did not renew its executor lease within 3000 ms");
    let taken = leader.claim("shop-7", "b", Some(&dead)).await.unwrap();
    assert_eq!((taken.executor.as_str(), taken.job.unwrap().problem), ("b", dead.reason.clone()));
    assert_eq!((hold(&server).await, stored(&server).await.status.unwrap().claim), (None, None));
    assert!(lost(job.renew("shop-7", "job").await) && lost(job.save(&with_job()).await));
    assert!(kept(job.claim("shop-7", "job", None).await));
    // Another operator saw the same expired executor lease, and takes over later. The previous leader then loses the
    // record.
    let other = records(&server);
    assert!(other.claim("shop-7", "c", Some(&dead)).await.is_ok(), "a later leader can take over");
    assert!(lost(leader.save(&Recovery { executor: "b".to_owned(), ..with_job() }).await));
}

#[tokio::test]
async fn executor_lease_renewed_after_the_read_is_not_taken_over() {
    let server = server();
    let (leader, job) = (records(&server), job(&server));
    leader.begin(&with_job()).await.unwrap();
    leader.delegate_to_job(&with_job()).await.unwrap();
    job.claim("shop-7", "job", None).await.unwrap();
    let dead = hold(&server).await.unwrap();
    let (other, mut once) = (server.clone(), true);
    server.set_faults(move |call| {
        if call.verb == Verb::Replace && std::mem::take(&mut once) {
            let mut record = other.object("mysqlfailovers", "default", "shop-7").unwrap();
            record["status"]["claim"]["renewTime"] = json!("2030-01-01T00:00:00.000000Z");
            other.put("mysqlfailovers", &record);
        }
        None
    });
    let taken = leader.claim("shop-7", "b", Some(&dead)).await;
    assert!(matches!(taken, Err(JournalError::Unavailable(_))), "{taken:?}");
    assert_eq!(stored(&server).await.status.unwrap().executor.as_deref(), Some("job"));
}

#[tokio::test]
async fn handing_a_record_to_its_job_is_idempotent() {
    let server = server();
    let leader = records(&server);
    leader.begin(&with_job()).await.unwrap();
    server.set_faults(|call| (call.verb == Verb::Replace).then_some(Fault::DoneButHang));
    leader.delegate_to_job(&with_job()).await.unwrap();
    server.clear_faults();
    leader.delegate_to_job(&with_job()).await.unwrap();
    job(&server).claim("shop-7", "job", None).await.unwrap();
    records(&server).delegate_to_job(&with_job()).await.unwrap();
    let executor = stored(&server).await.status.unwrap().executor;
    assert_eq!(executor.as_deref(), Some("job"), "the Job remains the executor");
}

#[tokio::test]
async fn leader_waits_less_for_the_job_once_the_new_primary_is_writable() {
    let server = server();
    let leader = records(&server);
    leader.begin(&with_job()).await.unwrap();
    let writable = Recovery { phase: Phase::Writable, ..with_job() };
    leader.delegate_to_job(&writable).await.unwrap();
    assert_eq!(hold(&server).await.unwrap().patience_ms, 5000);
}

#[tokio::test]
async fn executor_loses_a_deleted_record() {
    let server = server();
    let (leader, job) = (records(&server), job(&server));
    leader.begin(&with_job()).await.unwrap();
    leader.delegate_to_job(&with_job()).await.unwrap();
    job.claim("shop-7", "job", None).await.unwrap();
    let ours = Recovery { executor: "job".to_owned(), ..with_job() };
    let api: Api<MysqlFailover> = Api::namespaced(server.client(), "default");
    api.delete("shop-7", &DeleteParams::default()).await.unwrap();
    // The first save uses the cached record, and the second one reads it.
    for _ in 0..2 {
        assert!(lost(job.save(&Recovery { phase: Phase::Fencing, ..ours.clone() }).await));
    }
    assert!(lost(job.renew("shop-7", "job").await));
}

#[tokio::test]
async fn job_reacquires_its_executor_lease_after_an_ambiguous_failure() {
    let server = server();
    let (leader, job) = (records(&server), job(&server));
    leader.begin(&with_job()).await.unwrap();
    leader.delegate_to_job(&with_job()).await.unwrap();
    // The record is written, but the following read of the cluster hangs.
    server.set_faults(|call| (call.resource == "mysqlclusters").then_some(Fault::Hang));
    assert!(job.claim("shop-7", "job", None).await.is_err());
    server.clear_faults();
    let before = stored(&server).await;
    assert_eq!(delegation_state(&before, "job"), DelegationState::Left);
    assert!(matches!(delegation_state(&before, "another"), DelegationState::Over(_)));
    assert!(kept(job.claim("shop-7", "another", None).await));
    let held = hold(&server).await.unwrap();
    assert_eq!(job.claim("shop-7", "job", None).await.unwrap().executor, "job");
    assert_ne!(hold(&server).await.unwrap().version, held.version, "a waiting leader sees the renewal");
    assert!(kept(leader.claim("shop-7", "b", Some(&held)).await));
}

/// A record's name consists of the cluster's name and a number, so names from different clusters can collide.
#[tokio::test]
async fn record_of_another_cluster_is_not_taken_over() {
    let server = server();
    records(&server).begin(&recovery(7, "a")).await.unwrap();
    let key = ClusterKey { namespace: "default".to_owned(), name: "other".to_owned() };
    let other = Records::new(&server.client(), key).with_budget(Duration::from_millis(200));
    assert!(lost(other.claim("shop-7", "b", None).await));
    assert_eq!(recovery_of(&stored(&server).await).unwrap().executor, "a");
}

/// The clock is simulated, so the elapsed time counts sequential calls.
#[tokio::test(start_paused = true)]
async fn job_has_stored_its_choice_after_five_requests_in_four_round_trips() {
    let (server, started) = (server(), tokio::time::Instant::now());
    server.set_faults(|_| Some(Fault::Delay(50)));
    let (leader, job) = (super::operator::of_operator(&server), job(&server));
    leader.begin(&with_job()).await.unwrap();
    let accepted = job.accept(leader.offer(&with_job()).await.unwrap().unwrap(), "job").await.unwrap();
    job.save(&Recovery { phase: Phase::Promoting, ..accepted }).await.unwrap();
    assert_eq!((started.elapsed().as_millis() / 50, server.calls().len()), (4, 5));
    job.renew("shop-7", "job").await.unwrap();
    assert_eq!(server.calls().len(), 6, "a renewal needs no read");
}

#[tokio::test]
async fn accepted_offer_excludes_the_leader_and_other_jobs() {
    let server = server();
    let (leader, other) = (records(&server), job(&server));
    leader.begin(&with_job()).await.unwrap();
    let offer = leader.offer(&with_job()).await.unwrap().unwrap();
    job(&server).accept(offer.clone(), "job").await.unwrap();
    assert!(lost(other.accept(offer, "other").await) && lost(leader.save(&with_job()).await));
    assert_eq!(leader.offer(&with_job()).await, Ok(None));
    // The leader falls back to this if the Job's response is lost.
    leader.delegate_to_job(&with_job()).await.unwrap();
    assert_eq!(stored(&server).await.status.unwrap().executor.as_deref(), Some("job"));
    assert_eq!(hold(&server).await.unwrap().patience_ms, 3000);
}

#[tokio::test]
async fn offer_is_void_once_a_leader_has_resumed_the_recovery() {
    for next in ["a", "b"] {
        let server = server();
        let leader = records(&server);
        leader.begin(&with_job()).await.unwrap();
        let offer = leader.offer(&with_job()).await.unwrap().unwrap();
        records(&server).claim("shop-7", next, None).await.unwrap();
        assert!(lost(job(&server).accept(offer, "job").await));
        assert_eq!(stored(&server).await.status.unwrap().executor.as_deref(), Some(next));
    }
}

#[tokio::test(start_paused = true)]
async fn save_counts_as_a_renewal_only_if_it_is_known_to_have_changed_the_record() {
    let server = server();
    let (leader, job) = (records(&server), job(&server));
    leader.begin(&with_job()).await.unwrap();
    let accepted = job.accept(leader.offer(&with_job()).await.unwrap().unwrap(), "job").await.unwrap();
    for (phase, fault, renews) in [
        (Phase::Promoting, Fault::Delay(50), true),
        (Phase::Promoting, Fault::Delay(50), false),
        (Phase::Writable, Fault::DoneBut(504), false),
    ] {
        server.set_faults(move |call| call.writes().then(|| fault.clone()));
        job.save(&Recovery { phase, ..accepted.clone() }).await.unwrap();
        assert_eq!(job.saved_at().await.take().is_some(), renews, "{phase:?}");
    }
}
