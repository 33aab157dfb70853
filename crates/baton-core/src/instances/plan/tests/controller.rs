//! A model of the instance controller: it observes, plans, writes the status and then executes the steps.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    engine::{address, number},
    standby::Side,
    world::{Disk, OUTSIDE, Pod, World, claim},
};
use crate::instances::{
    cause::{Cause, Problem},
    nodes::Nodes,
    plan::{Plan, Step, plan, size_for_new_claim},
    protocol::{CloneProgress, Phase, Report, Volume},
    state::{self, Check, Data, Instance, Membership, Record, Revision, State, Switchover},
};

/// The persisted part of the planner's state.
#[derive(Debug, Clone, Default)]
pub(super) struct Status {
    pub(super) records: BTreeMap<u32, Record>,
    revisions: BTreeMap<String, Revision>,
    /// The cause of each fault, and the time at which it was first found.
    faults: BTreeMap<u32, (Cause, u64)>,
    pub(super) last_number: u32,
    pub(super) side: Option<Side>,
    pub(super) retired_through: Option<u32>,
}

impl World {
    pub(super) fn reconcile(&mut self) {
        let state = self.state();
        self.plan = plan(&state, &Nodes::default());
        self.check_invariants(&state);
        if self.fails() {
            return;
        }
        self.write_status(&state);
        let mut failed = BTreeSet::new();
        for step in self.plan.steps.clone() {
            if failed.contains(&step.instance()) || self.fails() {
                failed.insert(step.instance());
                // The operator may have died.
                if self.random(2) == 0 {
                    return;
                }
            } else {
                self.note(&format!("{step:?}"));
                self.execute(&state, &step);
            }
        }
        let removed = |number: &u32| *number != OUTSIDE && state.instances.iter().all(|it| it.number != *number);
        let added = |number: &u32| *number > state.last_number;
        let orphans: Vec<_> = self.pods.keys().copied().filter(|it| removed(it) && !added(it)).collect();
        orphans.into_iter().for_each(|number| self.delete_pod(number));
    }

    fn fails(&mut self) -> bool {
        self.random(100) < self.failure_percent
    }

    pub(super) fn retained(&self) -> usize {
        self.disks.values().filter(|disk| disk.retained && !disk.claim.deleting).count()
    }

    pub(super) fn state(&self) -> State {
        let found = Record { membership: Membership::Pending, revision: None, version: None };
        let usable = self.disks.iter().filter(|(it, disk)| **it != OUTSIDE && !disk.retained && !disk.claim.deleting);
        let mut records: BTreeMap<_, _> = usable.map(|(number, _)| (*number, found.clone())).collect();
        records.extend(self.status.records.clone());
        let state = State {
            name: "shop".to_owned(),
            spec: self.spec.clone(),
            role: self.role(),
            revisions: self.status.revisions.clone(),
            check: self.check_state(),
            instances: records.into_iter().map(|(number, record)| self.instance(number, record)).collect(),
            last_number: self.disks.keys().chain(self.pods.keys()).copied().fold(self.status.last_number, u32::max),
            retained: self.retained(),
            retired: Vec::new(),
            had_primary: self.engine.primary.is_some(),
            has_membership: self.engine.listed.is_some(),
            switchover: if self.engine.switchover.is_some() { Switchover::Running } else { Switchover::Idle },
            engine: self.engine_view(),
        };
        state.without_earlier_copy(self.status.retired_through)
    }

    fn check_state(&self) -> Check {
        let checked = self.spec.target.as_ref().ok().zip(self.check.as_ref());
        let Some((target, (_, end))) = checked.filter(|(target, (name, _))| target.name == *name) else {
            return Check::Absent;
        };
        match target.image.parse() {
            _ if self.now < *end => Check::Running,
            Err(_) => Check::Failed(Problem::new(Cause::ImagePullFailed, "no such image")),
            _ if target.config.contains_key("unknown") => Check::Failed(Problem::new(Cause::InvalidConfig, "unknown")),
            Ok(version) => Check::Passed(version),
        }
    }

    fn instance(&self, number: u32, record: Record) -> Instance {
        let (pod, claim) = (self.pods.get(&number), self.disks.get(&number).map(|disk| disk.claim.clone()));
        let problem = |pod: &Pod| match () {
            () if claim.as_ref().is_none_or(|claim| !claim.bound) => {
                Some(Problem::new(Cause::Unschedulable, "unbound"))
            }
            () => pod.version().is_none().then(|| Problem::new(Cause::ImagePullFailed, "no such image")),
        };
        let observed = pod.map(|pod| state::Pod {
            hash: pod.revision.pod_hash.clone(),
            deleting: pod.deleting,
            ended: false,
            address: pod.phase.map(|_| address(number)),
            problem: problem(pod),
        });
        let last_fault = self.status.faults.get(&number).map(|(cause, since)| (*cause, (self.now - since) * 1000));
        let (report, server) = (pod.and_then(|pod| self.report(number, pod)), self.server_view(number));
        Instance { number, record, last_fault, claim, pod: observed, report, server }
    }

    fn report(&self, number: u32, pod: &Pod) -> Option<Report> {
        let (phase, disk) = (pod.phase.filter(|_| !pod.lost)?, self.disks.get(&number)?);
        let differs = |name: &&str| pod.config.get(*name) != pod.started_with.get(*name);
        Some(Report {
            phase: if pod.deleting { Phase::Stopping } else { phase },
            has_data: disk.data.is_some(),
            version: Some(pod.revision.image.clone()),
            config: pod.config.clone(),
            restart_required: ["static", "fatal"].into_iter().filter(differs).map(str::to_owned).collect(),
            problem: pod.problem.clone(),
            volume: Some(Volume {
                total: disk.claim.capacity,
                available: disk.claim.capacity.saturating_sub(self.used),
            }),
            clone: pod.donor.map(|donor| CloneProgress { donor: address(donor).to_string(), percent: 0 }),
            ..Report::default()
        })
    }

    fn write_status(&mut self, state: &State) {
        let changed = self.plan.records.iter().filter(|(number, it)| self.status.records.get(number) != Some(it));
        let changed: Vec<_> =
            changed.map(|(number, it)| format!("{number} {:?} {:?}", it.membership, it.revision)).collect();
        changed.iter().for_each(|text| self.note(text));
        let side = self.next_side(state);
        if std::mem::replace(&mut self.status.side, side) != side {
            self.note(&format!("side {side:?}"));
        }
        let (Plan { records, faults, target, .. }, status) = (&self.plan, &mut self.status);
        status.records = records.clone();
        status.last_number = records.keys().copied().fold(state.last_number, u32::max);
        status.revisions.retain(|name, _| records.values().any(|record| record.revision.as_ref() == Some(name)));
        status.revisions.extend(target.clone().map(|target| (target.name.clone(), target)));
        let since = |(number, fault): (&u32, &Problem)| {
            let last = status.faults.get(number).filter(|(cause, _)| *cause == fault.cause);
            (*number, last.copied().unwrap_or((fault.cause, self.now)))
        };
        status.faults = faults.iter().filter(|(number, _)| records.contains_key(number)).map(since).collect();
    }

    fn revision(&self, number: u32) -> Revision {
        let name = self.status.records[&number].revision.as_ref();
        let revision = name.and_then(|name| self.status.revisions.get(name));
        self.require(revision.is_some(), "a step needs a revision that the status lacks");
        revision.unwrap().clone()
    }

    fn execute(&mut self, state: &State, step: &Step) {
        let disk = step.instance().and_then(|number| self.disks.get_mut(&number));
        match (step, disk) {
            (Step::Check, _) => self.check = Some((self.spec.target.clone().unwrap().name, self.now + 3)),
            (Step::CreateClaim(number), None) => {
                let claim = claim(self.spec.class.as_deref(), size_for_new_claim(state));
                self.disks.insert(*number, Disk { claim, retained: false, data: None });
            }
            (Step::MarkData(_, version), Some(disk)) => disk.claim.data = Data::Of(*version),
            (Step::Expand(..), Some(disk)) if disk.claim.class.as_deref() == Some("fixed") => {
                disk.claim.expandable = false
            }
            (Step::Expand(_, size), Some(disk)) => disk.claim.requested = *size,
            (Step::RetainClaim(..), Some(disk)) => disk.retained = true,
            (Step::DeleteClaim(_), Some(disk)) => disk.claim.deleting = true,
            (Step::CreatePod(number), Some(_)) => {
                let replaced = self.pods.insert(*number, Pod::new(self.revision(*number)));
                self.require(replaced.is_none(), "a second pod was created for a claim");
            }
            (Step::DeletePod(number, reason), _) => {
                self.counts.restarts += usize::from(*reason == "it is being updated");
                self.delete_pod(*number);
            }
            (Step::Bootstrap(number), _) => self.order(*number, Phase::Bootstrapping, None),
            (Step::Clone(recipient, donor), _) => self.order(*recipient, Phase::Cloning, Some(number(donor))),
            (Step::Configure(number), _) => self.pod_mut(*number).config = self.revision(*number).config,
            (Step::SwitchOver(to), _) => self.engine.switchover = Some((number(to), false)),
            _ => self.require(false, "a step does not fit its claim"),
        }
    }

    fn order(&mut self, number: u32, phase: Phase, donor: Option<u32>) {
        self.require(self.pods[&number].phase == Some(Phase::Waiting), "the manager does not wait for data");
        let pod = self.pod_mut(number);
        (pod.phase, pod.donor, pod.delay) = (Some(phase), donor, 2);
    }
}
