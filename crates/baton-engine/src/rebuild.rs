//! Rebuilds quarantined old primaries by cloning another server, if `failover.rebuild` is `Clone` (design.md,
//! "Rebuilding"). One server is rebuilt at a time. The intent is persisted before the clone starts, so that any leader
//! can track the rebuild to its end.
//!
//! Rebuilds run in a separate task with separate sessions. The duration of a clone depends on the data size, and
//! nothing else may wait for it.

mod port;
mod start;
mod track;

use std::{collections::BTreeMap, sync::Arc};

use futures::{
    FutureExt, StreamExt,
    channel::mpsc,
    future::{BoxFuture, RemoteHandle, join},
};
use tokio::sync::watch;

pub use self::port::{CloneError, Preconditions, RebuildPort, Spec};
use self::{start::Backoff, track::Tracking};
use crate::facts::History;
use baton_core::{
    maintain::rebuild::{Rebuild, Refusal, State},
    model::{id::ServerAddr, time::Mono},
    report::status::ClusterView,
};

/// Pause between two passes of the rebuild task, in milliseconds.
const PASS_INTERVAL_MS: u64 = 1000;
/// Interval at which a blocked or failed rebuild is evaluated again, in milliseconds.
const EVALUATE_INTERVAL_MS: u64 = 5000;

/// Channels that the rebuild task reads.
#[derive(Debug)]
pub struct Inputs<D> {
    /// The spec and persisted status of the `MysqlCluster`.
    pub desired: watch::Receiver<D>,
    /// The cluster's MysqlFailover records, and the user requests that are still open.
    pub history: watch::Receiver<History>,
    /// The cluster's status, as the cluster's task publishes it.
    pub view: watch::Receiver<Option<ClusterView>>,
}

/// Runs the rebuild task of one cluster. The future never completes. Dropping it closes the session of a running clone,
/// which the server continues.
pub fn run<P: RebuildPort>(ports: Arc<P>, inputs: Inputs<P::Desired>) -> impl Future<Output = ()> + Send {
    let (background, clones) = mpsc::unbounded();
    let controller = Controller {
        ports,
        inputs,
        background,
        clone: None,
        tracking: None,
        evaluated: None,
        backoffs: BTreeMap::new(),
        replaced_since: BTreeMap::new(),
    };
    join(controller.run(), clones.for_each_concurrent(None, |clone| clone)).map(drop)
}

/// Values of the input channels on which one pass of the rebuild task decides.
struct Pass<P: RebuildPort> {
    desired: P::Desired,
    view: ClusterView,
}

impl<P: RebuildPort> Pass<P> {
    fn spec(&self) -> Spec<'_> {
        P::spec(&self.desired)
    }

    /// Checks whether a server is part of the cluster.
    fn is_member(&self, addr: &ServerAddr) -> bool {
        self.spec().policy.servers.contains_key(addr) || self.view.servers.iter().any(|server| server.addr == *addr)
    }
}

/// Clone that this process started. Dropping it closes the clone's session.
struct StartedClone {
    server: ServerAddr,
    started: Mono,
    result: RemoteHandle<Result<(), CloneError>>,
}

/// State of the rebuild task.
struct Controller<P: RebuildPort> {
    ports: Arc<P>,
    inputs: Inputs<P::Desired>,
    /// Queue of futures that [`run`] polls concurrently with the passes of the rebuild task.
    background: mpsc::UnboundedSender<BoxFuture<'static, ()>>,
    clone: Option<StartedClone>,
    tracking: Option<Tracking>,
    /// Time at which blocked and failed rebuilds were last evaluated.
    evaluated: Option<Mono>,
    /// Probe backoff for each quarantined server.
    backoffs: BTreeMap<ServerAddr, Backoff>,
    /// For each server with a failed rebuild, the time since which a different server has been responding at its
    /// address.
    replaced_since: BTreeMap<ServerAddr, Mono>,
}

impl<P: RebuildPort> Controller<P> {
    async fn run(mut self) {
        loop {
            if !self.is_leader() {
                self.tracking = None;
            } else if let Some(pass) = self.read_inputs() {
                // Boxed, so that the state of a rebuild pass does not stay allocated for every cluster.
                Box::pin(self.reconcile(pass)).await;
            }
            self.ports.sleep_ms(PASS_INTERVAL_MS).await;
        }
    }

    /// Returns the rebuild task's current inputs, or `None` until the cluster's task has published a status.
    fn read_inputs(&mut self) -> Option<Box<Pass<P>>> {
        let desired = self.inputs.desired.borrow_and_update().clone();
        let view = self.inputs.view.borrow_and_update().clone()?;
        Some(Box::new(Pass { desired, view }))
    }

    /// Tracks the running rebuild. Without one, checks the failed rebuilds and starts at most one new rebuild.
    async fn reconcile(&mut self, pass: Box<Pass<P>>) {
        let (spec, quarantined) = (pass.spec(), &pass.view.quarantined);
        for (addr, rebuild) in spec.rebuilds {
            if rebuild.unusable() && !pass.is_member(addr) {
                self.persist(addr, Some(rebuild), None).await;
            }
        }
        let running =
            spec.rebuilds.iter().find(|(addr, rebuild)| pass.is_member(addr) && rebuild.state == State::Running);
        if let Some((addr, rebuild)) = running {
            return self.track(&pass, addr, rebuild).await;
        }
        if self.evaluated.is_some_and(|at| self.elapsed_ms(at) < EVALUATE_INTERVAL_MS) {
            return;
        }
        self.evaluated = Some(self.ports.now());
        for (addr, rebuild) in spec.rebuilds {
            if rebuild.stuck() {
                self.track(&pass, addr, rebuild).await;
            }
        }
        self.tracking = None;
        self.backoffs.retain(|addr, _| quarantined.iter().any(|entry| entry.server == *addr));
        self.replaced_since.retain(|addr, _| spec.rebuilds.get(addr).is_some_and(Rebuild::stuck));
        for entry in quarantined {
            let persisted = spec.rebuilds.get(&entry.server);
            if !spec.policy.failover.rebuild {
                // Rebuilding is disabled, which shows that the user has seen any earlier failure. The server still has
                // its data, or it would not be quarantined, so clear its rebuild entry.
                self.persist(&entry.server, persisted, None).await;
            } else if !persisted.is_some_and(Rebuild::stuck) && self.evaluate(&pass, entry, persisted).await {
                return;
            }
        }
    }

    /// Updates the server's rebuild entry in the status from `from` to `to` by compare-and-swap. Returns whether the
    /// status now holds `to`.
    async fn persist(&self, addr: &ServerAddr, from: Option<&Rebuild>, to: Option<&Rebuild>) -> bool {
        if from == to {
            return true;
        }
        let result = self.ports.persist(addr, from, to, None).await;
        if let Err(error) = &result {
            tracing::debug!(server = %addr, %error, "failed to persist the rebuild state");
        }
        result.is_ok()
    }

    /// Persists that the server is not rebuilt now, and why.
    async fn persist_refusal(&self, addr: &ServerAddr, from: Option<&Rebuild>, refusal: &Refusal) {
        self.persist(addr, from, Some(&Rebuild::refused(refusal))).await;
    }

    /// Returns a description of a recovery that is unfinished or has been requested, if there is one.
    fn pending_recovery(&self, view: &ClusterView) -> Option<String> {
        let history = self.inputs.history.borrow();
        let requested = history.requests.first().map(|request| request.record.clone());
        let recovering = view.recovering.map(|epoch| format!("of epoch {epoch}"));
        history.unfinished.clone().or_else(|| history.relocating.clone()).or(requested).or(recovering)
    }

    /// Returns the time until which this process is the leader, or `None` if it is not the leader now.
    fn leader_until(&self) -> Option<Mono> {
        self.ports.leader_until().filter(|until| *until > self.ports.now())
    }

    fn is_leader(&self) -> bool {
        self.leader_until().is_some()
    }

    fn elapsed_ms(&self, since: Mono) -> u64 {
        self.ports.now().since_ms(since)
    }
}
