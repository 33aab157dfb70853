//! Executor that a Job uses to run a single recovery to completion.
//!
//! The Job does not rely on the operator's view of the servers. It probes them itself, starting before it holds the
//! executor lease. It resumes the recovery from its MysqlFailover record, as a new leader does.

use std::{collections::BTreeSet, sync::Arc};

use tokio::sync::{mpsc, watch};

use crate::{
    ports::ClusterPorts,
    probe_schedule::{self, ClusterProbeSchedule},
    runner::{NotLeading, Runner},
};
use baton_core::{
    diagnose::discovery,
    failover::recovery::{
        Outcome, Phase, Recovery, StepRecord,
        machine::{Event, Machine},
    },
    model::{
        id::ServerAddr,
        observation::{Facts, ProbeResult},
        policy::Policy,
        snapshot::{Reach, Snapshot, scope::Scope, workload::Recorded},
    },
};

/// Longest wait for the first probe result of each server, in milliseconds.
const FIRST_PROBE_MS: u64 = 2000;
/// Time between two steps of the recovery when no input arrives, in milliseconds.
const TICK_MS: u64 = 10;

/// Executor of one recovery in a Job.
#[derive(derive_more::Debug)]
#[debug("JobExecutor({executor})")]
pub struct JobExecutor<W> {
    ports: Arc<W>,
    policy: Policy,
    executor: String,
    probes: mpsc::Receiver<(ServerAddr, ProbeResult)>,
    watching: watch::Sender<ClusterProbeSchedule>,
    snapshot: Snapshot,
}

impl<W: ClusterPorts> JobExecutor<W> {
    /// Creates an executor without any probe results. The executor publishes its probe schedule on `watching` and
    /// receives the results on `probes`.
    pub fn new(
        ports: Arc<W>,
        policy: Policy,
        executor: &str,
        probes: mpsc::Receiver<(ServerAddr, ProbeResult)>,
        watching: watch::Sender<ClusterProbeSchedule>,
    ) -> Self {
        let now = ports.now();
        let mut snapshot = Snapshot { at: now, watching_since: now, ..Snapshot::default() };
        snapshot.adopt(policy.servers.keys());
        let job_executor = Self { ports, policy, executor: executor.to_owned(), probes, watching, snapshot };
        job_executor.publish_schedule();
        job_executor
    }

    /// Loads the primary's feeds (replication channels from outside the cluster) from the status, so that fencing stops
    /// them even after the new primary was chosen.
    pub fn restore_workload(&mut self, recorded: Option<&Recorded>) {
        if let Some(recorded) = recorded {
            self.snapshot.workload.restore(recorded);
            self.snapshot.workload.interrupt(self.ports.now());
        }
    }

    /// Starts probing the members that the status lists. A Job never makes the first contact with a cluster, so it logs
    /// in only to these servers, to the listed ones, and to their subnets.
    pub fn remember(&mut self, known: &BTreeSet<ServerAddr>) {
        for addr in discovery::remembered(known, &self.policy) {
            self.snapshot.servers.entry(addr.clone()).or_default();
        }
        self.snapshot.end_first_contact(&self.policy);
        self.ports.set_scope(&Scope { owns: false, ..self.snapshot.scope.clone() });
        self.publish_schedule();
    }

    /// Starts probing `servers`. A failed primary no longer shows its replicas, so the Job could not discover them.
    pub fn include<'a>(&mut self, servers: impl IntoIterator<Item = &'a ServerAddr>) {
        for addr in servers {
            self.snapshot.servers.entry(addr.clone()).or_default();
        }
        self.publish_schedule();
    }

    fn publish_schedule(&self) {
        let wanted = probe_schedule::probe_schedule(&self.snapshot, &self.policy, true);
        self.watching.send_if_modified(|old| {
            let changed = *old != wanted;
            old.clone_from(&wanted);
            changed
        });
    }

    /// Processes probe results until the future `until` completes, and returns its output.
    pub async fn observe<T>(&mut self, until: impl Future<Output = T>) -> T {
        let mut until = std::pin::pin!(until);
        loop {
            tokio::select! {
                biased;
                ended = &mut until => return ended,
                Some((addr, probe)) = self.probes.recv() => {
                    self.snapshot.apply(&addr, probe);
                    self.discover();
                }
            }
        }
    }

    fn discover(&mut self) {
        if self.snapshot.rescope(&self.policy) {
            // The operator holds the `baton.owner` locks, because it outlives the Job.
            self.ports.set_scope(&Scope { owns: false, ..self.snapshot.scope.clone() });
        }
        for addr in discovery::found(&self.snapshot, &self.policy) {
            self.snapshot.servers.entry(addr).or_default();
        }
        self.publish_schedule();
    }

    /// Adds the servers that the MysqlFailover record names, and waits up to `FIRST_PROBE_MS` for every server's first
    /// probe, and for its lag if that can exclude it.
    async fn probe_all(&mut self, record: &Recovery) {
        let candidates = record.candidates.iter().map(|candidate| &candidate.server);
        let named = record.ackers.iter().chain(&record.pending_replicas).chain(&record.new_primary).chain(candidates);
        self.include(named.chain([&record.old_primary]));
        let began = self.ports.now();
        let needs_lag = self.policy.promotion.max_lag_s.is_some() && !record.phase.promoted();
        let lacks_lag = |facts: &Facts| needs_lag && facts.lag_s.is_none() && !facts.errors.contains_key(Facts::LAG);
        let unprobed = |snapshot: &Snapshot| {
            snapshot.servers.values().any(|state| match state.reach() {
                Reach::Unknown => true,
                Reach::Answering(seen) => !seen.channels.is_empty() && lacks_lag(&seen.facts),
                Reach::Failing(_) => false,
            })
        };
        while unprobed(&self.snapshot) && self.ports.now().since_ms(began) < FIRST_PROBE_MS {
            let ports = Arc::clone(&self.ports);
            self.observe(ports.sleep_ms(TICK_MS)).await;
        }
        self.discover();
        self.snapshot.at = self.ports.now();
    }

    /// Runs the recovery in `record` to completion. This process must hold the record's executor lease.
    ///
    /// # Errors
    /// [`NotLeading`] if the executor lease has ended. The next executor resumes the recovery.
    pub async fn execute(mut self, mut record: Recovery) -> Result<Recovery, NotLeading> {
        self.snapshot.primary = record.new_primary.clone().or_else(|| Some(record.old_primary.clone()));
        let claimed = self.ports.now();
        self.probe_all(&record).await;
        note_wait(&mut record, self.ports.wall_ms());
        let machine =
            Machine::resume(record, &self.snapshot, &self.policy, &self.executor, (claimed, self.ports.wall_ms()));
        let mut runner = Runner::start(Arc::clone(&self.ports), machine)?;
        while !runner.finished() {
            let ports = Arc::clone(&self.ports);
            tokio::select! {
                biased;
                event = runner.next() => {
                    if let Event::Acted(addr, Ok(seen)) = &event {
                        self.snapshot.apply(addr, Ok(seen.clone()));
                    }
                    runner.feed(event)?;
                }
                Some((addr, mut probe)) = self.probes.recv() => {
                    if let Ok(seen) = &mut probe {
                        self.snapshot.scope.apply(&addr, seen);
                        runner.feed_probe(&addr, seen)?;
                    }
                    self.snapshot.apply(&addr, probe);
                    self.discover();
                }
                () = ports.sleep_ms(TICK_MS) => {}
            }
            runner.admit_late_replicas(&self.snapshot);
            runner.readdress(&self.snapshot, &self.policy);
            runner.feed(Event::Tick)?;
        }
        Ok(runner.record().clone())
    }
}

/// Adds the time for which clients have waited for this Job to the steps of `record`.
fn note_wait(record: &mut Recovery, wall_ms: u64) {
    let Some(started_ms) = record.timings.recorded.filter(|_| record.phase == Phase::Pending) else { return };
    let (step, server) = (Recovery::WAIT_FOR_JOB.to_owned(), record.old_primary.clone());
    let took_ms = record.elapsed_ms(wall_ms).saturating_sub(started_ms);
    record.steps.push(StepRecord { step, server, started_ms, took_ms, outcome: Outcome::Done });
}
