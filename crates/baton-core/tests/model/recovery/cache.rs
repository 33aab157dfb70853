//! Memoization of the production state machine. Machines and records are interned, and the model's states refer to them
//! by number. Each transition of a machine is computed only once.

use std::{
    collections::HashMap,
    hash::{DefaultHasher, Hash, Hasher},
    sync::Mutex,
};

use baton_core::{
    failover::recovery::{
        Cause, Phase, Recovery, When,
        machine::{Effect, Event, Gate, Machine},
    },
    model::{id::Epoch, policy::Policy, snapshot::Snapshot, time::Mono},
};

use super::{
    convert::{ModelEffect, ModelEvent, ModelProbe, NOW, failure, index_of, model_effect, to_event},
    fake::{self, addr},
    servers::{Fleet, SERVERS},
};

/// Remaining leadership at every event, in milliseconds.
const LEASE_MS: u64 = 2000;
/// Number of the Job among the executors, and the executor of a record that is handed off to it.
pub(super) const JOB: u8 = 100;
pub(super) const NOBODY: u8 = u8::MAX;

/// Summary of an interned record. The record's number determines all other fields.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct RecordSummary {
    pub record: u32,
    pub epoch: u8,
    pub executor: u8,
    pub phase: Phase,
    pub old_primary: u8,
    pub new_primary: Option<u8>,
    /// Whether the record has a message that explains why it waits or how it ended.
    pub reason: bool,
}

impl Hash for RecordSummary {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.record.hash(state);
    }
}

/// Result of one step: the number of the new machine, and its effects.
pub(super) type Stepped = (u32, Vec<ModelEffect>);

/// Inputs from which a machine is created, used as a cache key.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct MachineInputs {
    /// Record to resume, if any.
    record: Option<u32>,
    known: [ModelProbe; 3],
    probes: [Option<ModelProbe>; 3],
    up: [bool; 3],
    old_primary: u8,
    epoch: u8,
    executor: u8,
}

#[derive(Default)]
struct Interned {
    machines: Vec<(Machine, RecordSummary)>,
    machine_numbers: HashMap<u128, u32>,
    records: Vec<Recovery>,
    record_numbers: HashMap<u128, u32>,
    begun: HashMap<MachineInputs, Stepped>,
    steps: HashMap<(u32, ModelEvent), Stepped>,
}

/// All machines and records reached so far.
pub(super) struct MachineCache {
    policy: Policy,
    /// The point at which the first leader hands the recovery off to a Job.
    pub handoff: Option<When>,
    interned: Mutex<Interned>,
}

impl MachineCache {
    pub(super) fn new() -> Self {
        Self { policy: fake::policy(usize::from(SERVERS)), handoff: None, interned: Mutex::default() }
    }

    /// Returns the numbers of distinct machines and records.
    pub(super) fn size(&self) -> (usize, usize) {
        let interned = self.interned.lock().unwrap();
        (interned.machines.len(), interned.records.len())
    }

    /// Returns the record that a machine would persist now.
    pub(super) fn summary(&self, machine: u32) -> RecordSummary {
        self.interned.lock().unwrap().machines[machine as usize].1
    }

    pub(super) fn message(&self, record: u32) -> String {
        self.interned.lock().unwrap().records[record as usize].message.clone()
    }

    pub(super) fn finished(&self, machine: u32) -> bool {
        self.interned.lock().unwrap().machines[machine as usize].0.finished()
    }

    /// Returns the record with `executor` as its executor.
    pub(super) fn taken_over(&self, record: u32, executor: u8) -> RecordSummary {
        let mut interned = self.interned.lock().unwrap();
        let mut recovery = interned.records[record as usize].clone();
        recovery.executor = executor.to_string();
        interned.record(recovery)
    }

    /// Starts a new recovery of `old_primary`. `known` holds the last probe of each server before the failure.
    pub(super) fn begin(
        &self,
        fleet: &Fleet,
        known: &[ModelProbe; 3],
        old_primary: u8,
        epoch: u8,
        executor: u8,
    ) -> Stepped {
        self.start(fleet, MachineInputs { record: None, ..machine_inputs(fleet, known, old_primary, epoch, executor) })
    }

    /// Resumes a recovery from its record.
    pub(super) fn resume(
        &self,
        fleet: &Fleet,
        known: &[ModelProbe; 3],
        summary: RecordSummary,
        executor: u8,
    ) -> Stepped {
        let inputs = machine_inputs(fleet, known, summary.old_primary, summary.epoch, executor);
        self.start(fleet, MachineInputs { record: Some(summary.record), ..inputs })
    }

    fn start(&self, fleet: &Fleet, mut inputs: MachineInputs) -> Stepped {
        inputs.up = [0, 1, 2].map(|server| fleet.at(server).up);
        let mut interned = self.interned.lock().unwrap();
        if let Some(known) = interned.begun.get(&inputs) {
            return known.clone();
        }
        let (snapshot, name) = (snapshot(&inputs), inputs.executor.to_string());
        let mut machine = match inputs.record {
            Some(record) => {
                Machine::resume(interned.records[record as usize].clone(), &snapshot, &self.policy, &name, (NOW, 0))
            }
            None => {
                let server = addr(usize::from(inputs.old_primary));
                let cause = Cause { analysis: "DeadPrimary".to_owned(), server, reason: String::new() };
                let epoch = Epoch(u64::from(inputs.epoch));
                let mut machine = Machine::new(&snapshot, &self.policy, cause, epoch, &name, NOW);
                machine.record_mut().record = format!("shop-{epoch}");
                self.handoff.inspect(|when| machine.hand_off_to("job".to_owned(), *when));
                machine
            }
        };
        let effects = machine.step(gate(), Event::Start);
        let stepped = interned.intern_machine(machine, &effects);
        interned.begun.insert(inputs, stepped.clone());
        stepped
    }

    pub(super) fn step(&self, number: u32, event: ModelEvent) -> Stepped {
        let mut interned = self.interned.lock().unwrap();
        if let Some(known) = interned.steps.get(&(number, event)) {
            return known.clone();
        }
        let mut machine = interned.machines[number as usize].0.clone();
        if let ModelEvent::Passed(ms) = event {
            machine.grow_older(ms);
        }
        let machine_event = to_event(event, &machine.record().old_primary);
        let effects = machine.step(gate(), machine_event);
        let stepped = interned.intern_machine(machine, &effects);
        interned.steps.insert((number, event), stepped.clone());
        stepped
    }
}

fn machine_inputs(fleet: &Fleet, known: &[ModelProbe; 3], old_primary: u8, epoch: u8, executor: u8) -> MachineInputs {
    let probes = [0, 1, 2].map(|server| {
        let it = fleet.at(server);
        (it.up && !it.cut).then(|| ModelProbe::of(fleet, server))
    });
    MachineInputs { record: None, known: *known, probes, up: [true; 3], old_primary, epoch, executor }
}

fn gate() -> Gate {
    Gate { now: NOW, leader_until: NOW.plus_ms(LEASE_MS) }
}

impl Interned {
    fn intern_machine(&mut self, mut machine: Machine, effects: &[Effect]) -> Stepped {
        machine.forget(NOW);
        let digest = digest(&format!("{machine:?}"));
        let model_effects = effects.iter().filter_map(model_effect).collect();
        if let Some(number) = self.machine_numbers.get(&digest) {
            return (*number, model_effects);
        }
        let summary = self.record(machine.record().clone());
        let number = u32::try_from(self.machines.len()).unwrap();
        self.machines.push((machine, summary));
        self.machine_numbers.insert(digest, number);
        (number, model_effects)
    }

    fn record(&mut self, mut recovery: Recovery) -> RecordSummary {
        recovery.forget();
        let fresh = u32::try_from(self.records.len()).unwrap();
        let number = *self.record_numbers.entry(digest(&format!("{recovery:?}"))).or_insert(fresh);
        let summary = RecordSummary {
            record: number,
            epoch: u8::try_from(recovery.epoch.0).unwrap(),
            executor: recovery.executor.parse().unwrap_or(NOBODY),
            phase: recovery.phase,
            old_primary: index_of(&recovery.old_primary),
            new_primary: recovery.new_primary.as_ref().map(index_of),
            reason: !recovery.message.is_empty(),
        };
        if number == fresh {
            self.records.push(recovery);
        }
        summary
    }
}

fn digest(text: &str) -> u128 {
    let half = |salt: u64| {
        let mut hasher = DefaultHasher::new();
        (salt, text).hash(&mut hasher);
        u128::from(hasher.finish())
    };
    half(0) << 64 | half(1)
}

/// Builds a snapshot from the probes before the failure, which a Job lacks, and the current ones.
fn snapshot(inputs: &MachineInputs) -> Snapshot {
    let primary = addr(usize::from(inputs.old_primary));
    let mut snapshot = Snapshot { at: NOW, primary: Some(primary), ..Snapshot::default() };
    for (index, known) in inputs.known.iter().enumerate() {
        let state = snapshot.servers.entry(addr(index)).or_default();
        if inputs.executor != JOB {
            state.apply(Ok(Box::new(known.observation(Mono(NOW.0 - 500)))));
        }
        state.apply(match inputs.probes[index] {
            Some(probe) => Ok(Box::new(probe.observation(NOW))),
            None => Err(failure(inputs.up[index])),
        });
    }
    snapshot
}
