//! `status.quarantined`, `status.rebuilt` and the export Jobs on the simulated API server. The writes mirror
//! `src/controllers/failover/records/rebuild.rs` and `src/controllers/cluster/status/quarantine.rs`.

use std::collections::{BTreeMap, BTreeSet};

use baton_core::{
    maintain::rebuild::{Rebuild, State},
    model::{
        gtid::GtidSet,
        id::ServerAddr,
        quarantine::{Acknowledged, Quarantined},
    },
    report::status::ClusterView,
};
use baton_engine::{ports::JournalError, rebuild::Preconditions};

use super::api::Api;

/// One entry of `status.quarantined`.
#[derive(Debug, Clone, PartialEq)]
pub struct Entry {
    record: Option<String>,
    errant: Option<GtidSet>,
    acknowledged: Acknowledged,
    /// Name of the export Job, once it has succeeded.
    pub exported: Option<String>,
    pub rebuild: Option<Rebuild>,
}

impl Entry {
    fn is_unusable(&self) -> bool {
        self.rebuild.as_ref().is_some_and(Rebuild::unusable)
    }

    fn is_running(&self) -> bool {
        self.rebuild.as_ref().is_some_and(|rebuild| rebuild.state == State::Running)
    }
}

/// The quarantine fields of the status.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Quarantine {
    pub entries: BTreeMap<ServerAddr, Entry>,
    /// `status.rebuilt`.
    pub rebuilt: Option<String>,
}

impl Quarantine {
    /// Returns the servers that are being overwritten, or may have lost their data. The primary is never included.
    pub fn unusable(&self, primary: Option<&ServerAddr>) -> BTreeSet<ServerAddr> {
        let unusable = self.entries.iter().filter(|(addr, entry)| entry.is_unusable() && Some(*addr) != primary);
        unusable.map(|(addr, _)| addr.clone()).collect()
    }

    /// Returns the rebuild that is persisted as running.
    pub fn running(&self) -> Option<&Rebuild> {
        self.entries.values().find(|entry| entry.is_running())?.rebuild.as_ref()
    }
}

/// Returns the name of the Job that exports a server's errant transactions, or `None` while they can still grow.
pub fn export_job(server: &Quarantined) -> Option<String> {
    Some(format!(
        "export-{}-{}-{}",
        server.record.as_deref().unwrap_or_default(),
        server.server,
        server.extra.as_ref()?
    ))
}

fn lost(reason: &str) -> JournalError {
    JournalError::Lost(reason.to_owned())
}

impl Api {
    /// Writes the quarantined servers of the leader's view to the status. Entries of started rebuilds, and of servers
    /// that this leader has not evaluated yet, are kept.
    pub fn write_quarantined(&mut self, view: &ClusterView) {
        let mut entries = self.quarantine.entries.clone();
        entries.retain(|addr, entry| entry.is_unusable() || view.unjudged.contains(addr));
        entries.extend(view.quarantined.iter().map(|server| (server.server.clone(), self.render(server))));
        self.writes += u64::from(entries != self.quarantine.entries);
        self.quarantine.entries = entries;
    }

    /// Renders one entry. `acknowledged` becomes `Possible` for good if it ever was, if the errant set grew, or if the
    /// server is quarantined again after its rebuild.
    fn render(&self, server: &Quarantined) -> Entry {
        let old = self.quarantine.entries.get(&server.server);
        let possible = match old.filter(|old| old.record == server.record) {
            Some(old) => {
                let grew = old.errant.as_ref().zip(server.extra.as_ref()).is_some_and(|(old, new)| !old.contains(new));
                old.acknowledged == Acknowledged::Possible || grew
            }
            None => server.record == self.quarantine.rebuilt,
        };
        Entry {
            record: server.record.clone(),
            errant: server.extra.clone(),
            acknowledged: if possible { Acknowledged::Possible } else { server.acknowledged },
            exported: export_job(server).filter(|job| self.exports.get(job) == Some(&true)),
            rebuild: old
                .filter(|old| old.record == server.record || old.is_unusable())
                .and_then(|old| old.rebuild.clone()),
        }
    }

    /// Updates a server's rebuild entry from `from` to `to` by compare-and-swap. Idempotent.
    pub fn write_rebuild(
        &mut self,
        addr: &ServerAddr,
        from: Option<&Rebuild>,
        to: Option<&Rebuild>,
        preconditions: Option<&Preconditions>,
    ) -> Result<(), JournalError> {
        if preconditions.is_some_and(|preconditions| !self.meets(addr, preconditions)) {
            return Err(lost("the status has changed since the decision"));
        }
        let Some(entry) = self.quarantine.entries.get_mut(addr) else {
            return if to.is_none() { Ok(()) } else { Err(lost("the server is not quarantined")) };
        };
        if entry.rebuild.as_ref() != to {
            if entry.rebuild.as_ref() != from {
                return Err(lost("the rebuild entry has changed"));
            }
            entry.rebuild = to.cloned();
            self.writes += 1;
        }
        Ok(())
    }

    fn meets(&self, addr: &ServerAddr, preconditions: &Preconditions) -> bool {
        let Preconditions { epoch, primary, record, job, errant, .. } = preconditions;
        let Quarantine { entries, rebuilt } = &self.quarantine;
        let unchanged = |entry: &Entry| {
            let exported = entry.errant.as_ref() == Some(errant) && entry.exported.as_ref() == Some(job);
            entry.record.as_ref() == Some(record) && entry.acknowledged == Acknowledged::Impossible && exported
        };
        !self.paused
            && self.epoch == *epoch
            && self.primary.as_ref() == Some(primary)
            && rebuilt.as_ref() != Some(record)
            && entries.iter().all(|(other, entry)| other == addr || !entry.is_running())
            && self.members.as_ref().is_none_or(|members| !members.ackers.contains(addr))
            && entries.get(addr).is_some_and(unchanged)
    }

    /// Sets `status.rebuilt` to `record`, at most once.
    pub fn write_rebuilt(&mut self, addr: &ServerAddr, record: &str, running: &Rebuild) -> Result<(), JournalError> {
        if self.quarantine.rebuilt.as_deref() == Some(record) {
            return Err(lost("a rebuild was already attempted after this failover"));
        }
        if self.quarantine.entries.get(addr).and_then(|entry| entry.rebuild.as_ref()) != Some(running) {
            return Err(lost("the rebuild entry has changed"));
        }
        self.quarantine.rebuilt = Some(record.to_owned());
        self.writes += 1;
        Ok(())
    }

    /// Sets `acknowledged: Possible` for the server that the failover `record` replaced.
    pub fn write_possibly_confirmed(&mut self, addr: &ServerAddr, record: &str) {
        if let Some(entry) = self.quarantine.entries.get_mut(addr).filter(|it| it.record.as_deref() == Some(record)) {
            self.writes += u64::from(entry.acknowledged != Acknowledged::Possible);
            entry.acknowledged = Acknowledged::Possible;
        }
    }
}
