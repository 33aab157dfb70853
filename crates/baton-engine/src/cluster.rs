//! The task of one cluster: looks and wishes in, a view out and, on the leader, recoveries and
//! housekeeping.
//!
//! Everything happens in one loop over one snapshot, so nothing is decided on half of the picture.
//! Standbys run the same loop; they differ by the gate (see [`super::ports::Leadership`]) alone.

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

/// Looks folded before decisions are made anew.
const LOOKS_PER_PASS: usize = 64;

/// How a side task ended.
enum Done {
    /// The server, and how long it is left alone.
    Duty(ServerAddr, Rest, Result<Box<Observation>, ActionError>),
    /// Who may acknowledge was to be written down.
    Members(Membership, Result<(), JournalError>),
    Claim(Result<Box<Recovery>, JournalError>),
    /// All records, because none was known of this epoch, and that one where they do not show it.
    Read(Epoch, Result<Box<(History, Option<Recovery>)>, JournalError>),
    /// The request, the reason, and whether it was written.
    Refused(Box<Request>, String, Result<(), JournalError>),
    /// What the checks of a switchover came to, if that was written.
    Checked(Box<Request>, Box<Result<Checked, JournalError>>),
    Relocation(relocation::Written),
    /// How far an operation is was to be written down.
    Reported(Result<(), JournalError>),
}

/// The task of one cluster.
pub struct Cluster<W> {
    key: ClusterKey,
    executor: String,
    world: Arc<W>,
    inputs: Inputs,
    outputs: Outputs,
    desired: Desired,
    history: History,
    /// When the records were last read.
    read_at: Mono,
    requests: Requests,
    /// The newest epoch that turned out to be another's: the next attempt is not to meet what was in its way.
    spoilt: Epoch,
    /// The newest epoch for which all records were read because no watch had shown its own.
    asked: Epoch,
    snapshot: Snapshot,
    /// Ackers that nobody named or had found when they were read: they are taken to have been the owner's.
    presumed: BTreeSet<ServerAddr>,
    runner: Option<Runner<W>>,
    relocations: Relocations,
    operations: Operations,
    repairs: Attempts,
    side: FuturesUnordered<BoxFuture<'static, Done>>,
    busy: BTreeMap<ServerAddr, Mono>,
    /// Somebody's recovery ended then: what was seen before may be of the time before it.
    settled: Mono,
    /// The earliest time at which an action may be repeated on a server, by action name. Other actions are not held up.
    backoff: BTreeMap<(ServerAddr, &'static str), Mono>,
    /// Actions on servers that are under way besides a recovery.
    duties: usize,
    /// Servers that those make replicas, and whether they may acknowledge then.
    joining: BTreeMap<ServerAddr, bool>,
    /// Whose receiver is being made to connect anew.
    reconnecting: Option<ServerAddr>,
    admitted: Option<(ServerAddr, u32)>,
    writing_members: bool,
    members_not_before: Mono,
    claiming: Option<Mono>,
    /// Since when the record that is held is as it is.
    held: Option<(String, Mono)>,
    /// What is under way and no read shows.
    gone: Gone,
    not_before: Mono,
    /// After a recovery that came to nothing; what was begun is carried on all the same.
    rest_until: Mono,
    rhythm: Rhythm,
    place: Place,
    /// What those who asked since the last turn were given.
    given: Option<Arc<Picture>>,
}

impl<W> std::fmt::Debug for Cluster<W> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Cluster").field("key", &self.key).field("runner", &self.runner).finish_non_exhaustive()
    }
}

impl<W: World> Cluster<W> {
    /// A task that has seen nothing yet. `executor` is this process' identity in records.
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

    /// Runs until the inputs are closed.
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
                // However many ask, they cost no thought and put off no tick.
                Some(ask) = self.inputs.asks.recv() => {
                    self.show(ask);
                    continue;
                }
            }
            self.go_on(news);
            tick.set(world.sleep_ms(tick_ms(&self)));
        }
    }

    /// Thinks, unless all was well a moment ago and nothing is new since.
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

    /// Whether all servers are down, and no recovery or request waits for them.
    fn is_idle_and_down(&self) -> bool {
        let busy = self.runner.is_some() || self.history.unfinished.is_some();
        !busy && is_down(&self.snapshot) && self.requests.first(self.snapshot.at).is_none()
    }

    /// Takes what looks there are; whether any shows something new.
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

    /// One pass: what is wrong, what is shown, what is to be done.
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
        // Whoever executes it decides who writes.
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
                // Also where a failover is due and held back.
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
            // Whoever leads goes on with it, and may write.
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
            // That has its own rest: it is another thing to try.
            Next::Reopen(analysis) if self.ackers_are_sure(now) => self.begin_in_turn(now, &analysis),
            Next::Reopen(_) => {}
            // Before it gets what only the old primary has, and before that takes writes: it may be back any moment.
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

/// Replaces and tells whether anything changed.
fn replace<T: PartialEq>(old: &mut T, new: T) -> bool {
    let changed = *old != new;
    *old = new;
    changed
}
