//! A cluster's recovery history. It merges the MysqlFailover records from the API server with what this process has
//! just done or learned.

use std::{collections::BTreeSet, sync::Arc};

use futures::FutureExt;

use super::{Cluster, Completion, job::AFTER_FAILED_TAKEOVER, servers::left_behind};
use crate::{
    facts::History,
    ports::{ClusterPorts, JournalError},
    scheduler::GAP_MS,
};
use baton_core::{
    failover::{
        cooldown::Past,
        recovery::{Recovery, stored_record_names},
    },
    model::{
        id::{Epoch, ServerAddr},
        snapshot::ServerState,
        time::Mono,
    },
    report::status::ClusterView,
};

/// State of the API reads that fill the recovery history.
#[derive(Debug)]
pub(super) struct Reads {
    /// Time at which the MysqlFailover records were last read.
    read_at: Mono,
    /// Highest epoch for which all MysqlFailover records were read because no watch had delivered that epoch's record.
    fetched_epoch: Epoch,
    /// Time at which another process's recovery last ended. Probes that began earlier may show the state before that
    /// recovery.
    pub(super) settled_at: Mono,
    /// Version of the MysqlFailover record that is reserved for a Job, and the time at which this process first saw
    /// that version.
    pub(super) hold_seen: Option<(String, Mono)>,
}

impl Reads {
    pub(super) fn new(now: Mono) -> Self {
        Self { read_at: now, fetched_epoch: Epoch(0), settled_at: now, hold_seen: None }
    }
}

impl<W: ClusterPorts> Cluster<W> {
    /// Returns the highest known epoch.
    pub(super) fn epoch(&self) -> Epoch {
        let last = self.history.last.as_ref().map_or(Epoch(0), |record| record.epoch);
        self.desired.epoch.max(last)
    }

    pub(super) fn receive_history(&mut self, mut read: History) {
        let epoch = self.history.last.as_ref().map(|last| last.epoch);
        let lost: Vec<_> = self.history.last.iter().flat_map(left_behind).cloned().collect();
        self.requests.read(std::mem::take(&mut read.requests), self.ports.now());
        read.last.iter_mut().for_each(|last| self.keep_addresses(last));
        self.keep_new_reservation(&mut read);
        let (missing, unfinished) = (self.missing_unfinished(&read), self.history.unfinished.take());
        let ended = |past: &&Past| past.phase.finished() && past.phase.promoted();
        let known: BTreeSet<_> = self.history.past.iter().filter(ended).map(|past| past.name.clone()).collect();
        let unseen = read.past.iter().filter(ended).any(|past| !known.contains(&past.name));
        let now = self.ports.now();
        self.recovery.missing.since = missing.is_some().then(|| self.recovery.missing.since.unwrap_or(now));
        self.history.renew(read, now.since_ms(self.reads.read_at));
        self.reads.read_at = now;
        self.forget_operations();
        if let Some((record, hold)) = missing {
            (self.history.unfinished, self.history.hold) = (Some(record), hold);
        }
        // A recovery that started and finished between two reads is handled like one that was seen running.
        if (unfinished.is_some() || unseen) && self.history.unfinished.is_none() {
            self.other_recovery_ended();
        }
        self.track_hold(self.ports.now());
        let promoted =
            self.history.last.as_ref().filter(|last| Some(last.epoch) > epoch && !self.recovery.is_running());
        self.adopt_promoted(promoted.and_then(|last| last.new_primary.clone()));
        self.remember_lost(&lost);
        if epoch.is_none() {
            self.remember_replaced();
        }
    }

    /// Notes that another process's recovery has ended. A server that was read-only during it may be writable now,
    /// although no probe shows that yet.
    pub(super) fn other_recovery_ended(&mut self) {
        let now = self.ports.now();
        self.history.unfinished = None;
        self.reads.settled_at = now;
        self.snapshot.servers.values_mut().for_each(|state| state.count_closed_from(now));
    }

    /// Removes the problems of a responding primary from `view` while a probe may show the middle of another process's
    /// recovery, such as a new primary that is still read-only.
    pub(super) fn omit_outdated_problems(&self, view: &mut ClusterView) {
        let mut probes = self.snapshot.servers.values().filter_map(ServerState::answering);
        let responds = |addr| self.snapshot.servers.get(addr).and_then(ServerState::answering).is_some();
        if view.primary.as_ref().is_some_and(responds) && probes.any(|seen| seen.began() < self.reads.settled_at) {
            view.analyses.retain(|analysis| view.primary.as_ref() != Some(&analysis.server));
        }
    }

    /// Checks whether the MysqlFailover record of the current epoch is unknown because no watch has delivered it. That
    /// record may impose a cooldown on the next failover, so this starts a read of all records, once per epoch.
    pub(super) fn read_if_epoch_unknown(&mut self, now: Mono) -> bool {
        let epoch = self.desired.epoch;
        let names = stored_record_names(&self.key.name, epoch);
        let newest = self.history.last.as_ref().is_some_and(|last| last.epoch >= epoch);
        let known = newest
            || self.reads.fetched_epoch >= epoch
            || self.history.past.iter().any(|past| names.contains(&past.name));
        if !known {
            self.read_all_records(now, epoch);
        }
        !known
    }

    pub(super) fn read_all_records(&mut self, now: Mono, epoch: Epoch) {
        self.recovery.begin_claim(now);
        let (ports, executor) = (Arc::clone(&self.ports), self.executor.clone());
        let names = stored_record_names(&self.key.name, epoch);
        let read = async move {
            let read = match ports.history().await {
                Ok(read) => read,
                Err(error) => return Completion::Read(epoch, Err(error)),
            };
            let listed = read.unfinished.is_some()
                || read.last.as_ref().is_some_and(|last| last.epoch >= epoch)
                || read.past.iter().any(|past| names.contains(&past.name));
            if listed {
                return Completion::Read(epoch, Ok(Box::new((read, None))));
            }
            // The list may be stale, so take over the MysqlFailover record by name. This fails if the record does not
            // exist.
            let mut found = None;
            for name in &names {
                // Leadership may have ended during the last call. A former leader must not take a MysqlFailover record
                // from the current one.
                if ports.leader_until().is_none_or(|until| until <= ports.now()) {
                    let reason = "this operator replica may no longer hold the Lease".to_owned();
                    return Completion::Read(epoch, Err(JournalError::Unavailable(reason)));
                }
                let claimed = ports.claim(name, &executor, None).await;
                if !matches!(claimed, Err(JournalError::Lost(_))) {
                    found = claimed.ok();
                    break;
                }
            }
            Completion::Read(epoch, Ok(Box::new((read, found))))
        };
        self.background.push(read.boxed());
    }

    pub(super) fn records_read(
        &mut self,
        now: Mono,
        epoch: Epoch,
        read: Result<Box<(History, Option<Recovery>)>, JournalError>,
    ) {
        let since = self.recovery.end_claim().unwrap_or(now);
        match read.map(|read| *read) {
            Ok((read, found)) => {
                self.reads.fetched_epoch = self.reads.fetched_epoch.max(epoch);
                if epoch == AFTER_FAILED_TAKEOVER {
                    self.takeover_failed(now, &read);
                }
                self.receive_history(read);
                if let Some(record) = found {
                    self.claimed(since, record);
                }
            }
            Err(error) => {
                self.recovery.not_before = now.plus_ms(GAP_MS);
                tracing::warn!(%error, "failed to read the cluster's MysqlFailovers; retrying");
            }
        }
    }

    /// Adopts a primary that another process promoted. The topology may not show the promotion, because a replica that
    /// was left behind still points to the old primary.
    pub(super) fn adopt_promoted(&mut self, primary: Option<ServerAddr>) {
        if let Some(new) = primary {
            self.snapshot.servers.entry(new.clone()).or_default().made_primary();
            self.snapshot.follow(Some(new));
        }
    }

    /// Adds a recovery that promoted a server to the local history. The watch may take a long time to deliver its
    /// MysqlFailover record.
    pub(super) fn remember(&mut self, record: Recovery) {
        self.history.past.retain(|past| past.name != record.record);
        self.history.past.push(past(&record));
        if !record.cause.reopens() {
            self.history.last = Some(record);
            self.remember_lost(&[]);
        }
    }
}

/// Returns the history entry for a recovery that has just ended.
pub(super) fn past(record: &Recovery) -> Past {
    Past {
        name: record.record.clone(),
        phase: record.phase,
        age_ms: 0,
        // A switchover counts as an acknowledged recovery, because a user requested it.
        acknowledged: record.acknowledged || record.cause.is_switchover(),
        made: record.new_primary.clone(),
        old: Some(record.old_primary.clone()),
        reopened: record.cause.reopens(),
    }
}
