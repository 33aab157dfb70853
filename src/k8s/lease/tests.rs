//! Tests of the elector against an in-process API server. They cover the IO and timing that the state machine's own
//! tests cannot.

mod fake;

use std::sync::atomic::{AtomicU64, Ordering};

use axum::http::Method;
use fake::{Connection, FakeServer, Fault};
use serde_json::json;
use tokio::{task::JoinHandle, time::Instant};

use super::*;
use crate::engine::clock::SystemClock;

/// Tokio's virtual clock, plus an offset that can jump forward while no task runs. The jump simulates a frozen process.
#[derive(Debug)]
struct VirtualClock {
    started: Instant,
    frozen_ms: AtomicU64,
}

impl VirtualClock {
    fn start() -> Arc<Self> {
        Arc::new(Self { started: Instant::now(), frozen_ms: AtomicU64::new(0) })
    }

    fn freeze_ms(&self, ms: u64) {
        self.frozen_ms.fetch_add(ms, Ordering::SeqCst);
    }
}

impl Clock for VirtualClock {
    fn now(&self) -> Mono {
        let passed = u64::try_from(self.started.elapsed().as_millis()).unwrap();
        Mono(passed + self.frozen_ms.load(Ordering::SeqCst))
    }

    fn wall_ms(&self) -> u64 {
        1_767_225_600_000 + self.now().0
    }

    async fn sleep_ms(&self, ms: u64) {
        tokio::time::sleep(Duration::from_millis(ms)).await;
    }
}

struct Contender<C> {
    task: JoinHandle<Result<Outcome, Lost>>,
    end: CancellationToken,
    leader: Leader,
    connection: Connection,
    clock: Arc<C>,
}

impl<C: Clock> Contender<C> {
    fn start(server: &FakeServer, clock: &Arc<C>, name: &str, timing: Timing) -> Self {
        Self::start_as(server, clock, name, timing, |elector| elector)
    }

    fn start_as(
        server: &FakeServer,
        clock: &Arc<C>,
        name: &str,
        timing: Timing,
        kind: fn(Elector<C>) -> Elector<C>,
    ) -> Self {
        let (client, connection) = server.client();
        let (namespace, lease) = ("ops".to_owned(), "baton".to_owned());
        let settings = Settings { namespace, name: lease, identity: name.to_owned(), timing };
        let (elector, leader) = Elector::new(client, settings, Arc::clone(clock));
        let end = CancellationToken::new();
        let task = tokio::spawn(kind(elector).run(end.clone()));
        Self { task, end, leader, connection, clock: Arc::clone(clock) }
    }

    fn is_leader(&self) -> bool {
        self.leader.leader_until().is_some_and(|until| self.clock.now() < until)
    }

    /// Waits until this contender is the leader, and returns the clock time in milliseconds.
    async fn leader_at(&mut self) -> u64 {
        while !self.is_leader() {
            assert!(self.leader.changed().await, "the elector has ended");
        }
        self.clock.now().0
    }
}

async fn pass(ms: u64) {
    tokio::time::sleep(Duration::from_millis(ms)).await;
}

#[tokio::test(start_paused = true)]
async fn a_released_lease_is_taken_and_renewed_with_one_request_a_period() {
    let (server, clock) = (FakeServer::start(false), VirtualClock::start());
    let mut a = Contender::start(&server, &clock, "a", Timing::FAST);
    assert_eq!(a.leader_at().await, 0);
    pass(1_000).await;
    assert_eq!(a.connection.requests(), [Method::GET, Method::PUT, Method::PUT, Method::PUT]);
    assert_eq!(
        server.lease()["spec"],
        json!({"holderIdentity": "a", "leaseDurationSeconds": 3, "leaseTransitions": 5,
            "acquireTime": "2026-01-01T00:00:00.000000Z", "renewTime": "2026-01-01T00:00:00.800000Z"})
    );
    let holder = Some("a".to_owned());
    let standing = ElectionState { leader_until: Some(Mono(2_800)), holder, transitions: 5, unwanted: false };
    assert_eq!(a.leader.standing(), standing);
}

#[tokio::test(start_paused = true)]
async fn missing_lease_is_created_and_acquired_after_one_lease_duration() {
    let (server, clock) = (FakeServer::start(true), VirtualClock::start());
    let mut a = Contender::start(&server, &clock, "a", Timing::FAST);
    pass(100).await;
    assert_eq!(server.lease()["spec"]["holderIdentity"], json!(""));
    assert_eq!(a.leader_at().await, 3_000);
}

#[tokio::test(start_paused = true)]
async fn graceful_shutdown_lets_a_standby_take_over_immediately() {
    let (server, clock) = (FakeServer::start(false), VirtualClock::start());
    let mut a = Contender::start(&server, &clock, "a", Timing::FAST);
    a.leader_at().await;
    let mut b = Contender::start(&server, &clock, "b", Timing::FAST);
    pass(2_450).await;
    let released_at = clock.now();
    a.end.cancel();
    let taken_ms = b.leader_at().await - released_at.0;
    assert!(taken_ms < 100, "{taken_ms} ms; the next poll was due in 350 ms");
    assert_eq!(a.task.await.unwrap(), Ok(Outcome::Released));
    assert_eq!(server.lease()["spec"]["leaseTransitions"], json!(6));
}

#[tokio::test(start_paused = true)]
async fn leader_sees_a_handover_request_and_the_preferred_successor_wins() {
    let (server, clock) = (FakeServer::start(false), VirtualClock::start());
    let mut a = Contender::start(&server, &clock, "a", Timing::FAST);
    a.leader_at().await;
    pass(100).await;
    let b = Contender::start(&server, &clock, "b", Timing::FAST);
    let mut c = Contender::start(&server, &clock, "c", Timing::FAST);
    pass(1_000).await;
    assert!(!a.leader.standing().unwanted);
    b.leader.hand_over("c").await.unwrap();
    while !a.leader.standing().unwanted {
        assert!(a.leader.changed().await, "the elector has ended");
    }
    assert!(a.is_leader() && clock.now() <= Mono(1_600), "a still leads, and sees the request at its next renewal");
    a.end.cancel();
    let released_at = clock.now().0;
    assert!(c.leader_at().await < released_at + 50, "the next poll of b and c was due in 100 ms");
    assert_eq!(a.task.await.unwrap(), Ok(Outcome::Released));
    pass(1_000).await;
    assert!(!b.is_leader() && !c.leader.standing().unwanted, "the request is cleared");
    assert_eq!(server.lease()["metadata"]["annotations"], json!({}));
}

#[tokio::test(start_paused = true)]
async fn partitioned_leader_stops_before_a_standby_takes_over() {
    let (server, clock) = (FakeServer::start(false), VirtualClock::start());
    let mut a = Contender::start(&server, &clock, "a", Timing::FAST);
    a.leader_at().await;
    let b = Contender::start(&server, &clock, "b", Timing::FAST);
    pass(1_000).await;
    a.connection.set(Some(Fault::Lost));
    let (mut a_end, mut b_begin) = (0, 0);
    for _ in 0..400 {
        pass(10).await;
        assert!(!(a.is_leader() && b.is_leader()));
        if a.is_leader() {
            a_end = clock.now().0;
        } else if b.is_leader() && b_begin == 0 {
            b_begin = clock.now().0;
        }
    }
    // The last renewal began at 800 ms.
    assert!((2_780..=2_800).contains(&a_end), "{a_end}");
    assert!((3_800..=3_820).contains(&b_begin), "{b_begin}");
    assert_eq!(a.task.await.unwrap(), Err(Lost::Validity));
}

#[tokio::test(start_paused = true)]
async fn renewals_that_are_applied_but_not_answered_do_not_count() {
    let (server, clock) = (FakeServer::start(false), VirtualClock::start());
    let mut a = Contender::start(&server, &clock, "a", Timing::FAST);
    a.leader_at().await;
    pass(100).await;
    a.connection.set(Some(Fault::Unanswered));
    pass(1_000).await;
    assert_eq!(a.leader.leader_until(), Some(Mono(2_000)), "no renewal is confirmed yet");
    a.connection.set(None);
    pass(500).await;
    assert!(a.leader.leader_until() > Some(Mono(3_000)), "{:?}", a.leader);
    a.connection.set(Some(Fault::Unanswered));
    assert_eq!(a.task.await.unwrap(), Err(Lost::Validity));
}

#[tokio::test(start_paused = true)]
async fn leader_survives_external_edits_of_the_lease_unless_the_holder_changes() {
    let (server, clock) = (FakeServer::start(false), VirtualClock::start());
    let mut a = Contender::start(&server, &clock, "a", Timing::FAST);
    a.leader_at().await;
    server.edit(|lease| lease["metadata"]["labels"] = json!({"team": "db"}));
    pass(3_000).await;
    assert!(a.is_leader());
    assert_eq!(server.lease()["metadata"]["labels"], json!({"team": "db"}));
    server.delete();
    pass(3_000).await;
    assert!(a.is_leader(), "a deleted lease is created again");
    server.edit(|lease| lease["spec"]["holderIdentity"] = json!("c"));
    assert_eq!(a.task.await.unwrap(), Err(Lost::Taken { holder: Some("c".to_owned()) }));
}

#[tokio::test(start_paused = true)]
async fn frozen_process_sees_its_expired_leadership_before_it_acts() {
    let (server, clock) = (FakeServer::start(false), VirtualClock::start());
    let mut a = Contender::start(&server, &clock, "a", Timing::FAST);
    a.leader_at().await;
    pass(500).await;
    assert!(a.is_leader());
    clock.freeze_ms(5_000);
    // No task has run since the freeze, but the expired leadership is already visible to a caller.
    assert!(!a.is_leader());
    assert_eq!(a.task.await.unwrap(), Err(Lost::Validity));
}

/// Simulates a frozen process with the real clock and a blocked thread.
#[tokio::test]
async fn a_blocked_thread_loses_its_leadership() {
    let server = FakeServer::start(false);
    let clock = Arc::new(SystemClock::start());
    let timing = Timing::new(1_000, 500, 100).unwrap();
    let mut a = Contender::start(&server, &clock, "a", timing);
    a.leader_at().await;
    std::thread::sleep(Duration::from_millis(550));
    assert!(!a.is_leader());
    assert_eq!(a.task.await.unwrap(), Err(Lost::Validity));
}

#[tokio::test(start_paused = true)]
async fn release_times_out_if_the_api_server_does_not_respond() {
    let (server, clock) = (FakeServer::start(false), VirtualClock::start());
    let mut a = Contender::start(&server, &clock, "a", Timing::FAST);
    a.leader_at().await;
    a.connection.set(Some(Fault::Lost));
    a.end.cancel();
    assert_eq!(a.task.await.unwrap(), Ok(Outcome::Unreleased));
    assert!(clock.now() <= Mono(2_400), "{:?}", clock.now());
}

#[tokio::test(start_paused = true)]
async fn release_with_a_lost_response_is_confirmed_by_a_read() {
    let (server, clock) = (FakeServer::start(false), VirtualClock::start());
    let mut a = Contender::start(&server, &clock, "a", Timing::FAST);
    a.leader_at().await;
    a.connection.set(Some(Fault::Unanswered));
    a.end.cancel();
    pass(350).await;
    a.connection.set(None);
    assert_eq!(a.task.await.unwrap(), Ok(Outcome::NotHeld));
    assert_eq!(server.lease()["spec"]["holderIdentity"], json!(""));
    assert_eq!(server.lease()["spec"]["leaseDurationSeconds"], json!(1));
}

#[tokio::test(start_paused = true)]
async fn failing_api_server_gets_one_request_per_retry_period() {
    let (server, clock) = (FakeServer::start(false), VirtualClock::start());
    let mut a = Contender::start(&server, &clock, "a", Timing::FAST);
    a.connection.set(Some(Fault::Broken));
    pass(4_100).await;
    assert_eq!(a.connection.requests().len(), 11);
    a.connection.set(None);
    assert_eq!(a.leader_at().await, 4_400);
    a.end.cancel();
    assert_eq!(a.task.await.unwrap(), Ok(Outcome::Released));
}

#[tokio::test(start_paused = true)]
async fn a_standby_stops_without_touching_the_lease() {
    let (server, clock) = (FakeServer::start(false), VirtualClock::start());
    let mut a = Contender::start(&server, &clock, "a", Timing::FAST);
    a.leader_at().await;
    let b = Contender::start(&server, &clock, "b", Timing::FAST);
    pass(1_000).await;
    b.end.cancel();
    assert_eq!(b.task.await.unwrap(), Ok(Outcome::NotHeld));
    assert!(b.connection.requests().iter().all(Method::is_safe));
    assert!(a.is_leader());
}

#[test]
fn identities_of_one_pod_differ() {
    let (one, two) = (identity("baton-0"), identity("baton-0"));
    assert!(one.starts_with("baton-0_") && one != two, "{one} {two}");
}

/// Rolls from a single leader to eight replicas with shards, to another number of shards, and back.
#[tokio::test(start_paused = true)]
async fn joint_holders_keep_the_lease_together_and_exclude_every_other_identity() {
    let (server, clock) = (FakeServer::start(false), VirtualClock::start());
    let group = |name, count| -> Vec<_> {
        let kind = if count == 1 { |elector| elector } else { Elector::joint };
        (0..count).map(|_| Contender::start_as(&server, &clock, name, Timing::FAST, kind)).collect()
    };
    let mut old = group("single", 1);
    old[0].leader_at().await;
    for (name, count) in [("16-shards", 8), ("32-shards", 3), ("single-again", 1)] {
        let new = group(name, count);
        for step in 0..3000 {
            if step == 2000 {
                assert!(old.iter().all(Contender::is_leader), "a holder lost the Lease before {name}");
                old.iter().for_each(|contender| contender.task.abort());
            }
            pass(10).await;
            assert!(!(old.iter().any(Contender::is_leader) && new.iter().any(Contender::is_leader)), "{name}");
        }
        assert!(new.iter().all(Contender::is_leader), "{name}");
        old = new;
    }
}

/// Lets `ms` pass, and returns for how many of them each contender led. Fails if two lead at once.
async fn led_ms<C: Clock>(contenders: &[Contender<C>], ms: u64) -> Vec<u64> {
    let mut led = vec![0; contenders.len()];
    for _ in 0..ms / 50 {
        pass(50).await;
        assert!(contenders.iter().filter(|contender| contender.is_leader()).count() <= 1);
        led.iter_mut().zip(contenders).filter(|(_, it)| it.is_leader()).for_each(|(ms, _)| *ms += 50);
    }
    led
}

#[tokio::test(start_paused = true)]
async fn one_replica_leads_steadily_while_writes_take_three_seconds() {
    let (server, clock) = (FakeServer::start(false), VirtualClock::start());
    let start = |name| Contender::start_as(&server, &clock, name, Timing::FAST, Elector::rejoining);
    let mut a = start("a");
    a.leader_at().await;
    pass(100).await;
    let all = [a, start("b")];
    let slow = |fault| all.iter().for_each(|contender| contender.connection.set(fault));
    slow(Some(Fault::SlowWrites(3_000)));
    led_ms(&all, 15_000).await;
    assert_eq!(led_ms(&all, 120_000).await, [120_000, 0]);
    assert_eq!(server.lease()["spec"]["leaseDurationSeconds"], 17);

    all[0].task.abort();
    led_ms(&all, 25_000).await;
    assert_eq!(led_ms(&all, 30_000).await, [0, 30_000], "the standby takes over");
    slow(None);
    assert_eq!(led_ms(&all, 60_000).await, [0, 60_000]);
    assert_eq!(server.lease()["spec"]["leaseDurationSeconds"], 3);
}

#[tokio::test(start_paused = true)]
async fn late_renewal_is_awaited_and_a_lost_one_is_repeated_in_time() {
    for (fault, reads) in [(Fault::SlowWrites(700), 0), (Fault::Lost, 1)] {
        let (server, clock) = (FakeServer::start(false), VirtualClock::start());
        let mut a = Contender::start(&server, &clock, "a", Timing::FAST);
        a.leader_at().await;
        pass(1_000).await;
        let before = a.connection.requests().len();
        a.connection.set(Some(fault));
        pass(400).await;
        a.connection.set(None);
        pass(5_000).await;
        assert!(a.is_leader(), "{fault:?}");
        let requests = a.connection.requests();
        assert_eq!(requests[before..].iter().filter(|method| **method == Method::GET).count(), reads, "{fault:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn joint_holders_all_lead_although_only_one_wins_the_slow_writes() {
    let (server, clock) = (FakeServer::start(false), VirtualClock::start());
    let all = [1_000, 2_000, 3_000, 3_000].map(|ms| {
        let contender = Contender::start_as(&server, &clock, "8-shards", Timing::FAST, |it| it.joint().rejoining());
        contender.connection.set(Some(Fault::SlowWrites(ms)));
        contender
    });
    pass(20_000).await;
    for _ in 0..1_000 {
        pass(100).await;
        assert!(all.iter().all(Contender::is_leader), "at {:?}", clock.now());
    }
}

#[tokio::test(start_paused = true)]
async fn leader_resumes_after_an_outage_unless_another_replica_has_led() {
    let (server, clock) = (FakeServer::start(false), VirtualClock::start());
    let mut a = Contender::start_as(&server, &clock, "a", Timing::FAST, Elector::rejoining);
    a.leader_at().await;
    a.connection.set(Some(Fault::Lost));
    pass(2_100).await;
    assert_eq!(a.leader.leader_until(), None, "the end of leadership is published while a request is pending");
    a.connection.set(None);
    a.leader_at().await;

    a.connection.set(Some(Fault::Lost));
    let mut b = Contender::start(&server, &clock, "b", Timing::FAST);
    b.leader_at().await;
    b.end.cancel();
    assert_eq!(b.task.await.unwrap(), Ok(Outcome::Released));
    a.connection.set(None);
    assert_eq!(a.task.await.unwrap(), Err(Lost::Taken { holder: Some(String::new()) }));
}

#[tokio::test(start_paused = true)]
async fn lease_stays_short_after_an_outage() {
    let (server, clock) = (FakeServer::start(false), VirtualClock::start());
    let mut a = Contender::start_as(&server, &clock, "a", Timing::FAST, Elector::rejoining);
    a.leader_at().await;
    a.connection.set(Some(Fault::Lost));
    pass(20_000).await;
    a.connection.set(None);
    a.leader_at().await;
    pass(10_000).await;
    assert_eq!(server.lease()["spec"]["leaseDurationSeconds"], 5);
}

#[tokio::test]
async fn lease_is_renewed_while_the_other_tasks_are_blocked() {
    let (server, thread) = (FakeServer::start(false), LeaseThread::start().unwrap());
    let (client, connection) = thread.enter(|| server.client());
    let (namespace, name) = ("ops".to_owned(), "baton".to_owned());
    let settings =
        Settings { namespace, name, identity: "a".to_owned(), timing: Timing::new(9_000, 6_000, 20).unwrap() };
    let (elector, _leader) = Elector::new(client, settings, Arc::new(SystemClock::start()));
    let mut election = std::pin::pin!(thread.run(elector.rejoining(), CancellationToken::new()));
    assert!(futures::poll!(election.as_mut()).is_pending());
    let started = std::time::Instant::now();
    while connection.requests().iter().filter(|method| **method == Method::PUT).count() < 3 {
        assert!(started.elapsed() < Duration::from_secs(25), "{:?}", connection.requests());
        std::thread::sleep(Duration::from_millis(10));
    }
}
