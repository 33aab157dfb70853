//! The task of one cluster. It receives probe results and the spec, and publishes the cluster's status. On the leader
//! it also runs recoveries and housekeeping actions.
//!
//! One loop processes all inputs into one snapshot, so no decision is based on partially updated state. Standby
//! operators run the same loop. Only the leadership check (see [`super::ports::Leadership`]) keeps them from acting.

mod answering;
mod channels;
mod duties;
mod failover;
mod gone;
mod held;
mod history;
mod members;
mod operating;
mod relocation;
mod servers;
mod turn;

use std::{
    collections::{BTreeMap, BTreeSet},
    pin::pin,
    sync::Arc,
};

use futures::{StreamExt, future::BoxFuture, stream::FuturesUnordered};

pub use self::channels::{Inputs, Outputs};
use self::{duties::Rest, gone::Gone, operating::Operations, relocation::Relocations, turn::Place};
use super::{
    calm::{GAP_MS, Rhythm, is_down, news},
    decide::{self, Next},
    facts::{Desired, Facts, History, recorded_primary},
    picture::Picture,
    ports::{ActionError, JournalError, World},
    recover::Runner,
    requests::Requests,
    watching,
};
use baton_core::{
    id::{ClusterKey, Epoch, ServerAddr},
    membership::{Ledger, Membership},
    observation::{Look, Observation},
    recovery::{Recovery, machine::Event},
    repair::attempts::Attempts,
    request::Request,
    rules::{Rule, holds},
    snapshot::Snapshot,
    step::Action,
    switchover::Checked,
    time::Mono,
};

/// Maximum number of queued probe results that are applied before a reconcile pass.
const LOOKS_PER_PASS: usize = 64;

/// Result of a background task.
enum Done {
    /// Result of a housekeeping action on a server, with the backoff to apply afterwards.
    Duty(ServerAddr, Rest, Result<Box<Observation>, ActionError>),
    /// Result of persisting the set of semi-sync replicas.
    Members(Membership, Result<(), JournalError>),
    Claim(Result<Box<Recovery>, JournalError>),
    /// Result of reading all records because none was known for this epoch. Includes the epoch's record if the list
    /// omitted it and it was fetched by name.
    Read(Epoch, Result<Box<(History, Option<Recovery>)>, JournalError>),
    /// Result of writing a refusal, with the refused request and the reason.
    Refused(Box<Request>, String, Result<(), JournalError>),
    /// Result of persisting the outcome of a switchover's checks.
    Checked(Box<Request>, Box<Result<Checked, JournalError>>),
    Relocation(relocation::Written),
    /// Result of writing the progress of a `MysqlOperation` to its status.
    Reported(Result<(), JournalError>),
}

/// The task that monitors and manages one cluster.
pub struct Cluster<W> {
    key: ClusterKey,
    executor: String,
    world: Arc<W>,
    inputs: Inputs,
    outputs: Outputs,
    desired: Desired,
    history: History,
    /// Time at which the records were last read.
    read_at: Mono,
    requests: Requests,
    /// Highest epoch that this process tried to start and found taken. The next recovery uses a higher one to avoid the
    /// same conflict.
    spoilt: Epoch,
    /// Highest epoch for which all records were read because no watch had delivered that epoch's record.
    asked: Epoch,
    snapshot: Snapshot,
    /// Persisted semi-sync replicas that were neither in the spec nor discovered when they were read from the status.
    /// They are assumed to have been in the spec earlier.
    presumed: BTreeSet<ServerAddr>,
    runner: Option<Runner<W>>,
    relocations: Relocations,
    operations: Operations,
    repairs: Attempts,
    side: FuturesUnordered<BoxFuture<'static, Done>>,
    busy: BTreeMap<ServerAddr, Mono>,
    /// Time at which another process's recovery last ended. Probes that began earlier may show the state before that
    /// recovery.
    settled: Mono,
    /// Earliest time at which an action may be repeated, by server and action name. Other actions are not delayed.
    backoff: BTreeMap<(ServerAddr, &'static str), Mono>,
    /// Number of actions running on servers outside a recovery.
    duties: usize,
    /// Servers that a running action is pointing to a source, and whether each may then send semi-sync ACKs.
    joining: BTreeMap<ServerAddr, bool>,
    /// Replica whose receiver is being reconnected.
    reconnecting: Option<ServerAddr>,
    admitted: Option<(ServerAddr, u32)>,
    writing_members: bool,
    members_not_before: Mono,
    claiming: Option<Mono>,
    /// Version of the record that is reserved for a Job, and the time at which this process first saw that version.
    held: Option<(String, Mono)>,
    /// State of an unfinished recovery whose record is missing from all reads.
    gone: Gone,
    not_before: Mono,
    /// End of the backoff after a failed automatic failover. An unfinished recovery is still resumed during it.
    rest_until: Mono,
    rhythm: Rhythm,
    place: Place,
    /// Cached copy of the cluster state. All readers share it until the task next wakes up for another input.
    given: Option<Arc<Picture>>,
}

impl<W> std::fmt::Debug for Cluster<W> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Cluster").field("key", &self.key).field("runner", &self.runner).finish_non_exhaustive()
    }
}

impl<W: World> Cluster<W> {
    /// Creates a task without any probe results. `executor` identifies this process in records.
    pub fn new(key: ClusterKey, executor: &str, world: Arc<W>, mut inputs: Inputs, outputs: Outputs) -> Self {
        let now = world.now();
        let desired = inputs.desired.borrow_and_update().clone();
        let mut history = inputs.history.borrow_and_update().clone();
        let mut requests = Requests::default();
        requests.read(std::mem::take(&mut history.requests), now);
        let primary = recorded_primary(&desired, history.last.as_ref());
        let ledger = Ledger { read: desired.semi_sync.clone(), ..Ledger::default() };
        let snapshot = Snapshot { at: now, watching_since: now, primary, ledger, ..Snapshot::default() };
        let mut cluster = Self {
            key,
            executor: executor.to_owned(),
            world,
            inputs,
            outputs,
            desired,
            history,
            read_at: now,
            requests,
            spoilt: Epoch(0),
            asked: Epoch(0),
            snapshot,
            presumed: BTreeSet::new(),
            runner: None,
            relocations: Relocations::default(),
            operations: Operations::default(),
            repairs: Attempts::default(),
            side: FuturesUnordered::new(),
            busy: BTreeMap::new(),
            settled: now,
            backoff: BTreeMap::new(),
            duties: 0,
            joining: BTreeMap::new(),
            reconnecting: None,
            admitted: None,
            writing_members: false,
            members_not_before: now,
            claiming: None,
            held: None,
            gone: Gone::default(),
            not_before: now,
            rest_until: now,
            rhythm: Rhythm::new(now),
            place: Place::default(),
            given: None,
        };
        cluster.note_hold(now);
        cluster.restore_workload();
        cluster.adopt_ackers();
        cluster.remember_servers();
        cluster.adopt_servers();
        cluster
    }

    /// Runs the task until its input channels are closed.
    pub async fn run(mut self) {
        let world = Arc::clone(&self.world);
        let tick_ms = |own: &Self| own.rhythm.tick_ms(own.runner.is_some());
        let mut tick = pin!(world.sleep_ms(tick_ms(&self)));
        loop {
            let step = async {
                match &mut self.runner {
                    Some(runner) => runner.next().await,
                    None => std::future::pending().await,
                }
            };
            let mut news = true;
            tokio::select! {
                biased;
                event = step => self.recovery_event(event),
                look = self.inputs.looks.recv() => match look {
                    Some((addr, look)) => news = self.take_looks(&addr, look),
                    None => return,
                },
                Some(done) = self.side.next() => self.side_done(done),
                changed = self.inputs.desired.changed() => match changed {
                    Ok(()) => self.take_desired(),
                    Err(_) => return,
                },
                Ok(()) = self.inputs.history.changed() => {
                    let read = self.inputs.history.borrow_and_update().clone();
                    self.take_history(read);
                    news = !self.is_idle_and_down();
                }
                () = &mut tick => news = false,
                // Requests for the cached state neither cause a reconcile pass nor delay the tick, however many there
                // are.
                Some(ask) = self.inputs.asks.recv() => {
                    self.show(ask);
                    continue;
                }
            }
            self.go_on(news);
            tick.set(world.sleep_ms(tick_ms(&self)));
        }
    }

    /// Runs a reconcile pass if one is due. A cluster that was healthy at a recent pass skips it, unless `news` reports
    /// a changed input.
    fn go_on(&mut self, news: bool) {
        self.given = None;
        let now = self.world.now();
        self.snapshot.at = now;
        if self.rhythm.slept(now) && holds(Rule::GapVoids) {
            self.snapshot.watching_since = now;
        }
        if self.rhythm.due(now, news, self.world.leader_until().is_some()) {
            self.pass(now);
            self.publish(news);
        }
    }

    /// Checks whether all servers are down, and no recovery or request is waiting for them.
    fn is_idle_and_down(&self) -> bool {
        let busy = self.runner.is_some() || self.history.unfinished.is_some();
        !busy && is_down(&self.snapshot) && self.requests.first(self.snapshot.at).is_none()
    }

    /// Applies this probe result and any queued ones. Returns whether any of them shows a change.
    fn take_looks(&mut self, addr: &ServerAddr, look: Look) -> bool {
        let mut news = self.take_look(addr, look);
        for _ in 1..LOOKS_PER_PASS {
            match self.inputs.looks.try_recv() {
                Ok((addr, look)) => news |= self.take_look(&addr, look),
                Err(_) => break,
            }
        }
        news
    }

    fn take_look(&mut self, addr: &ServerAddr, mut look: Look) -> bool {
        if let Ok(seen) = &mut look {
            self.snapshot.scope.apply(addr, seen);
        }
        if let (Some(runner), Ok(seen)) = (&mut self.runner, &look)
            && runner.looked(addr, seen).is_err()
        {
            self.stop_recovery();
        }
        let still_down = look.is_err() && self.is_idle_and_down();
        let news = !still_down && news(self.snapshot.servers.get(addr), &look);
        self.rhythm.looked(self.snapshot.primary.as_ref() == Some(addr));
        self.fold_look(addr, look);
        news
    }

    /// Runs one reconcile pass: analyzes the snapshot, publishes the status and, on the leader, starts the actions that
    /// are due.
    fn pass(&mut self, now: Mono) {
        self.adopt_servers();
        if let Some(runner) = &mut self.runner {
            if runner.feed(Event::Tick).is_err() {
                self.stop_recovery();
            } else if runner.finished() {
                self.recovery_finished();
            }
        } else {
            self.snapshot.follow(decide::primary(&self.snapshot, &self.history));
            self.snapshot.excuse_new_servers();
        }
        self.snapshot.workload.enter(self.epoch(), now);
        if self.runner.is_some() || self.history.unfinished.is_some() {
            self.snapshot.workload.interrupt(now);
        }
        self.rescope();
        self.end_turn(now);
        let relocations = self.relocations.known(&self.history.relocations, now);
        let readers = self.outputs.view.borrow().as_ref().and_then(|view| view.readers.clone());
        let facts = Facts {
            desired: &self.desired,
            history: &self.history,
            request: self.to_answer(now),
            epoch: self.epoch(),
            opening: self.operations.opening(now).is_some_and(|asked| self.snapshot.primary.as_ref() == Some(asked)),
            recovering: self.runner.as_ref().map(|runner| runner.record()),
            relocations: &relocations,
            readers: readers.as_ref(),
        };
        let mut decision = decide::decide(&self.snapshot, &facts);
        let calm = (decision.calm || self.is_idle_and_down()) && decision.record.is_none() && self.operations.idle();
        self.rhythm.passed(now, calm && self.side.is_empty() && self.claiming.is_none());
        let mut watching = watching::watching(&self.snapshot, &self.desired.policy, self.runner.is_some());
        let until = self.world.leader_until().filter(|until| *until > now.plus_ms(GAP_MS / 2));
        // Only the leader writes to Baton's tables. It does not do so during an unfinished recovery, whose executor
        // decides which server is writable.
        if until.is_none() || self.history.unfinished.is_some() {
            (watching.canary, watching.prepared, watching.reigned) = (None, None, None);
        }
        watching.closes = self.snapshot.primary.clone().filter(|_| until.is_some() && self.requests.hands_over());
        self.outputs.watching.send_if_modified(|old| replace(old, watching));
        self.outputs.view.send_if_modified(|old| replace(old, Some(decision.view)));
        if let Some(runner) = self.runner.as_mut().filter(|_| decision.lost) {
            runner.lose_primary();
        }
        match (until, &self.runner) {
            (Some(until), None) => {
                decision.outlook.free &= !self.operations.moving();
                let (repairs, free) = (std::mem::take(&mut decision.outlook.repairs), decision.outlook.free);
                // `Next::Duties` includes the case that a failover is due but blocked. Operations may run then, too.
                let open = matches!(decision.next, Next::Duties(_)) && self.history.unfinished.is_none();
                self.relocate(now, until, decision.outlook);
                self.act(now, until, decision.next);
                if let Some(checked) = decision.put_off {
                    self.put_off(now, *checked);
                }
                self.repair(now, until, free, repairs);
                self.note_members(now, decision.record);
                self.operate(now, until, open);
            }
            (Some(_), Some(_)) => self.refuse_others(now),
            // Not the leader. The next leader resumes this work and may change the persisted semi-sync replicas.
            (None, _) => {
                self.relocations.now = None;
                self.operations.leave();
                self.snapshot.ledger.written = None;
            }
        }
    }

    fn act(&mut self, now: Mono, until: Mono, next: Next) {
        match next {
            _ if self.claiming.is_some() => {}
            Next::Answer(answer) => self.answer(now, answer),
            _ if now < self.not_before => {}
            Next::Resume(record) => self.resume(now, record),
            // Making a read-only primary writable has its own cooldown. It is a different remedy, so the backoff after
            // a failed failover does not apply.
            Next::Reopen(analysis) if self.ackers_are_sure(now) => self.begin_in_turn(now, &analysis),
            Next::Reopen(_) => {}
            // The old primary may return at any moment, so protective actions run even during the backoff. A replica
            // must be detached before it receives errant transactions, and the old primary must be fenced before it
            // accepts writes.
            Next::Duties(mut duties) if now < self.rest_until => {
                let protects = |action: &Action| matches!(action, Action::ForgetSource | Action::Fence);
                duties.retain(|duty| protects(&duty.action) || duties::moves_workload(&duty.action));
                self.begin_duties(now, until, duties);
            }
            _ if now < self.rest_until => {}
            Next::Failover(analysis) => self.begin_in_turn(now, &analysis),
            Next::Duties(duties) => self.begin_duties(now, until, duties),
        }
    }

    fn side_done(&mut self, done: Done) {
        let now = self.world.now();
        match done {
            Done::Members(to, result) => self.members_written(to, result),
            Done::Duty(addr, rest, result) => self.duty_done(now, &addr, rest, result),
            Done::Claim(Ok(record)) => self.claimed(*record),
            Done::Claim(Err(error)) => {
                self.claiming = None;
                self.not_before = now.plus_ms(GAP_MS);
                tracing::warn!(cluster = %self.key, "cannot continue the recovery: {error}");
            }
            Done::Read(epoch, result) => self.has_read(now, epoch, result),
            Done::Refused(request, reason, result) => self.refused(&request, &reason, result),
            Done::Checked(request, result) => self.checked(&request, *result),
            Done::Relocation(written) => self.relocation_written(written),
            Done::Reported(result) => self.reported(now, result),
        }
    }
}

/// Replaces `old` with `new`, and returns whether the value changed.
fn replace<T: PartialEq>(old: &mut T, new: T) -> bool {
    let changed = *old != new;
    *old = new;
    changed
}
