//! The actions that change where a server replicates from, and how.
//!
//! None of them may cost a transaction that was received and not yet applied: each looks first and
//! refuses when relay logs would be discarded (safety.md, "Failing over", 4).

use std::time::Duration;

use tokio::time::sleep;

use super::{
    super::{
        dialect::change::{self, Threads},
        rows::Named,
    },
    left_ms,
    work::{Failed, Work},
};
use baton_core::observation::{Channel, Observation, Receiver};

/// How often, and how far apart, it is looked for an applier that holds a part of a transaction.
const HALF_LOOKS: u32 = 30;
const HALF_PAUSE: Duration = Duration::from_millis(20);
/// The same where nothing is left to be read: whoever was handed the last of it may not have begun.
const IDLE_LOOKS: u32 = 2;
const IDLE_PAUSE: Duration = Duration::from_millis(5);

/// What stopping a receiver, changing it and starting it again may take on a busy machine, in milliseconds.
const ENFORCE_MS: u64 = 1500;

impl Work<'_> {
    /// Forgets this cluster's channels. Fails while something received is not applied.
    pub(super) async fn forget_source(&mut self) -> Result<(), Failed> {
        let version = self.version();
        let seen = self.quick_look().await?;
        self.stop_drained(&seen).await?;
        for channel in &seen.channels {
            self.say("forget the source", &change::forget_source(version, &channel.name)).await?;
        }
        Ok(())
    }

    /// Stops replication when everything received is applied; else refuses and leaves the threads as they
    /// were `before`. The receiver goes first, so that the applier can finish.
    pub(super) async fn stop_drained(&mut self, before: &Observation) -> Result<(), Failed> {
        let (idle, working): (Vec<_>, Vec<_>) = before.channels.iter().partition(|channel| !channel.applier_running);
        idle.iter().try_for_each(|channel| drained(channel, before))?;
        let receives = before.channels.iter().any(|channel| channel.receiver != Receiver::Stopped);
        if receives || working.iter().any(|channel| drained(channel, before).is_err()) {
            self.stop_threads(Threads::Receiver).await?;
            self.wait_drained().await?;
            let stopped = self.quick_look().await?;
            if let Err(refusal) = stopped.channels.iter().try_for_each(|channel| drained(channel, &stopped)) {
                if receives {
                    self.start_threads(Threads::Receiver).await?;
                }
                return Err(refusal);
            }
        }
        let seen = self.quick_look().await?;
        self.end_half_applied(&seen).await?;
        self.stop_threads(Threads::Both).await
    }

    /// Ends appliers that hold a part of a transaction whose rest will not come, which rolls it back: asked
    /// to stop, MySQL 9.7.4 waits a minute for the rest. Only when the receivers are stopped and everything
    /// that was received as a whole is applied; `seen` is how the server looks now.
    pub(super) async fn end_half_applied(&mut self, seen: &Observation) -> Result<(), Failed> {
        if !self.version().tells_what_is_applied() {
            return Ok(());
        }
        match self.end_parts(seen).await {
            // Then the server waits.
            Err(Failed::Refused(_, error)) if error.lacks_privilege() => Ok(()),
            other => other,
        }
    }

    async fn end_parts(&mut self, seen: &Observation) -> Result<(), Failed> {
        let mut running = may_hold_a_part(seen);
        let mut idle_looks = 0;
        // Whoever is to apply it may not have begun, and one that is ended while it begins goes on. Positions alone
        // tell nothing: with several workers the one applied is as of the last checkpoint, 300 ms ago.
        for look in 0..HALF_LOOKS {
            let Some(appliers) = running else { break };
            let (idle, applying) = self.appliers().await?;
            let idle = applying.is_empty() && idle >= appliers;
            idle_looks = if idle { idle_looks + 1 } else { 0 };
            if idle_looks >= IDLE_LOOKS || applying.is_empty() && look >= HALF_LOOKS / 3 {
                break;
            }
            if idle {
                sleep(IDLE_PAUSE).await;
                continue;
            }
            self.kill(&applying).await?;
            sleep(HALF_PAUSE).await;
            running = may_hold_a_part(&*self.quick_look().await?);
        }
        Ok(())
    }

    /// How many appliers have handed out all that was received, and the connections of those that are in the middle of a
    /// transaction.
    async fn appliers(&mut self) -> Result<(usize, Vec<u64>), Failed> {
        let rows = self.ask("find appliers", &change::appliers(self.own_channels.as_deref())).await?;
        let (applying, idle): (Vec<_>, Vec<_>) =
            rows.iter().map(Named).partition(|row| row.flag(&["applies"]) == Some(true));
        Ok((idle.len(), applying.iter().filter_map(|row| row.number(&["id"])).collect()))
    }

    /// Gives the applier up to half of what is left of the budget.
    pub(super) async fn wait_drained(&mut self) -> Result<(), Failed> {
        let version = self.version();
        let seen = self.quick_look().await?;
        for channel in seen.channels.iter().filter(|channel| channel.auto_position && channel.applier_running) {
            if !channel.drained(&seen.executed) {
                let text = change::wait_applied(version, &channel.received, left_ms(self.until) / 2);
                self.ask("wait for the applier", &text).await?;
            }
        }
        Ok(())
    }

    /// Settings that make silence noticeable; they take effect with a new connection to the source.
    /// Threads that did not run stay as they are.
    pub(super) async fn enforce(&mut self, heartbeat_ms: u64, net_timeout_s: u64) -> Result<(), Failed> {
        let version = self.version();
        self.check_restartable()?;
        self.say("set the net timeout", &change::net_timeout(version, net_timeout_s)).await?;
        let alone = version.can_change_receiver_alone();
        let before = self.quick_look().await?;
        // Nobody would start again what is left stopped.
        if left_ms(self.until) < ENFORCE_MS {
            return Err(Failed::Precondition(
                "too little time is left to stop its receiver and start it again".to_owned(),
            ));
        }
        if alone {
            self.stop_receiver_alone(&before).await?;
        } else {
            self.stop_drained(&before).await?;
        }
        let mut changed = Ok(());
        for channel in &before.channels {
            let text = change::replication_settings(version, &channel.name, heartbeat_ms);
            changed = changed.and(self.say("set the heartbeat", &text).await);
        }
        if before.channels.iter().any(|channel| channel.receiver != Receiver::Stopped) {
            self.start_threads(Threads::Receiver).await?;
        }
        if !alone && before.channels.iter().any(|channel| channel.applier_running) {
            self.start_threads(Threads::Applier).await?;
        }
        changed
    }

    /// Has the appliers lag behind on purpose, and run. While the receivers run relay logs stay; where these have to be stopped,
    /// too, everything must have been applied.
    pub(super) async fn delay(&mut self, seconds: u32) -> Result<(), Failed> {
        let version = self.version();
        let before = self.quick_look().await?;
        let receives = before.channels.iter().all(|channel| channel.receiver != Receiver::Stopped);
        if receives && version.can_change_receiver_alone() {
            self.stop_threads(Threads::Applier).await?;
        } else {
            self.stop_drained(&before).await?;
        }
        let mut changed = Ok(());
        for channel in &before.channels {
            changed = changed.and(self.say("set the delay", &change::delay(version, &channel.name, seconds)).await);
        }
        self.start_threads(Threads::Both).await?;
        changed
    }

    /// Stops the receivers of channels whose appliers run: then a change keeps the relay logs. With an
    /// applier stopped too they must have been applied.
    pub(super) async fn stop_receiver_alone(&mut self, before: &Observation) -> Result<(), Failed> {
        let mut idle = before.channels.iter().filter(|channel| !channel.applier_running);
        idle.try_for_each(|channel| drained(channel, before))?;
        self.stop_threads(Threads::Receiver).await
    }
}

/// How many appliers run, where one of them may hold a part of a transaction whose rest will not come.
fn may_hold_a_part(seen: &Observation) -> Option<usize> {
    let settled = |channel: &Channel| channel.receiver == Receiver::Stopped && channel.drained(&seen.executed);
    let rest = |channel: &Channel| channel.applier_running && channel.read_position != channel.applied_position;
    let may = seen.channels.iter().all(settled) && seen.channels.iter().any(rest);
    may.then(|| seen.channels.iter().filter(|channel| channel.applier_running).count())
}

/// Refuses when a channel has received something that is not applied.
fn drained(channel: &Channel, seen: &Observation) -> Result<(), Failed> {
    if channel.drained(&seen.executed) {
        return Ok(());
    }
    let waiting = channel.received.subtract(channel.applied.as_ref().unwrap_or(&seen.executed)).count();
    Err(Failed::Precondition(format!("{waiting} transactions are received and not applied: they would be discarded")))
}
