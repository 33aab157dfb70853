//! A model of Kubernetes and of the instance managers. One tick is one second.
//!
//! Images are named after their version, and `missing` cannot be pulled. Of the options, `dynamic` needs no restart,
//! `unknown` fails the check, and `fatal` passes the check but keeps the server from starting. Claims of the class
//! `missing` never bind, and those of the class `fixed` cannot be expanded.

use std::collections::{BTreeMap, BTreeSet};

use super::{controller::Status, engine::Engine};
use crate::{
    instances::{
        cause::{Cause, Problem},
        plan::Plan,
        protocol::Phase,
        settings::Config,
        state::{Claim, Data, Revision, Spec},
        upgrade,
    },
    model::version::Version,
};

pub(super) const GIB: u64 = 1 << 30;
/// Number of the server that Baton does not run, if the cluster has one.
pub(super) const OUTSIDE: u32 = 0;

/// A data directory.
#[derive(Debug, Clone)]
pub(super) struct Database {
    pub(super) version: Version,
    /// Number of transactions.
    pub(super) position: u64,
    pub(super) source: Option<u32>,
    pub(super) errant: bool,
    pub(super) corrupt: bool,
}

#[derive(Debug, Clone)]
pub(super) struct Disk {
    pub(super) claim: Claim,
    pub(super) retained: bool,
    pub(super) data: Option<Database>,
}

/// The state of `mysqld` that a restart resets.
#[derive(Debug, Clone, Default)]
pub(super) struct Runtime {
    pub(super) writable: bool,
    pub(super) wait_count: usize,
    pub(super) replicates: bool,
    pub(super) acks: bool,
}

#[derive(Debug, Clone)]
pub(super) struct Pod {
    pub(super) revision: Revision,
    /// The manager's phase, or `None` before the container has started.
    pub(super) phase: Option<Phase>,
    /// Ticks until the next phase.
    pub(super) delay: u64,
    pub(super) deleting: bool,
    /// Whether the node is gone.
    pub(super) lost: bool,
    pub(super) config: Config,
    pub(super) started_with: Config,
    pub(super) problem: Option<Problem>,
    pub(super) donor: Option<u32>,
    pub(super) runtime: Runtime,
}

impl Pod {
    pub(super) fn new(revision: Revision) -> Self {
        let (config, started_with) = (revision.config.clone(), revision.config.clone());
        let (phase, problem, donor, runtime) = Default::default();
        Self { revision, phase, delay: 1, deleting: false, lost: false, config, started_with, problem, donor, runtime }
    }

    pub(super) fn version(&self) -> Option<Version> {
        self.revision.image.parse().ok()
    }

    pub(super) fn is_up(&self) -> bool {
        self.phase == Some(Phase::Running) && !self.lost
    }
}

/// Counts of the events that scenarios assert on.
#[derive(Debug, Clone, Default)]
pub(super) struct Counts {
    pub(super) bootstraps: usize,
    pub(super) switchovers: usize,
    pub(super) failovers: usize,
    pub(super) restarts: usize,
    /// Ticks without a primary that can commit.
    pub(super) outage: usize,
}

#[derive(Debug, Clone)]
pub(super) struct World {
    pub(super) spec: Spec,
    pub(super) status: Status,
    pub(super) disks: BTreeMap<u32, Disk>,
    pub(super) pods: BTreeMap<u32, Pod>,
    /// The revision that the check pod was created for, and the time when it ends.
    pub(super) check: Option<(String, u64)>,
    pub(super) engine: Engine,
    pub(super) now: u64,
    /// Used space on every volume, in bytes.
    pub(super) used: u64,
    /// Number of transactions that were confirmed to clients.
    pub(super) confirmed: u64,
    /// Probability that a status write or a step fails, in percent.
    pub(super) failure_percent: u64,
    /// Names of the revisions with which a server has run.
    pub(super) proven: BTreeSet<String>,
    pub(super) counts: Counts,
    pub(super) plan: Plan,
    pub(super) log: Vec<String>,
    seed: u64,
}

pub(super) fn revision(image: &str, options: &[(&str, &str)]) -> Revision {
    let config: Config = options.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
    let (name, pod_hash) = (format!("{image}{options:?}"), image.to_owned());
    Revision { name, pod_hash, image: image.to_owned(), config, version: None }
}

pub(super) fn claim(class: Option<&str>, size: u64) -> Claim {
    Claim {
        data: Data::Empty,
        bound: false,
        deleting: false,
        requested: size,
        capacity: 0,
        class: Some(class.unwrap_or("standard").to_owned()),
        default_class: class.is_none(),
        expandable: true,
    }
}

impl World {
    pub(super) fn new(count: usize, image: &str, seed: u64) -> Self {
        let spec = Spec {
            count,
            target: Ok(revision(image, &[])),
            standalone: true,
            has_credentials: false,
            stopped: false,
            paused: false,
            manual: false,
            surge: false,
            acks: usize::from(count > 1),
            size: 10 * GIB,
            grow_to: 10 * GIB,
            class: None,
            replace_after_ms: 90_000,
        };
        let (status, disks, pods, check, engine, proven, counts, plan, log) = Default::default();
        let (now, used, confirmed, failure_percent) = (0, GIB, 0, 0);
        Self {
            spec,
            status,
            disks,
            pods,
            check,
            engine,
            now,
            used,
            confirmed,
            failure_percent,
            proven,
            counts,
            plan,
            log,
            seed,
        }
    }

    /// Returns a pseudorandom number below `limit` (SplitMix64).
    pub(super) fn random(&mut self, limit: u64) -> u64 {
        self.seed = self.seed.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.seed ^ (self.seed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed ^ (mixed >> 31)) % limit
    }

    pub(super) fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        let index = self.random(choices.len() as u64);
        choices[usize::try_from(index).unwrap()]
    }

    pub(super) fn note(&mut self, text: &str) {
        self.log.push(format!("{}: {text}", self.now));
    }

    /// Fails the test, with the last events, unless `holds`.
    #[track_caller]
    pub(super) fn require(&self, holds: bool, what: &str) {
        if !holds {
            let (first, last) = (&self.log[..self.log.len().min(1)], &self.log[self.log.len().saturating_sub(45)..]);
            let Plan { records, faults, progress, problem, .. } = &self.plan;
            let (log, engine, spec) = (last.join("\n"), &self.engine, &self.spec);
            panic!("{what}\n{first:?}\n{log}\n{records:?}\n{faults:?}\n{progress:?} {problem:?}\n{engine:?}\n{spec:?}");
        }
    }

    /// Returns the disks without those of a standby's earlier copy.
    pub(super) fn current_disks(&self) -> impl Iterator<Item = &Disk> {
        self.disks.iter().filter(|(number, _)| !self.is_retired(**number)).map(|(_, disk)| disk)
    }

    pub(super) fn data(&self, number: u32) -> Option<&Database> {
        self.disks.get(&number)?.data.as_ref()
    }

    pub(super) fn data_mut(&mut self, number: u32) -> &mut Database {
        self.disks.get_mut(&number).unwrap().data.as_mut().unwrap()
    }

    pub(super) fn pod_mut(&mut self, number: u32) -> &mut Pod {
        self.pods.get_mut(&number).unwrap()
    }

    pub(super) fn delete_pod(&mut self, number: u32) {
        let delay = self.random(3);
        if let Some(pod) = self.pods.get_mut(&number).filter(|pod| !pod.deleting) {
            (pod.deleting, pod.delay) = (true, delay);
        }
    }

    /// Kills `mysqld`, which the manager starts again.
    pub(super) fn crash(&mut self, number: u32) {
        if let Some(pod) = self.pods.get_mut(&number).filter(|pod| pod.is_up() && !pod.deleting) {
            (pod.phase, pod.delay, pod.runtime) = (Some(Phase::Starting), 4, Runtime::default());
        }
    }

    /// Deletes the MysqlCluster, waits until its pods are gone, and applies it again.
    pub(super) fn recreate(&mut self) {
        (self.status, self.engine, self.check) = Default::default();
        self.pods.clear();
    }

    pub(super) fn tick(&mut self) {
        self.now += 1;
        self.advance_claims();
        for number in self.pods.keys().copied().filter(|number| *number != OUTSIDE).collect::<Vec<_>>() {
            self.advance_pod(number);
        }
        self.run_engine();
        self.reconcile();
    }

    pub(super) fn run(&mut self, ticks: u64) {
        (0..ticks).for_each(|_| self.tick());
    }

    #[track_caller]
    pub(super) fn run_until(&mut self, done: impl Fn(&Self) -> bool) {
        let deadline = self.now + 1500;
        self.tick();
        while !done(self) {
            self.require(self.now < deadline, "the expected state was not reached");
            self.tick();
        }
    }

    /// Runs until the instances match the spec, and checks that nothing changes afterward.
    #[track_caller]
    pub(super) fn settle(&mut self) {
        let done = |world: &Self| {
            let Plan { steps, progress, problem, .. } = &world.plan;
            let expected = world.spec.stopped.then_some("stopped");
            steps.is_empty()
                && progress.as_deref() == expected
                && problem.is_none()
                && world.status.records == world.plan.records
        };
        self.run_until(done);
        for _ in 0..8 {
            self.tick();
            self.require(done(self), "the cluster did not stay settled");
        }
    }

    fn advance_claims(&mut self) {
        self.disks.retain(|number, disk| !disk.claim.deleting || self.pods.contains_key(number));
        for Disk { claim, .. } in self.disks.values_mut().filter(|disk| disk.claim.class.as_deref() != Some("missing"))
        {
            (claim.bound, claim.capacity) = (true, claim.requested);
        }
    }

    fn advance_pod(&mut self, number: u32) {
        let mut pod = self.pods.remove(&number).unwrap();
        if pod.delay > 0 {
            pod.delay -= 1;
        } else if pod.deleting {
            return;
        } else if !pod.lost && pod.version().is_some() && self.disks.get(&number).is_some_and(|it| it.claim.bound) {
            let phase = self.next_phase(number, &mut pod);
            if pod.phase.replace(phase) != Some(phase) {
                pod.delay = self.random(4);
            }
        }
        self.pods.insert(number, pod);
    }

    fn next_phase(&mut self, number: u32, pod: &mut Pod) -> Phase {
        let fail = |pod: &mut Pod, cause| {
            pod.problem = Some(Problem::new(cause, "mysqld failed"));
            Phase::Failed
        };
        let version = pod.version().unwrap();
        let (phase, data) = match (pod.phase, self.data(number).cloned()) {
            (None, _) => return Phase::Preparing,
            (Some(phase @ (Phase::Running | Phase::Waiting)), _) => return phase,
            _ if pod.config.contains_key("unknown") => return fail(pod, Cause::InvalidConfig),
            (Some(Phase::Bootstrapping), _) => {
                let others = self.current_disks().any(|disk| disk.data.is_some() && !disk.claim.deleting);
                self.require(!others && self.confirmed == 0, "a second database was created");
                self.counts.bootstraps += 1;
                (Phase::Starting, Database { version, position: 0, source: None, errant: false, corrupt: false })
            }
            (Some(Phase::Cloning), _) => {
                let donor = pod.donor.filter(|donor| self.pods.get(donor).is_some_and(Pod::is_up));
                let Some(data) = donor.and_then(|donor| self.data(donor)).filter(|it| it.version == version) else {
                    return fail(pod, Cause::CloneFailed);
                };
                (pod.donor, pod.problem) = (None, None);
                (Phase::Starting, Database { source: None, ..data.clone() })
            }
            (_, None) => return Phase::Waiting,
            (_, Some(data)) if data.corrupt || pod.config.contains_key("fatal") => {
                return fail(pod, Cause::StartFailed);
            }
            (_, Some(data)) if upgrade::is_downgrade(data.version, version) => {
                let used = self.disks[&number].claim.data != Data::Empty;
                self.require(!used, "data was started under an older version");
                return fail(pod, Cause::StartFailed);
            }
            (Some(Phase::Starting), Some(data)) => {
                (pod.started_with, pod.problem) = (pod.config.clone(), None);
                self.proven.insert(pod.revision.name.clone());
                (Phase::Running, data)
            }
            // The data is upgraded before the server accepts connections.
            (_, Some(data)) => (Phase::Starting, Database { version, ..data }),
        };
        self.disks.get_mut(&number).unwrap().data = Some(data);
        phase
    }
}
