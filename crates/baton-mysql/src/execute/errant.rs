//! Manual operations on a server: stopping replication, skipping or injecting transactions, resetting GTIDs and
//! flushing binary logs.

use super::{
    super::{
        dialect::{binlog, change::Threads, errant},
        rows::Named,
    },
    work::{Failed, Work},
};
use baton_core::{
    gtid::GtidSet,
    observation::{Channel, GtidMode, Observation},
};

/// Maximum number of binary log rotations in one action.
const FLUSHED_MAX: u32 = 100;

impl Work<'_> {
    /// Stops replication. The receiver is stopped first and partial transactions are rolled back, because an applier in
    /// the middle of a transaction would wait for the rest of it.
    pub(super) async fn stop_replication(&mut self) -> Result<(), Failed> {
        if self.is_mariadb() {
            // MariaDB would discard unapplied relay logs when replication starts again.
            let seen = self.quick_look().await?;
            return self.stop_drained(&seen).await;
        }
        self.stop_threads(Threads::Receiver).await?;
        self.wait_drained().await?;
        let seen = self.quick_look().await?;
        self.end_half_applied(&seen).await?;
        self.stop_threads(Threads::Both).await
    }

    pub(super) async fn skip_transaction(&mut self) -> Result<(), Failed> {
        let seen = self.quick_look().await?;
        let stopped = |channel: &&Channel| channel.applier_error.is_some() && !channel.applier_running;
        let Some(channel) = seen.channels.iter().find(stopped).filter(|_| seen.channels.len() == 1) else {
            return Err(precondition("it does not have one channel whose applier stopped with an error"));
        };
        // Check this before setting the skip counter. If the start were refused afterward, the counter would stay set,
        // and a later start by any user would skip a transaction.
        self.keep_relay_logs(false).await?;
        if self.is_mariadb() || seen.settings.gtid_mode != GtidMode::On {
            if !seen.outside.channels.is_empty() {
                return Err(precondition(
                    "it has a channel from outside the cluster, which the skip counter may apply to",
                ));
            }
            self.say("skip a transaction", errant::SKIP_NEXT).await?;
        } else {
            let failed = self.failed(&seen, channel).await?;
            self.inject_empty(&failed).await?;
        }
        self.start_threads(Threads::Both).await
    }

    /// Returns the GTID of the transaction at which the applier of `channel` failed.
    async fn failed(&mut self, seen: &Observation, channel: &Channel) -> Result<GtidSet, Failed> {
        let version = self.version();
        let unknown = || precondition("which transaction it stopped at is not known");
        if version.has_replication_tables() {
            let rows = self.ask("find the transaction that failed", &errant::failed_in(version, &channel.name)).await?;
            let names: Vec<_> = rows.iter().filter_map(|row| Named(row).text(&["name"])).collect();
            let [name] = &names[..] else { return Err(unknown()) };
            return name.parse().ok().filter(|set: &GtidSet| set.count() == 1).ok_or_else(unknown);
        }
        // A single applier works in order. If all unapplied GTIDs have the same source UUID, the lowest one is the one
        // that failed.
        let workers = self.ask("count appliers", errant::WORKERS).await?;
        let one =
            workers.first().and_then(|row| Named(row).number::<u32>(&["workers"])).is_some_and(|count| count <= 1);
        let left = channel.received.subtract(&seen.executed);
        let mut runs = left.runs();
        let (source, first, _) = runs.next().ok_or_else(unknown)?;
        if !one || runs.any(|run| run.0 != source) {
            return Err(unknown());
        }
        format!("{source}:{first}").parse().map_err(|_| unknown())
    }

    /// Rotates the binary log once, or until the file named `to` is the current one.
    pub(super) async fn flush_binary_logs(&mut self, to: Option<&str>) -> Result<(), Failed> {
        let mut left = 1;
        if let Some(to) = to {
            let rows = self.ask("list the binary logs", binlog::LIST).await?;
            let newest = rows.last().and_then(|row| Named(row).text(&["Log_name"])).unwrap_or_default();
            let other = || precondition(&format!("{to} is none of the next {FLUSHED_MAX} after {newest}"));
            left = errant::ahead(&newest, to).filter(|count| *count <= FLUSHED_MAX).ok_or_else(other)?;
        }
        for _ in 0..left {
            self.say("flush the binary logs", errant::FLUSH).await?;
        }
        Ok(())
    }

    pub(super) async fn inject_empty(&mut self, set: &GtidSet) -> Result<(), Failed> {
        let injected = self.say("commit nothing in their place", &errant::empty(set)).await;
        if matches!(injected, Err(Failed::Refused(..))) {
            self.say("end that", errant::EMPTY_NO_MORE).await?;
        }
        injected
    }

    /// Resets the GTID history under a named lock. An earlier reset that timed out may still be running, and would
    /// otherwise undo whatever follows this one.
    pub(super) async fn reset_gtids(&mut self, from: &GtidSet, to: &GtidSet) -> Result<(), Failed> {
        if self.ids("lock for the reset", errant::RESET_LOCK).await? != [1] {
            return Err(precondition("another reset is under way"));
        }
        let reset = self.reset_locked(from, to).await;
        if !matches!(reset, Err(Failed::Session(_))) {
            self.ask("unlock after the reset", errant::RESET_UNLOCK).await?;
        }
        reset
    }

    async fn reset_locked(&mut self, from: &GtidSet, to: &GtidSet) -> Result<(), Failed> {
        let seen = self.look().await?;
        match () {
            () if !seen.outside.channels.is_empty() => {
                Err(precondition("it has a channel from outside the cluster, whose GTIDs would be lost"))
            }
            () if seen.executed == *to => Ok(()),
            () if !seen.channels.iter().all(Channel::stopped) => Err(precondition("it replicates")),
            () if !seen.settings.closed() => Err(precondition("it accepts writes")),
            () if seen.executed != *from => Err(precondition("it has other transactions than a moment ago")),
            () => self.say("reset binary logs and GTIDs", &errant::reset(self.version(), to)).await,
        }
    }
}

fn precondition(reason: &str) -> Failed {
    Failed::Precondition(reason.to_owned())
}
