//! Runs the leader election. Performs the Lease requests that [`Election`] asks for, and publishes the time until which
//! this process is the leader. All decisions are made by the election state machine.
//!
//! One task does this. Every request completes or times out within one retry period. The task ends when leadership is
//! lost, and everything that acted under it must then stop.

mod handover;
mod released;
#[cfg(test)]
mod tests;
mod wire;

use std::{collections::hash_map::RandomState, hash::BuildHasher, sync::Arc, time::Duration};

use k8s_openapi::api::coordination::v1::Lease;
use kube::{Api, Client, api::PostParams};
use released::Releases;
use tokio::{select, sync::watch};
use tokio_util::sync::CancellationToken;

use crate::{
    core::{
        election::{Effect, Election, Input, Lost, Outcome, Timing},
        model::time::Mono,
        rules::{Rule, holds},
    },
    engine::ports::{Clock, Leadership},
};

/// Settings of the leader election.
#[derive(Debug, Clone)]
pub struct Settings {
    /// Namespace of the Lease.
    pub namespace: String,
    /// Name of the Lease.
    pub name: String,
    /// Holder identity, unique to this run of the process. See [`identity`].
    pub identity: String,
    /// Lease duration, renewal deadline and retry period.
    pub timing: Timing,
}

/// Returns a holder identity that is unique to this run of the process. The pod name alone is not enough, because a
/// restarted process can have the same one.
#[must_use]
pub fn identity(pod_name: &str) -> String {
    // `RandomState` is seeded from the operating system's random number generator.
    let number = RandomState::new().hash_one(pod_name);
    format!("{pod_name}_{number:016x}")
}

/// Extracts the pod name from a holder identity.
#[must_use]
pub fn pod(identity: &str) -> &str {
    identity.rsplit_once('_').map_or(identity, |(pod, _)| pod)
}

/// Current state of the leader election, which any task can read at any time.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ElectionState {
    /// Time until which this process is the leader, on its monotonic clock. `None` if it is not the leader.
    pub leader_until: Option<Mono>,
    /// Holder of the Lease at the last read.
    pub holder: Option<String>,
    /// Number of times that the Lease has changed its holder.
    pub transitions: i32,
    /// This process holds the Lease, and a user has asked it to give up leadership.
    pub unwanted: bool,
}

/// Handle through which the rest of the process reads its leadership state.
#[derive(Debug, Clone)]
pub struct Leader {
    standing: watch::Receiver<ElectionState>,
    api: Api<Lease>,
    name: String,
    /// State of another Lease that this process must hold as well.
    outer: Option<watch::Receiver<ElectionState>>,
}

impl Leader {
    /// Returns a handle that counts as the leader only while `outer` does too.
    #[must_use]
    pub fn within(self, outer: &Self) -> Self {
        Self { outer: Some(outer.standing.clone()), ..self }
    }

    /// Returns the current state of the election.
    #[must_use]
    pub fn standing(&self) -> ElectionState {
        self.standing.borrow().clone()
    }

    /// Waits for a state that this handle has not seen yet. Returns `false` if the elector has ended.
    pub async fn changed(&mut self) -> bool {
        self.standing.changed().await.is_ok()
    }
}

impl Leadership for Leader {
    fn leader_until(&self) -> Option<Mono> {
        let own = self.standing.borrow().leader_until;
        match self.outer.as_ref().filter(|_| holds(Rule::JointLease)) {
            Some(outer) => own.min(outer.borrow().leader_until),
            None => own,
        }
    }
}

/// Reasons why a Lease request produced no usable response.
#[derive(Debug, thiserror::Error)]
enum CallError {
    #[error("the API server did not respond within {0} ms")]
    Timeout(u64),
    #[error("the API server returned a Lease without a UID or resourceVersion")]
    Malformed,
    #[error("cannot update the Lease before it has been read")]
    Unread,
    #[error(transparent)]
    Api(#[from] kube::Error),
}

/// The task that acquires and renews the Lease.
#[derive(Debug)]
pub struct Elector<C> {
    api: Api<Lease>,
    settings: Settings,
    clock: Arc<C>,
    machine: Election,
    /// The Lease as last read or written. Used to preserve the fields that the election does not manage.
    last: Option<Lease>,
    standing: watch::Sender<ElectionState>,
    /// Watch for a release of the Lease. Set only while this process is a standby.
    releases: Option<Releases>,
    failing: bool,
    /// Whether several processes hold the Lease under one identity.
    joint: bool,
}

impl<C: Clock> Elector<C> {
    /// Creates an elector and the handle that reports whether it is the leader. `client` should be built from a
    /// [`lease_config`](super::client::lease_config).
    #[must_use]
    pub fn new(client: Client, settings: Settings, clock: Arc<C>) -> (Self, Leader) {
        let api: Api<Lease> = Api::namespaced(client, &settings.namespace);
        let machine = Election::new(&settings.identity, settings.timing);
        let (standing, receiver) = watch::channel(ElectionState::default());
        let pause = Duration::from_millis(settings.timing.retry_ms());
        let releases = Some(Releases::of(api.clone(), &settings, pause));
        let leader = Leader { standing: receiver, api: api.clone(), name: settings.name.clone(), outer: None };
        let elector =
            Self { api, settings, clock, machine, last: None, standing, releases, failing: false, joint: false };
        (elector, leader)
    }

    /// Lets this process hold the Lease together with all others that have the same identity. Each renews it, and counts
    /// its validity from its own renewals, so together they exclude every other identity.
    ///
    /// A joint Lease must expire. Never cancel the token of [`Self::run`], because the others may still be acting.
    #[must_use]
    pub fn joint(self) -> Self {
        Self { joint: true, ..self }
    }

    /// Acquires and renews the Lease until leadership is lost or `end` is cancelled.
    ///
    /// Cancelling `end` releases the Lease immediately, so cancel it only after all work of this leader has finished.
    /// Drop the future instead to let the Lease expire.
    ///
    /// # Errors
    /// [`Lost`] if this process was the leader and no longer is. It must stop acting and exit.
    pub async fn run(mut self, end: CancellationToken) -> Result<Outcome, Lost> {
        let mut ending = false;
        let mut input = Input::Tick;
        loop {
            let mut effect = if self.joint { self.step_jointly(input) } else { self.step(input) };
            if !ending && end.is_cancelled() && !matches!(effect, Effect::Stop(_)) {
                ending = true;
                // The pending Lease request is discarded. The state machine treats it as sent and unanswered, which is
                // always safe.
                effect = self.step(Input::Shutdown);
            }
            input = match effect {
                Effect::Stop(Outcome::Lost(lost)) => return Err(lost),
                Effect::Stop(outcome) => return Ok(outcome),
                Effect::Sleep { ms } if ending => {
                    self.clock.sleep_ms(ms).await;
                    Input::Tick
                }
                Effect::Sleep { ms } => {
                    ending = self.sleep(ms, &end).await;
                    if ending { Input::Shutdown } else { Input::Tick }
                }
                call => self.perform(call).await,
            };
        }
    }

    /// Passes `input` to the election state machine and publishes the new leadership state. This happens before the
    /// returned action, such as a Lease request, is performed.
    fn step(&mut self, input: Input) -> Effect {
        let effect = self.machine.step(self.clock.now(), input);
        let lease = self.machine.lease();
        let new = ElectionState {
            leader_until: self.machine.leader_until(),
            holder: lease.and_then(|record| record.holder()).map(str::to_owned),
            transitions: lease.and_then(|record| record.transitions).unwrap_or(0),
            unwanted: self
                .last
                .as_ref()
                .and_then(wire::handover_request)
                .is_some_and(|(from, _)| from == self.settings.identity),
        };
        let is_leader = new.leader_until.is_some();
        let was_leader = self.standing.borrow().leader_until.is_some();
        self.standing.send_if_modified(|old| std::mem::replace(old, new.clone()) != new);
        if is_leader && !was_leader {
            // Only the leader releases the Lease, so the leader does not need the watch.
            self.releases = None;
        }
        effect
    }

    /// Like [`Self::step`], for a Lease that others write too. Each attempt reads the Lease first. After a conflict, the
    /// next attempt starts at a random time, so that two processes do not keep colliding.
    fn step_jointly(&mut self, input: Input) -> Effect {
        self.machine.unsure |= input == Input::Tick;
        match (input == Input::Conflict, self.step(input)) {
            (true, Effect::Sleep { ms }) => Effect::Sleep { ms: RandomState::new().hash_one(ms) % (ms / 4 + 1) },
            (_, effect) => effect,
        }
    }

    async fn perform(&mut self, effect: Effect) -> Input {
        let result = self.call(effect).await;
        if result.is_ok() == self.failing {
            self.failing = result.is_err();
            match &result {
                Ok(_) => tracing::info!("leader election Lease requests succeed again"),
                Err(error) => tracing::warn!(%error, "leader election Lease request failed; retrying"),
            }
        }
        result.unwrap_or(Input::Failed)
    }

    /// Sleeps for `ms`, or until the Lease is released or `end` is cancelled. Returns whether `end` was cancelled.
    async fn sleep(&mut self, ms: u64, end: &CancellationToken) -> bool {
        let releases = &mut self.releases;
        let released = async {
            match releases {
                Some(releases) => releases.next().await,
                None => std::future::pending().await,
            }
        };
        select! {
            biased;
            () = end.cancelled() => true,
            () = self.clock.sleep_ms(ms) => false,
            () = released => false,
        }
    }

    /// Performs one Lease request, with a timeout of one retry period.
    async fn call(&mut self, effect: Effect) -> Result<Input, CallError> {
        let limit_ms = self.settings.timing.retry_ms();
        let (reads, replaces) = (matches!(effect, Effect::Get), matches!(effect, Effect::Replace { .. }));
        let clock = Arc::clone(&self.clock);
        let response = select! {
            biased;
            response = self.request(effect) => response,
            () = clock.sleep_ms(limit_ms) => Err(CallError::Timeout(limit_ms)),
        };
        match response {
            Ok(None) => Ok(Input::Observed(None)),
            Ok(Some(lease)) => {
                let record = wire::record(&lease).ok_or(CallError::Malformed)?;
                self.last = Some(lease);
                Ok(if reads { Input::Observed(Some(record)) } else { Input::Wrote(record.version) })
            }
            Err(CallError::Api(kube::Error::Api(status)))
                if !reads
                    && (status.is_conflict() || status.is_already_exists() || replaces && status.is_not_found()) =>
            {
                Ok(Input::Conflict)
            }
            Err(error) => Err(error),
        }
    }

    /// Sends the request for `effect`. Takes `&mut self` because the watch stream is `Send` but not `Sync`, so a future
    /// that holds `&self` would not be `Send`.
    async fn request(&mut self, effect: Effect) -> Result<Option<Lease>, CallError> {
        let Settings { namespace, name, .. } = &self.settings;
        let (wall_ms, parameters) = (self.clock.wall_ms(), PostParams::default());
        let lease = match effect {
            Effect::Create(claim) => {
                self.api.create(&parameters, &wire::create(namespace, name, &claim, wall_ms)).await?
            }
            Effect::Replace { over, claim } => {
                let last = self.last.as_ref().ok_or(CallError::Unread)?;
                self.api.replace(name, &parameters, &wire::replace(last, &over, &claim, wall_ms)).await?
            }
            Effect::Get | Effect::Sleep { .. } | Effect::Stop(_) => return Ok(self.api.get_opt(name).await?),
        };
        Ok(Some(lease))
    }
}

// Former names, kept so that programs written for earlier releases still compile.
#[doc(hidden)]
pub use self::ElectionState as Standing;
