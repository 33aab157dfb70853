//! The record in the fake cluster: how it is persisted, and how another executor resumes from it.

use baton_core::{
    failover::recovery::{Recovery, machine::Machine},
    model::{policy::Policy, snapshot::Snapshot, time::Mono},
};

use super::fleet::{Delivery, World, addr};

impl World {
    /// Lets the next leader take over the record and resume the recovery.
    pub fn resume(&mut self, policy: &Policy) -> Machine {
        let snapshot = self.snapshot();
        self.take(&snapshot, policy, Mono::default())
    }

    /// Like `resume`, but every probe in the snapshot predates the takeover.
    pub fn resume_late(&mut self, policy: &Policy) -> Machine {
        let snapshot = self.snapshot();
        self.take(&snapshot, policy, self.now.plus_ms(1))
    }

    /// Lets a Job claim the record and resume the recovery.
    pub fn resume_as_job(&mut self, policy: &Policy) -> Machine {
        let snapshot = self.first_snapshot();
        self.take(&snapshot, policy, Mono::default())
    }

    fn take(&mut self, snapshot: &Snapshot, policy: &Policy, since: Mono) -> Machine {
        let executor = format!("b{}", self.log.len());
        let record = self.persisted.as_mut().unwrap();
        record.executor.clone_from(&executor);
        Machine::resume(record.clone(), snapshot, policy, &executor, (since, 0))
    }

    /// Returns the snapshot of a Job, which has one probe of each server and no history.
    fn first_snapshot(&self) -> Snapshot {
        let mut snapshot = Snapshot { at: self.now, primary: Some(addr(0)), ..Snapshot::default() };
        for (key, server) in self.servers.iter().filter(|(_, server)| !server.hidden) {
            let attached = u32::try_from(self.attached(server.index).len()).unwrap();
            let probe = Box::new(server.observe(self.now, attached, self.wait_count, false));
            let result = if server.alive && !server.cut { Ok(probe) } else { Err(self.probe_failure(server)) };
            snapshot.servers.entry(key.clone()).or_default().apply(result);
        }
        snapshot
    }

    pub fn save(&mut self, machine: &Machine, delivery: Delivery) -> Result<(), String> {
        let record = machine.record();
        let theirs = |persisted: &Recovery| persisted.executor != record.executor;
        if self.persisted.as_ref().is_some_and(theirs) {
            return Err("lost".to_owned());
        }
        if delivery != Delivery::RequestLost {
            self.persisted = Some(record.clone());
        }
        if delivery == Delivery::Succeeds { Ok(()) } else { Err("unavailable".to_owned()) }
    }

    /// Hands the record off to its Job. Succeeds if it was already handed off.
    pub fn leave(&mut self, machine: &Machine, delivery: Delivery) -> Result<(), String> {
        if self.persisted.as_ref().is_some_and(|persisted| !persisted.executor.is_empty()) {
            let saved = self.save(machine, delivery);
            let ours = |persisted: &&mut Recovery| persisted.executor == machine.record().executor;
            if delivery != Delivery::RequestLost
                && let Some(persisted) = self.persisted.as_mut().filter(ours)
            {
                persisted.executor.clear();
            }
            return saved;
        }
        Ok(())
    }
}
