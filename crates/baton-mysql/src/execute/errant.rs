//! What people have done about single transactions and binary logs, where they know what they do.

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

/// More binary logs are not begun at once.
const FLUSHED_MAX: u32 = 100;

impl Work<'_> {
    /// The receiver goes first: an applier that holds a part of a transaction waits for the rest.
    pub(super) async fn stop_replication(&mut self) -> Result<(), Failed> {
        if self.is_mariadb() {
            // It would discard what is not applied when it is started again.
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
        // Before anything is skipped: the next start would leave something out, whoever does it.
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

    /// The transaction at which the applier of `channel` stopped.
    async fn failed(&mut self, seen: &Observation, channel: &Channel) -> Result<GtidSet, Failed> {
        let version = self.version();
        let unknown = || precondition("which transaction it stopped at is not known");
        if version.has_replication_tables() {
            let rows = self.ask("find the transaction that failed", &errant::failed_in(version, &channel.name)).await?;
            let names: Vec<_> = rows.iter().filter_map(|row| Named(row).text(&["name"])).collect();
            let [name] = &names[..] else { return Err(unknown()) };
            return name.parse().ok().filter(|set: &GtidSet| set.count() == 1).ok_or_else(unknown);
        }
        // One thread applies in order, of one source by number.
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

    /// Goes on in a new binary log: the next, or `to`.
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

    /// A reset that nobody waits for any more may still be under way, and would undo what comes after this one: hence the lock.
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
