//! Runs the leader election. Performs the Lease requests that [`Election`] asks for, and publishes the time until which
//! this process is the leader. All decisions are made by the election state machine.
//!
//! One task does this. Slow responses extend the timeout of its requests, and the Lease. The task ends when leadership
//! is lost, and everything that acted under it must then stop.

mod handover;
mod released;
#[cfg(test)]
mod tests;
mod thread;
mod wire;

use std::{collections::hash_map::RandomState, hash::BuildHasher, sync::Arc, time::Duration};

use k8s_openapi::api::coordination::v1::Lease;
use kube::{Api, Client, api::PostParams};
use released::Releases;
use tokio::{select, sync::watch};
use tokio_util::sync::CancellationToken;

pub(crate) use self::thread::LeaseThread;
use super::deadline;
use crate::{
    core::{
        election::{Effect, Election, Input, Latency, Lost, Outcome, Slowness, Timing},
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
pub fn identity(pod_name: &str) -> String {
    // `RandomState` is seeded from the operating system's random number generator.
    let number = RandomState::new().hash_one(pod_name);
    format!("{pod_name}_{number:016x}")
}

/// Extracts the pod name from a holder identity.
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
    pub fn within(self, outer: &Self) -> Self {
        Self { outer: Some(outer.standing.clone()), ..self }
    }

    /// Returns a handle that makes its own requests through `client`, so that they stay off the elector's connections.
    pub(crate) fn with_client(self, client: &Client, namespace: &str) -> Self {
        Self { api: Api::namespaced(client.clone(), namespace), ..self }
    }

    /// Returns the current state of the election.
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
    /// Whether the election continues when leadership runs out.
    rejoins: bool,
    /// Recent response times of reads.
    reads: Latency,
    /// Recent response times of writes, and delays of this process.
    writes: Latency,
    slowness: Slowness,
}

impl<C: Clock> Elector<C> {
    /// Creates an elector and the handle that reports whether it is the leader. `client` should be built from a
    /// [`lease_config`](super::client::lease_config).
    pub fn new(client: Client, settings: Settings, clock: Arc<C>) -> (Self, Leader) {
        let api: Api<Lease> = Api::namespaced(client, &settings.namespace);
        let machine = Election::new(&settings.identity, settings.timing);
        let (standing, receiver) = watch::channel(ElectionState::default());
        let pause = Duration::from_millis(settings.timing.retry_ms());
        let releases = Some(Releases::of(api.clone(), &settings, pause));
        let leader = Leader { standing: receiver, api: api.clone(), name: settings.name.clone(), outer: None };
        let elector = Self {
            api,
            settings,
            clock,
            machine,
            last: None,
            standing,
            releases,
            failing: false,
            joint: false,
            rejoins: false,
            reads: Latency::default(),
            writes: Latency::default(),
            slowness: Slowness::default(),
        };
        (elector, leader)
    }

    /// Lets this process hold the Lease together with all others that have the same identity. Each renews it, and counts
    /// its validity from before the last renewal that it has seen, so together they exclude every other identity.
    ///
    /// A joint Lease must expire. Never cancel the token of [`Self::run`], because the others may still be acting.
    pub fn joint(self) -> Self {
        Self { joint: true, machine: self.machine.joint(), ..self }
    }

    /// Keeps this process in the election when its leadership runs out. It leads again after its next renewal, and
    /// [`Self::run`] fails only if the Lease has had another holder.
    pub(crate) fn rejoining(self) -> Self {
        Self { rejoins: true, ..self }
    }

    /// Acquires and renews the Lease until leadership is lost or `end` is cancelled.
    ///
    /// Cancelling `end` releases the Lease immediately, so cancel it only after all work of this leader has finished.
    /// Drop the future instead to let the Lease expire.
    ///
    /// # Errors
    /// [`Lost`] if this process was the leader and no longer is. It must stop acting.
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
                Effect::Stop(Outcome::Lost(Lost::Validity)) if self.rejoins => {
                    let lease = &self.settings.name;
                    tracing::warn!(lease, "the Lease was not renewed in time; not acting until it is renewed");
                    self.machine.rejoin();
                    Input::Tick
                }
                Effect::Stop(Outcome::Lost(lost)) => return Err(lost),
                Effect::Stop(outcome) => return Ok(outcome),
                Effect::Sleep { ms } if ending => {
                    self.clock.sleep_ms(ms).await;
                    Input::Tick
                }
                Effect::Sleep { ms } => {
                    let due = self.clock.now().plus_ms(ms);
                    ending = self.sleep(ms, &end).await;
                    // A process that gets no CPU time delays its renewals as a slow API server does.
                    let now = self.clock.now();
                    self.writes.observe(now, now.since_ms(due));
                    self.slowness.observe(now, now.since_ms(due), true);
                    if ending { Input::Shutdown } else { Input::Tick }
                }
                call => self.perform(call).await,
            };
        }
    }

    /// Passes `input` to the election state machine and publishes the new leadership state. This happens before the
    /// returned action, such as a Lease request, is performed.
    fn step(&mut self, input: Input) -> Effect {
        let now = self.clock.now();
        // A standby makes no writes, so it learns their latency from the leader's lease duration.
        self.writes.adopt(now, self.machine.allowance_of_others_ms());
        self.slowness.adopt(now, self.machine.allowance_of_others_ms());
        self.machine.allow(self.slowness.allowance_ms(now));
        let effect = self.machine.step(now, input);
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

    /// Performs one Lease request. Its timeout is one retry period, plus the allowance for recent slow responses. A leader
    /// waits for at least half of its remaining leadership, because a retry needs a new connection and a read.
    async fn call(&mut self, effect: Effect) -> Result<Input, CallError> {
        let (reads, replaces) = (matches!(effect, Effect::Get), matches!(effect, Effect::Replace { .. }));
        let started = self.clock.now();
        let allowance_ms = if reads { self.reads } else { self.writes }.allowance_ms(started);
        let left_ms = self.machine.leader_until().map(|until| until.since_ms(started));
        let limit_ms = self.settings.timing.retry_ms().saturating_add(allowance_ms).max(left_ms.unwrap_or(0) / 2);
        let left_ms = left_ms.filter(|ms| *ms < limit_ms);
        let (clock, standing) = (Arc::clone(&self.clock), self.standing.clone());
        let timeout = async move {
            if let Some(left_ms) = left_ms {
                clock.sleep_ms(left_ms).await;
                standing.send_modify(|state| state.leader_until = None);
            }
            clock.sleep_ms(limit_ms.saturating_sub(left_ms.unwrap_or(0))).await;
        };
        let response = select! {
            biased;
            response = self.request(effect) => response,
            () = timeout => Err(CallError::Timeout(limit_ms)),
        };
        let now = self.clock.now();
        let latency = if reads { &mut self.reads } else { &mut self.writes };
        latency.observe(now, now.since_ms(started));
        self.slowness.observe(now, now.since_ms(started), !matches!(response, Err(CallError::Timeout(_))));
        deadline::observe(now.since_ms(started));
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
