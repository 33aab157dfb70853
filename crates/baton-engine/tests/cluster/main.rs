//! Tests of a cluster's task against fake ports. They cover, among other things, which server counts as the primary
//! after a leader change, and that no action outlasts leadership.
#![allow(missing_docs, unreachable_pub, clippy::unwrap_used, clippy::panic, clippy::indexing_slicing)]

mod guided;
mod job;
mod lapsed_lease;
mod pods;
mod pre_check;
mod prediction;
mod repair;
mod stale_watch;
mod stopped_receivers;
mod task;

use std::sync::atomic::Ordering;

use baton_core::{
    failover::{
        cooldown::Past,
        recovery::{Cause, Phase, machine::Machine},
        request::Request,
        switchover::SwitchoverOptions,
    },
    maintain::operation::{self, Operation},
    model::{
        action::Action,
        id::{ClusterKey, Epoch, ServerAddr},
        observation::{Commits, FailureKind, Receiver, ThreadError},
        policy::{InstanceRole, Mode, patterns::Compiler},
        standby,
        time::Mono,
    },
    testing::{
        record::recovery,
        snapshot::{self, addr, policy},
    },
};
use baton_engine::{facts::History, ports::Clock, recovery_limiter::CONCURRENT_RECOVERIES_MAX};
use tokio::time::{Duration, Instant, sleep};

use task::{SURE_MS, Task};

/// Returns a cluster in which `r1` replaced `p` in epoch 7. `r3` was unreachable then and still replicates from `p`,
/// which is back and writable.
fn after_failover() -> (snapshot::Cluster, History) {
    let mut servers = snapshot::Cluster::default();
    for name in ["p", "r1", "r2", "r3"] {
        servers.add(name);
    }
    servers.follow("r2", "r1");
    servers.follow("r3", "p");
    let mut before = snapshot::Cluster::primary_and_replicas(3);
    let cause = Cause { analysis: "DeadPrimary".to_owned(), server: addr("p"), reason: String::new() };
    let mut machine = Machine::new(&before.look(), &policy(), cause, Epoch(7), "a", Mono(0));
    let record = machine.record_mut();
    (record.phase, record.new_primary) = (Phase::Succeeded, Some(addr("r1")));
    (servers, History { last: Some(record.clone()), ..History::default() })
}

#[tokio::test(start_paused = true)]
async fn record_overrides_a_status_that_names_the_replaced_primary() {
    let (servers, history) = after_failover();
    let mut task = Task::start(servers, "p", history);
    task.look(3).await;
    assert_eq!(task.primary(), Some(addr("r1")));
    let fenced = task.acts().into_iter().filter(|(_, action, _)| *action == Action::Fence).map(|(server, ..)| server);
    assert!(fenced.eq([addr("p")]), "{:?}", task.acts());
}

#[tokio::test(start_paused = true)]
async fn standby_learns_the_new_primary_from_the_record() {
    let (servers, history) = after_failover();
    let mut task = Task::start(servers, "p", History::default());
    task.look(3).await;
    assert_eq!(task.primary(), Some(addr("p")), "the status applies until a record is read");
    task.history.send_replace(history);
    task.look(1).await;
    assert_eq!(task.primary(), Some(addr("r1")));
    // A later status update that names the same primary changes nothing.
    task.desired.send_modify(|desired| desired.primary = Some(addr("r1")));
    task.look(1).await;
    assert_eq!((task.primary(), &task.watching.borrow().primary), (Some(addr("r1")), &Some(addr("r1"))));
}

#[tokio::test(start_paused = true)]
async fn an_old_primary_is_fenced_also_when_the_new_one_has_another_address_by_now() {
    let (mut servers, history) = after_failover();
    servers.fail("p", FailureKind::Refused);
    let mut task = Task::start(servers, "r1", history.clone());
    task.look(3).await;
    let same = task.servers.server("r1").clone();
    *task.servers.add("address-of-r1") = same;
    task.desired.send_modify(|desired| {
        let facts = desired.policy.servers.remove(&addr("r1")).unwrap();
        desired.policy.servers.insert(addr("address-of-r1"), facts);
    });
    task.look(3).await;
    task.history.send_replace(history);
    task.look(1).await;
    assert_eq!(task.primary(), Some(addr("address-of-r1")));
    task.servers.server("p").failure = None;
    task.look(3).await;
    let fenced = task.acts().into_iter().any(|(server, action, _)| server == addr("p") && action == Action::Fence);
    assert!(fenced, "{:?}", task.acts());
}

/// Starts a cluster, kills its primary, and disconnects all replicas from it.
async fn dead_primary() -> Task {
    let mut servers = snapshot::Cluster::primary_and_replicas(2);
    servers.semi_sync(1);
    let mut task = Task::start(servers, "p", History::default());
    task.look(3).await;
    task.servers.fail("p", FailureKind::Refused);
    ["r1", "r2"].into_iter().for_each(|name| task.servers.lose_source(name));
    task.look(10).await;
    task
}

#[tokio::test(start_paused = true)]
async fn action_timeouts_do_not_outlast_guaranteed_leadership() {
    let task = dead_primary().await;
    let acts = task.acts();
    assert!(acts.iter().any(|(_, action, _)| *action == Action::StopReceiver), "{acts:?}");
    assert!(acts.iter().all(|(_, _, budget_ms)| *budget_ms <= SURE_MS), "{acts:?}");
}

#[tokio::test(start_paused = true)]
async fn recovery_stops_when_another_executor_has_its_record() {
    let mut task = dead_primary().await;
    let saved = || task.world.saved.load(Ordering::Relaxed);
    // The state machine tries to persist that it is blocked, and learns that this process is no longer the executor.
    for _ in 0..30 {
        if saved() > 0 {
            break;
        }
        sleep(Duration::from_millis(100)).await;
    }
    assert_eq!(saved(), 1);
    let before = task.acts().len();
    task.servers.server("p").failure = None;
    sleep(Duration::from_millis(400)).await;
    assert_eq!(task.acts().len(), before, "an action ran after the record was lost");
    assert_eq!(task.begun(), 1);
}

/// Other clusters hold all recovery permits. This cluster gets the first one that is released, and releases it soon
/// because no server responds to its actions.
#[tokio::test(start_paused = true)]
async fn recovery_waits_for_a_permit_and_releases_it_while_blocked_on_servers() {
    let key = |number: usize| ClusterKey { namespace: "default".to_owned(), name: format!("other-{number}") };
    let mut task = Task::start(snapshot::Cluster::primary_and_replicas(2), "p", History::default());
    task.world.saves.store(true, Ordering::Relaxed);
    task.look(3).await;
    let ask = |task: &Task, number| task.world.turns.try_acquire(&key(number), 0, task.world.now());
    let mut turns: Vec<_> = (0..CONCURRENT_RECOVERIES_MAX).map(|number| ask(&task, number).unwrap()).collect();
    task.servers.fail("p", FailureKind::Refused);
    ["r1", "r2"].into_iter().for_each(|name| task.servers.lose_source(name));
    task.look(20).await;
    assert_eq!((task.begun(), task.acts()), (0, Vec::new()));
    assert!(task.view.borrow().as_ref().unwrap().writable.message.contains("queued, because too many other clusters"));
    turns.pop();
    task.look(2).await;
    assert_eq!(task.begun(), 1);
    let since = Instant::now();
    while ask(&task, 100).is_none() && since.elapsed() < Duration::from_secs(20) {
        task.look(1).await;
    }
    let held = since.elapsed();
    assert!((Duration::from_secs(2)..Duration::from_secs(4)).contains(&held), "{held:?}");
    assert_eq!(task.begun(), 1, "the recovery continues without its permit");
}

/// Starts a cluster whose intermediate primary `m` is dead. Its replicas `a` and `b` have lost their connections.
async fn dead_intermediate() -> Task {
    let mut servers = snapshot::Cluster::default();
    for name in ["p", "m", "a", "b"] {
        servers.add(name);
    }
    servers.follow("m", "p");
    ["a", "b"].into_iter().for_each(|name| {
        servers.follow(name, "m");
    });
    let mut task = Task::start(servers, "p", History::default());
    task.look(3).await;
    task.servers.fail("m", FailureKind::Refused);
    ["a", "b"].into_iter().for_each(|name| task.servers.lose_source(name));
    task
}

fn moves(task: &Task) -> Vec<(ServerAddr, ServerAddr)> {
    let repoint = |(server, action, _)| match action {
        Action::Repoint { source, .. } => Some((server, source)),
        _ => None,
    };
    task.acts().into_iter().filter_map(repoint).collect()
}

#[tokio::test(start_paused = true)]
async fn replicas_of_a_dead_intermediate_primary_are_moved_once_its_record_is_written() {
    let mut task = dead_intermediate().await;
    task.look(10).await;
    assert_eq!(task.begun(), 1, "one record");
    assert!(moves(&task).contains(&(addr("a"), addr("p"))), "{:?}", task.acts());
    assert_eq!(task.primary(), Some(addr("p")));
}

#[tokio::test(start_paused = true)]
async fn no_relocation_while_the_primary_is_unreachable_or_in_detect_only_mode() {
    let mut task = dead_intermediate().await;
    task.servers.fail("p", FailureKind::Silent);
    task.look(10).await;
    assert_eq!(moves(&task), []);
    let mut task = dead_intermediate().await;
    task.desired.send_modify(|desired| desired.policy.failover.intermediate = Mode::DetectOnly);
    task.look(10).await;
    assert_eq!((moves(&task), task.begun()), (Vec::new(), 0));
    let view = task.view.borrow().clone().unwrap();
    let problems = view.servers.iter().find(|server| server.addr == addr("m")).unwrap().problems.join(" ");
    assert!(problems.contains("failover.intermediate is DetectOnly"), "{problems}");
}

#[tokio::test(start_paused = true)]
async fn max_connections_is_raised_by_a_bounded_amount_for_rejected_receivers() {
    let mut servers = snapshot::Cluster::primary_and_replicas(2);
    servers.semi_sync(1);
    let refuse = |servers: &mut snapshot::Cluster, refused: bool| {
        for name in ["r1", "r2"] {
            let channel = &mut servers.server(name).observation.channels[0];
            channel.receiver = if refused { Receiver::Connecting } else { Receiver::Running };
            channel.receiver_error = refused.then(|| ThreadError { code: 1040, message: String::new() });
        }
        let source = servers.server("p").observation.semi_sync.source.as_mut().unwrap();
        (source.clients, source.waiting) = if refused { (0, 3) } else { (2, 0) };
    };
    refuse(&mut servers, true);
    let mut task = Task::start(servers, "p", History::default());
    let allowed = |task: &Task| {
        let more = |(_, action, _)| if let Action::AllowConnections { more } = action { Some(more) } else { None };
        task.acts().into_iter().filter_map(more).collect::<Vec<_>>()
    };
    task.look(300).await;
    assert_eq!(allowed(&task), [10; 6], "the total increase is limited");
}

fn request(candidate: Option<ServerAddr>, switchover: Option<SwitchoverOptions>) -> Request {
    Request {
        requested_by: String::new(),
        record: "drill".to_owned(),
        uid: "1".to_owned(),
        server: None,
        candidate,
        reason: "a drill".to_owned(),
        skip_hooks: false,
        seen: Default::default(),
        gone: Vec::new(),
        problem: None,
        switchover,
    }
}

/// Submits a request with `ask`, and waits until it makes the task move the server `below` from `r1` to the primary
/// `p`.
async fn moved_for(ask: impl FnOnce(&mut History)) -> Task {
    let mut servers = snapshot::Cluster::primary_and_replicas(2);
    servers.add("below");
    servers.follow("below", "r1");
    let mut task = Task::start(servers, "p", History::default());
    task.look(3).await;
    task.history.send_modify(ask);
    for _ in 0..40 {
        if !moves(&task).is_empty() {
            break;
        }
        task.look(1).await;
    }
    assert_eq!((moves(&task), task.begun()), (vec![(addr("below"), addr("p"))], 0));
    task
}

fn options(patience_ms: u64) -> SwitchoverOptions {
    SwitchoverOptions { dry_run: false, max_block_ms: 3000, patience_ms }
}

async fn moved_for_a_switchover() -> Task {
    moved_for(|history| history.requests = vec![request(Some(addr("below")), Some(options(3000)))]).await
}

/// The three attempts to move the server take more than four seconds.
#[tokio::test(start_paused = true)]
async fn switchover_waits_for_a_partly_done_operation_until_its_deadline() {
    for (patience_ms, begins) in [(1000, false), (20_000, true)] {
        let wanted = Ok((addr("below"), operation::Task::Relocate(None)));
        let asked = Operation {
            name: "move".to_owned(),
            uid: "2".to_owned(),
            wanted,
            begun: false,
            seen: Default::default(),
            kept: None,
        };
        let mut task = moved_for(|history| history.operations = Some(vec![asked])).await;
        task.history.send_modify(|history| history.requests = vec![request(None, Some(options(patience_ms)))]);
        task.look(20).await;
        assert_eq!(task.begun(), 0, "{:?}", task.acts());
        task.look(40).await;
        assert_eq!(task.begun() > 0, begins, "{:?}", task.acts());
    }
}

#[tokio::test(start_paused = true)]
async fn a_switchover_to_a_server_below_another_replica_begins_once_that_is_moved() {
    let mut task = moved_for_a_switchover().await;
    task.world.saves.store(true, Ordering::Relaxed);
    task.servers.server("below").observation.channels.clear();
    task.servers.follow("below", "p");
    task.look(20).await;
    assert_eq!(task.begun(), 1, "{:?}", task.acts());
}

#[tokio::test(start_paused = true)]
async fn a_switchover_whose_server_cannot_be_moved_is_given_up() {
    let mut task = moved_for_a_switchover().await;
    task.look(300).await;
    assert_eq!((moves(&task).len(), task.begun()), (3, 0), "{:?}", task.acts());
}

#[tokio::test(start_paused = true)]
async fn a_failover_does_not_wait_for_a_server_that_is_moved_for_a_switchover() {
    let mut task = moved_for_a_switchover().await;
    task.servers.fail("p", FailureKind::Refused);
    ["r1", "r2"].into_iter().for_each(|name| task.servers.lose_source(name));
    task.look(10).await;
    assert!(task.begun() > 0, "{:?}", task.acts());
}

/// Returns the actions on the primary after a user forces a failover. Commits have been stalled for `hung` by then.
async fn forced_after(hung: Duration) -> Vec<Action> {
    let mut task = Task::start(snapshot::Cluster::primary_and_replicas(2), "p", History::default());
    task.desired.send_modify(|desired| desired.policy.failover.stalled = Mode::DetectOnly);
    task.look(3).await;
    task.servers.server("p").observation.commits = Some(Commits { waiting: 3, binlog_writes: Some(7) });
    let rounds = u32::try_from(hung.as_millis() / 115).unwrap();
    task.look(rounds).await;
    assert_eq!(task.acts(), []);
    task.history.send_modify(|history| history.requests = vec![request(None, None)]);
    task.look(2).await;
    task.acts().into_iter().filter(|(server, ..)| *server == addr("p")).map(|(_, action, _)| action).collect()
}

#[tokio::test(start_paused = true)]
async fn forced_failover_fences_a_stalled_primary_without_waiting_for_commits() {
    let slow = forced_after(Duration::from_millis(500)).await;
    assert_eq!(slow.first(), Some(&Action::SetReadOnly), "{slow:?}");
    let hangs = forced_after(Duration::from_secs(4)).await;
    assert!(hangs.first() == Some(&Action::Fence) && !hangs.contains(&Action::SetReadOnly), "{hangs:?}");
}

/// Returns whether a recovery starts when commits stall on `p`. A recent failover with the cause `analysis` had
/// promoted `p`.
async fn begun_for_a_stall_after(analysis: &str) -> bool {
    let mut last = recovery(6, "a", &addr("x"));
    (last.phase, last.new_primary) = (Phase::Succeeded, Some(addr("p")));
    last.cause.analysis = analysis.to_owned();
    let past = Past {
        name: last.record.clone(),
        phase: last.phase,
        age_ms: 60_000,
        acknowledged: false,
        made: last.new_primary.clone(),
        old: Some(last.old_primary.clone()),
        reopened: false,
    };
    let history = History { past: vec![past], last: Some(last), ..History::default() };
    let mut task = Task::start(snapshot::Cluster::primary_and_replicas(2), "p", history);
    task.look(3).await;
    task.servers.server("p").observation.commits = Some(Commits { waiting: 3, binlog_writes: Some(7) });
    task.look(70).await;
    task.begun() > 0
}

#[tokio::test(start_paused = true)]
async fn stalled_new_primary_is_replaced_unless_the_last_failover_was_for_a_stall() {
    assert!(begun_for_a_stall_after("DeadPrimary").await);
    assert!(!begun_for_a_stall_after("StalledPrimary").await);
}

/// Returns the servers that a new task probes when the spec lists only `p`, which is dead. No responding server reports
/// the others, and `r1` is the current primary.
async fn probed_servers(follow: bool) -> Vec<ServerAddr> {
    let servers = snapshot::Cluster::primary_and_replicas(3);
    let task = Task::start_with(servers, "r1", History::default(), |desired| {
        desired.policy.servers.retain(|server, _| *server == addr("p"));
        desired.policy.discovery.follow = follow;
        desired.policy.discovery.ignore = vec![Compiler::default().compile("^r3:").unwrap()];
        desired.known = ["p", "r1", "r2", "r3"].map(addr).into();
    });
    sleep(Duration::from_millis(300)).await;
    task.watching.borrow().servers.keys().cloned().collect()
}

#[tokio::test(start_paused = true)]
async fn previously_discovered_servers_are_probed_from_startup() {
    assert_eq!(probed_servers(true).await, ["p", "r1", "r2"].map(addr));
    assert_eq!(probed_servers(false).await, [addr("p")], "without discovery, only the servers in the spec are probed");
}

#[tokio::test(start_paused = true)]
async fn demotion_fences_a_primary_whose_writes_cannot_be_blocked() {
    let mut servers = snapshot::Cluster::primary_and_replicas(2);
    servers.semi_sync(1);
    let mut task = Task::start_with(servers, "p", History::default(), |desired| {
        desired.policy.instances.standby = Some(standby::Mode::Demoting);
        desired.policy.servers.values_mut().for_each(|facts| facts.instance = Some(InstanceRole::Member));
    });
    task.look(50).await;
    let on_primary = task.acts().into_iter().filter(|(server, ..)| *server == addr("p"));
    let actions = Vec::from_iter(on_primary.map(|(_, action, _)| action));
    assert!(actions.starts_with(&[Action::BlockWrites, Action::Fence]), "{actions:?}");
    assert!(!actions[1..].contains(&Action::BlockWrites), "{actions:?}");
}
