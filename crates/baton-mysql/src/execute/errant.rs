//! Manual operations on a server: stopping replication, skipping or injecting transactions, resetting GTIDs and
//! flushing binary logs.

use super::{
    super::{
        dialect::{binlog, change::Threads, errant},
        rows::Named,
    },
    context::{ActionContext, Failed},
};
use baton_core::model::{
    gtid::GtidSet,
    observation::{Channel, GtidMode, Observation},
};

/// Maximum number of binary log rotations in one action.
const FLUSHED_MAX: u32 = 100;

impl ActionContext<'_> {
    /// Stops replication. The receiver is stopped first and partial transactions are rolled back, because an applier in
    /// the middle of a transaction would wait for the rest of it.
    pub(super) async fn stop_replication(&mut self) -> Result<(), Failed> {
        if self.is_mariadb() {
            // MariaDB would discard unapplied relay logs when replication starts again.
            let observed = self.quick_probe().await?;
            return self.stop_drained(&observed).await;
        }
        self.stop_threads(Threads::Receiver).await?;
        self.wait_drained().await?;
        let observed = self.quick_probe().await?;
        self.roll_back_partial_transactions(&observed).await?;
        self.stop_threads(Threads::Both).await
    }

    pub(super) async fn skip_transaction(&mut self) -> Result<(), Failed> {
        let observed = self.quick_probe().await?;
        let stopped = |channel: &&Channel| channel.applier_error.is_some() && !channel.applier_running;
        let Some(channel) = observed.channels.iter().find(stopped).filter(|_| observed.channels.len() == 1) else {
            return Err(precondition(
                "cannot skip a transaction: the server must have exactly one replication channel, with an \
                 applier thread that stopped on an error",
            ));
        };
        // Check this before setting the skip counter. If the start were refused afterward, the counter would stay set,
        // and a later start by any user would skip a transaction.
        self.keep_relay_logs(false).await?;
        if self.is_mariadb() || observed.settings.gtid_mode != GtidMode::On {
            if !observed.outside.channels.is_empty() {
                return Err(precondition(
                    "cannot skip a transaction: sql_slave_skip_counter could affect a channel that \
                     replicates from outside the cluster",
                ));
            }
            self.execute("SET GLOBAL sql_slave_skip_counter = 1", errant::SKIP_NEXT).await?;
        } else {
            let failed = self.failed_gtid(&observed, channel).await?;
            self.inject_empty(&failed).await?;
        }
        self.start_threads(Threads::Both).await
    }

    /// Returns the GTID of the transaction at which the applier of `channel` failed.
    async fn failed_gtid(&mut self, observed: &Observation, channel: &Channel) -> Result<GtidSet, Failed> {
        let version = self.version();
        let unknown = || {
            precondition("cannot skip a transaction: failed to determine the GTID at which the applier thread stopped")
        };
        if version.has_replication_tables() {
            let rows =
                self.query("the query for the failed transaction", &errant::failed_in(version, &channel.name)).await?;
            let names: Vec<_> = rows.iter().filter_map(|row| Named(row).text(&["name"])).collect();
            let [name] = &names[..] else { return Err(unknown()) };
            return name.parse().ok().filter(|set: &GtidSet| set.count() == 1).ok_or_else(unknown);
        }
        // A single applier works in order. If all unapplied GTIDs have the same source UUID, the lowest one is the one
        // that failed.
        let workers = self.query("SELECT @@slave_parallel_workers", errant::WORKERS).await?;
        let one =
            workers.first().and_then(|row| Named(row).number::<u32>(&["workers"])).is_some_and(|count| count <= 1);
        let remaining = channel.received.subtract(&observed.executed);
        let mut runs = remaining.runs();
        let (source, first, _) = runs.next().ok_or_else(unknown)?;
        if !one || runs.any(|run| run.0 != source) {
            return Err(unknown());
        }
        format!("{source}:{first}").parse().map_err(|_| unknown())
    }

    /// Rotates the binary log once, or until the file named `to` is the current one.
    pub(super) async fn flush_binary_logs(&mut self, to: Option<&str>) -> Result<(), Failed> {
        let mut remaining = 1;
        if let Some(to) = to {
            let rows = self.query("SHOW BINARY LOGS", binlog::LIST).await?;
            let newest = rows.last().and_then(|row| Named(row).text(&["Log_name"])).unwrap_or_default();
            let other = || {
                precondition(&format!(
                    "cannot rotate the binary log to {to}: that file is not among the {FLUSHED_MAX} that \
                 follow the current file {newest}"
                ))
            };
            remaining = errant::ahead(&newest, to).filter(|count| *count <= FLUSHED_MAX).ok_or_else(other)?;
        }
        for _ in 0..remaining {
            self.execute("FLUSH BINARY LOGS", errant::FLUSH).await?;
        }
        Ok(())
    }

    pub(super) async fn inject_empty(&mut self, set: &GtidSet) -> Result<(), Failed> {
        let injected = self.execute("the injection of empty transactions", &errant::empty(set)).await;
        if matches!(injected, Err(Failed::Refused(..))) {
            self.execute("the ROLLBACK after a failed injection of empty transactions", errant::ABORT_INJECTION)
                .await?;
        }
        injected
    }

    /// Resets the GTID history under a named lock. An earlier reset that timed out may still be running, and would
    /// otherwise undo whatever follows this one.
    pub(super) async fn reset_gtids(&mut self, from: &GtidSet, to: &GtidSet) -> Result<(), Failed> {
        if self.query_ids("GET_LOCK('baton.reset')", errant::RESET_LOCK).await? != [1] {
            return Err(precondition("another session is already resetting the GTIDs of this server"));
        }
        let reset = self.reset_locked(from, to).await;
        if !matches!(reset, Err(Failed::Session(_))) {
            self.query("RELEASE_LOCK('baton.reset')", errant::RESET_UNLOCK).await?;
        }
        reset
    }

    async fn reset_locked(&mut self, from: &GtidSet, to: &GtidSet) -> Result<(), Failed> {
        let observed = self.probe().await?;
        match () {
            () if !observed.outside.channels.is_empty() => Err(precondition(
                "cannot reset GTIDs: the GTIDs of a channel that replicates from outside the cluster \
                     would be lost",
            )),
            () if observed.executed == *to => Ok(()),
            () if !observed.channels.iter().all(Channel::stopped) => {
                Err(precondition("cannot reset GTIDs while replication is running"))
            }
            () if !observed.settings.closed() => Err(precondition("cannot reset GTIDs while the server is writable")),
            () if observed.executed != *from => {
                Err(precondition("cannot reset GTIDs: gtid_executed changed after the reset was planned"))
            }
            () => self.execute("RESET BINARY LOGS AND GTIDS", &errant::reset(self.version(), to)).await,
        }
    }
}

fn precondition(reason: &str) -> Failed {
    Failed::Precondition(reason.to_owned())
}
