//! Leader election over one Kubernetes Lease, as a state machine without a clock or I/O (design.md, "Leadership").
//!
//! The caller performs one [`Effect`] at a time and passes the result back as an [`Input`].
//!
//! The guarantee is that no two processes are before their [`Election::leader_until`] at the same time. It holds if
//! requests or responses are lost or delayed, if a write is applied without a response, and however long a process is
//! paused. It assumes that no process's clock runs `lease / deadline` times as fast as another's.
//! `crates/baton-core/tests/model/election.rs` checks it exhaustively.
//!
//! The guarantee rests on five rules:
//!
//! - Every update is conditional on the UID and resource version of the Lease that it was based on.
//! - Validity is counted from before the renewal was sent, and is shorter than the time that others wait.
//! - Others wait a lease duration after the last change that they *saw*. Wall clocks are never compared.
//! - Creating the Lease never grants leadership. A missing Lease may have been deleted under a live leader, and a
//!   create is conditional only on absence, which can recur. The Lease is therefore created without a holder, and must
//!   expire like any other.
//! - The lease duration grows while the API server is slow, and others wait for the duration that the Lease states. A
//!   renewal never states a duration that is too short for the validity that an earlier one granted.

mod latency;
mod record;
#[cfg(test)]
mod tests;
mod timing;

pub use latency::{Latency, Slowness};
pub use record::{Claim, Record, Version};
pub use timing::{LEASE_MS_MAX, Timing};

use self::latency::ALLOWANCE_MAX_MS;
use super::{
    model::time::Mono,
    rules::{Rule, holds},
};

/// An event for the election state machine.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Input {
    /// The sleep between election attempts has ended, or the caller has a reason to check the Lease early.
    Tick,
    /// The Lease was read; `None` if it does not exist.
    Observed(Option<Record>),
    /// The write to the Lease succeeded and produced this version.
    Wrote(Version),
    /// The write was rejected because the Lease was changed, deleted or created since it was read.
    Conflict,
    /// The request for the Lease failed or timed out. A write may have been applied, or may still be applied later.
    Failed,
    /// Graceful shutdown, after all of this process's work as leader has ended. A request in flight is abandoned, and
    /// its response must not be passed in.
    Shutdown,
}

/// The next operation that the election state machine asks its caller to perform.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Effect {
    /// Read the Lease from the API server, bypassing any cache.
    Get,
    /// Create the Lease, without a holder.
    Create(Claim),
    /// Update the Lease by compare-and-swap.
    Replace {
        /// Version that the Lease must still have.
        over: Version,
        /// New content of the Lease.
        claim: Claim,
    },
    /// Sleep, then pass in [`Input::Tick`].
    Sleep {
        /// Maximum sleep, in milliseconds.
        ms: u64,
    },
    /// The election has ended for this process.
    Stop(Outcome),
}

/// Final result of the election for this process.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Outcome {
    /// Leadership was lost. The process must stop acting.
    Lost(Lost),
    /// The Lease was released. Another process can acquire it immediately.
    Released,
    /// Graceful shutdown while this process did not hold the Lease.
    NotHeld,
    /// Graceful shutdown, but the release did not succeed in time. The Lease is left to expire.
    Unreleased,
}

/// Reason why leadership was lost.
#[derive(Debug, Clone, PartialEq, Eq, Hash, thiserror::Error)]
pub enum Lost {
    /// No renewal succeeded before the renew deadline, or the process was paused past it.
    #[error("the Lease was not renewed within the renew deadline")]
    Validity,
    /// Another process holds the Lease, or its holder was cleared.
    #[error("the Lease is now held by {:?}", holder.as_deref().unwrap_or(""))]
    Taken {
        /// Current holder of the Lease.
        holder: Option<String>,
    },
}

/// Election state of one process.
///
/// Most fields are public so that the model checker can shift their timestamps; behavior depends only on time
/// differences. All other code calls [`Election::step`].
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Election {
    /// This process's `holderIdentity`. A restarted process has a different one.
    pub me: String,
    /// Lease duration, renew deadline and retry period.
    pub timing: Timing,
    /// Whether this process is taking part in the election, is releasing the Lease, or has stopped.
    pub stage: Stage,
    /// Last known state of the Lease; `None` before the first read.
    pub seen: Option<Seen>,
    /// Whether the last known state of the Lease (`seen`) may be outdated, because a write conflicted or its outcome is
    /// unknown.
    pub unsure: bool,
    /// The request for the Lease that is in flight to the API server.
    pub call: Call,
    /// Start of the current attempt to acquire, renew or release the Lease. The next attempt starts one retry period
    /// later.
    pub round: Mono,
    /// Whether the current election attempt has already reread the Lease after a write conflict.
    pub reread: bool,
    /// End of this process's leadership. See [`Election::leader_until`].
    pub leader_until: Option<Mono>,
    /// Extra time that the API server's slow responses need, in milliseconds.
    allowance_ms: u64,
    /// Whether leadership has run out, and no other process is known to have held the Lease since.
    lapsed: bool,
    /// Whether several processes hold the Lease under one identity.
    joint: bool,
    /// A time at or after which `seen` was the current state of the Lease. Kept only for a joint Lease.
    current_at: Mono,
}

/// An observed state of the Lease, and the time since which it is known to be unchanged.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Seen {
    /// The Lease; `None` if it does not exist.
    pub record: Option<Record>,
    /// Time at which this process first saw this state of the Lease, which is after the change itself.
    pub since: Mono,
}

/// Lifecycle stage of a process in the election.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Stage {
    /// Competing for the Lease, or holding it.
    Running,
    /// Releasing the Lease, until this deadline at the latest.
    Releasing(Mono),
    /// The process has left the election.
    Ended,
}

/// The request in flight to the API server.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Call {
    /// No request is in flight.
    None,
    /// The Lease is being read.
    Read,
    /// The Lease is being written.
    Write {
        /// Time at which the write to the Lease was issued, before it was sent.
        started: Mono,
        /// Content being written to the Lease.
        claim: Claim,
    },
}

impl Call {
    fn is_write(&self) -> bool {
        matches!(self, Self::Write { .. })
    }
}

impl Election {
    /// Creates the initial state. The first input must be [`Input::Tick`].
    ///
    /// `identity` must be unique to this run of the process, so that a Lease held by an earlier process in the same pod
    /// counts as held by another process.
    pub fn new(identity: &str, timing: Timing) -> Self {
        Self {
            me: identity.to_owned(),
            timing,
            stage: Stage::Running,
            seen: None,
            unsure: false,
            call: Call::None,
            round: Mono::default(),
            reread: false,
            leader_until: None,
            allowance_ms: 0,
            lapsed: false,
            joint: false,
            current_at: Mono::default(),
        }
    }

    /// Lets this process hold the Lease together with all others that have the same identity. A renewal by any of them
    /// counts for all, and none shortens the lease duration, on which the others' validity rests.
    pub fn joint(self) -> Self {
        Self { joint: true, ..self }
    }

    /// Extends the next renewals by `allowance_ms`, from [`Slowness::allowance_ms`].
    pub fn allow(&mut self, allowance_ms: u64) {
        self.allowance_ms = allowance_ms;
    }

    /// Returns the allowance by which other processes have extended the Lease, in milliseconds.
    pub fn allowance_of_others_ms(&self) -> u64 {
        let theirs = self.lease().filter(|record| self.joint || !record.is_held_by(&self.me));
        theirs.map_or(0, |record| self.timing.allowance_ms(record.duration_s()))
    }

    /// Continues after [`Lost::Validity`]. The process leads again if the Lease has had no other holder in between.
    /// Otherwise the election ends with [`Lost::Taken`], because what the process knows as leader is outdated.
    pub fn rejoin(&mut self) {
        (self.stage, self.unsure, self.lapsed) = (Stage::Running, true, true);
    }

    /// Returns the time, on this process's clock, until which it is certain to be the only leader. The caller may act
    /// only while the current time is strictly earlier.
    pub fn leader_until(&self) -> Option<Mono> {
        self.leader_until
    }

    /// Returns the last known state of the Lease.
    pub fn lease(&self) -> Option<&Record> {
        self.seen.as_ref().and_then(|seen| seen.record.as_ref())
    }

    /// Processes one input and returns the next operation for the caller to perform.
    pub fn step(&mut self, now: Mono, input: Input) -> Effect {
        let call = std::mem::replace(&mut self.call, Call::None);
        if self.stage == Stage::Ended {
            return Effect::Stop(Outcome::NotHeld);
        }
        if input == Input::Shutdown {
            return self.shut_down(now, &call);
        }
        if self.leader_until.is_some_and(|until| now >= until) {
            return self.end(Outcome::Lost(Lost::Validity));
        }
        match (call, input) {
            (Call::Read, Input::Observed(record)) => self.observed(now, record),
            (Call::Write { started, claim }, Input::Wrote(version)) => self.wrote(now, started, claim, version),
            (call, Input::Tick | Input::Shutdown) => {
                self.unsure |= call.is_write();
                self.attempt(now)
            }
            (call, Input::Failed) => {
                self.unsure |= call.is_write();
                self.sleep(now)
            }
            // A response that matches no request is treated as a conflict: the known state may be outdated.
            (_, Input::Conflict | Input::Observed(_) | Input::Wrote(_)) => self.reread_lease(now),
        }
    }

    /// Starts an election attempt. The holder renews the Lease with a single update. Any other process reads the Lease
    /// first.
    fn attempt(&mut self, now: Mono) -> Effect {
        self.round = now;
        self.reread = false;
        let holds = self.lease().is_some_and(|record| record.is_held_by(&self.me));
        match self.stage {
            Stage::Running if holds && !self.unsure => self.hold(now),
            _ => self.read(),
        }
    }

    fn read(&mut self) -> Effect {
        self.call = Call::Read;
        Effect::Get
    }

    /// Rereads the Lease after a conflict. This happens once per attempt, to avoid a busy loop if the API server
    /// rejects every write.
    fn reread_lease(&mut self, now: Mono) -> Effect {
        self.unsure = true;
        if self.joint && !self.reread {
            // The validity of a joint holder can count from the start of this read.
            self.round = now;
        }
        if std::mem::replace(&mut self.reread, true) { self.sleep(now) } else { self.read() }
    }

    fn observed(&mut self, now: Mono, record: Option<Record>) -> Effect {
        let version = |record: &Option<Record>| record.as_ref().map(|record| record.version.clone());
        let since = match &self.seen {
            Some(last) if version(&last.record) == version(&record) => last.since,
            _ => now,
        };
        let last = self.seen.replace(Seen { record: record.clone(), since }).and_then(|seen| seen.record);
        let continued = |record: &&Record| last.as_ref().is_some_and(|last| record.continues(last));
        let own = record.as_ref().filter(continued).filter(|record| record.is_held_by(&self.me));
        let superseded = self.lapsed && own.is_none();
        self.unsure = false;
        if self.joint {
            // The new version was written after the last one was current, so others wait from a later time than that.
            let from = std::mem::replace(&mut self.current_at, self.round);
            if let Some(own) = own.filter(|_| self.stage == Stage::Running && version(&last) != version(&record)) {
                self.lead(now, from, own.duration_s());
                // A slow write would lose against the holder that is renewing, and delay the next read.
                if self.allowance_ms > 0 && self.leader_until.is_some() {
                    return self.sleep(now);
                }
            }
        }
        match (self.stage, record) {
            (Stage::Releasing(_), Some(record)) if record.is_held_by(&self.me) => self.release(now, &record),
            (Stage::Releasing(_), _) => self.end(Outcome::NotHeld),
            (_, record) if superseded => {
                self.end(Outcome::Lost(Lost::Taken { holder: record.and_then(|record| record.holder) }))
            }
            (_, Some(record)) if self.leader_until.is_some() && !record.is_held_by(&self.me) => {
                self.end(Outcome::Lost(Lost::Taken { holder: record.holder }))
            }
            (_, record) => self.take_or_wait(now, record.as_ref(), since),
        }
    }

    /// Acquires or renews the Lease if it is ours or free. Otherwise waits for it to expire.
    fn take_or_wait(&mut self, now: Mono, record: Option<&Record>, since: Mono) -> Effect {
        let Some(record) = record else {
            return self.write(now, Claim::unheld(self.timing.extended(self.allowance_ms)));
        };
        // If the Lease was deleted and recreated without a holder, the leader need not wait for it to expire: no other
        // leader can exist while its own leadership is valid.
        let still_ours = self.leader_until.is_some() && record.holder().is_none();
        let free = record.is_held_by(&self.me) || record.is_released() || still_ours;
        let free_at = if free || !holds(Rule::LeaseExpires) { now } else { since.plus_ms(record.wait_ms(self.timing)) };
        if now >= free_at {
            return self.hold(now);
        }
        Effect::Sleep { ms: free_at.min(self.round.plus_ms(self.timing.retry_ms())).since_ms(now) }
    }

    /// Acquires or renews the Lease, based on its last known version.
    fn hold(&mut self, now: Mono) -> Effect {
        match self.lease() {
            Some(record) => {
                // A joint Lease must also suit holders that are slower than this one, and delays no takeover of a shard.
                let allowance_ms =
                    if self.joint && self.allowance_ms > 0 { ALLOWANCE_MAX_MS } else { self.allowance_ms };
                let wanted_s = self.timing.extended(allowance_ms).lease_s();
                let granted = self.leader_until.filter(|_| holds(Rule::Validity));
                let granted_s = self.timing.covering_s(granted.map_or(0, |until| until.since_ms(now)));
                let shared_s = if self.joint && record.is_held_by(&self.me) { record.duration_s() } else { 0 };
                let claim = Claim::hold(&self.me, wanted_s.max(granted_s).max(shared_s), record);
                self.write(now, claim)
            }
            None => self.read(),
        }
    }

    fn release(&mut self, now: Mono, record: &Record) -> Effect {
        self.write(now, Claim::release(record))
    }

    fn write(&mut self, now: Mono, claim: Claim) -> Effect {
        self.call = Call::Write { started: now, claim: claim.clone() };
        match self.lease() {
            Some(record) => Effect::Replace { over: record.version.clone(), claim },
            None => Effect::Create(claim),
        }
    }

    fn wrote(&mut self, now: Mono, started: Mono, claim: Claim, version: Version) -> Effect {
        if matches!(self.stage, Stage::Releasing(_)) {
            return self.end(Outcome::Released);
        }
        let held = claim.holder == self.me;
        let record = claim.into_record(version);
        self.seen = Some(Seen { record: Some(record.clone()), since: now });
        self.unsure = false;
        if self.joint {
            self.current_at = started;
        }
        if !held {
            return self.take_or_wait(now, Some(&record), now);
        }
        let from = if holds(Rule::Validity) { started } else { now.plus_ms(self.timing.deadline_ms()) };
        self.lead(now, from, record.duration_s());
        self.sleep(now)
    }

    /// Extends leadership for a renewal with the duration `duration_s` that was written no earlier than `from`.
    fn lead(&mut self, now: Mono, from: Mono, duration_s: u32) {
        let deadline_ms = self.timing.extended(self.allowance_ms).deadline_ms();
        let until = from.plus_ms(deadline_ms.min(self.timing.validity_ms(duration_s)));
        // A renewal whose response arrives after the renew deadline does not make this process the leader. The next
        // renewal may.
        if until > now {
            (self.leader_until, self.lapsed) = (self.leader_until.max(Some(until)), false);
        }
    }

    /// Sleeps until the next election attempt or the end of leadership, whichever comes first.
    fn sleep(&mut self, now: Mono) -> Effect {
        if matches!(self.stage, Stage::Releasing(until) if now >= until) {
            return self.end(Outcome::Unreleased);
        }
        let next = self.round.plus_ms(self.timing.retry_ms());
        let wake = self.leader_until.map_or(next, |until| until.min(next));
        Effect::Sleep { ms: wake.since_ms(now) }
    }

    fn shut_down(&mut self, now: Mono, call: &Call) -> Effect {
        self.leader_until = None;
        self.unsure |= call.is_write();
        self.stage = Stage::Releasing(now.plus_ms(self.timing.extended(self.allowance_ms).deadline_ms()));
        self.round = now;
        self.reread = false;
        match self.lease() {
            _ if self.unsure => self.read(),
            Some(record) if record.is_held_by(&self.me) => {
                let record = record.clone();
                self.release(now, &record)
            }
            _ => self.end(Outcome::NotHeld),
        }
    }

    fn end(&mut self, outcome: Outcome) -> Effect {
        self.leader_until = None;
        self.stage = Stage::Ended;
        Effect::Stop(outcome)
    }
}
