//! Starts and stops the monitoring of shards on this operator replica, following the assignment of shards to replicas.

use std::{
    collections::{BTreeMap, BTreeSet},
    future::pending,
    net::SocketAddr,
    sync::Arc,
    time::Duration,
};

use futures::future::join_all;
use tokio::{
    sync::watch,
    time::{Instant, sleep, timeout},
};
use tokio_util::{sync::CancellationToken, task::AbortOnDropHandle};

use super::{Elections, Settings, Sharding, controllers::Controllers};
use crate::{
    controllers::{
        shared::{Shared, shards::Shards},
        tasks::spawn,
    },
    core::{
        election::{Lost, Outcome},
        report::status::Reachability,
        shards::{self, Duty, Replicas},
    },
    engine::clock::SystemClock,
    k8s::{
        lease::{self, Elector},
        replicas::{Replica, ReplicaList},
    },
};

/// Minimum time between two rounds. In each round, the operator replicas exchange their state.
const ROUND: Duration = Duration::from_secs(1);
/// Time before the first assignment. Operator replicas that start together would otherwise each begin with all shards.
const FIRST_ROUNDS: Duration = Duration::from_secs(2);
/// Time after which a shard counts as warm (ready to be led) although some of its clusters have not been probed.
const WARM_AFTER: Duration = Duration::from_secs(30);

/// A period in which this operator replica monitors one shard and takes part in its leader election.
struct Term {
    shared: Shared,
    started: Instant,
    warm: bool,
    /// Whether the last round showed this replica as the shard's leader.
    leads: bool,
    /// Time of the first round that showed this operator replica as the holder of the shard's Lease.
    acquired: Option<Instant>,
    /// Stops the renewal of the shard's Lease. The term ends once the remaining leadership has expired.
    end: CancellationToken,
    task: AbortOnDropHandle<()>,
}

impl Term {
    fn holds_lease(&self) -> bool {
        self.shared.leader.standing().leader_until.is_some()
    }
}

/// The task that decides which shards this replica monitors.
pub(super) struct Coordinator {
    pub(super) shared: Shared,
    pub(super) shards: Shards,
    pub(super) sharding: Sharding,
    pub(super) settings: Settings,
    pub(super) elections: Elections,
    pub(super) controllers: Controllers,
    /// Releases the shards' Leases. It is cancelled after all tasks that act on servers have stopped.
    pub(super) release: CancellationToken,
}

impl Coordinator {
    /// Runs until the shards' Leases are released, or the main Lease is lost. `joint` is the election for the main
    /// Lease, which the operator replicas hold together.
    pub(super) async fn run(self, joint: Elector<SystemClock>) -> Result<Outcome, Lost> {
        let (settings, mut terms) = (&self.settings, BTreeMap::new());
        let (lease, timing) = ((settings.lease_namespace.as_str(), settings.lease_name.as_str()), settings.timing);
        let gone_after = Duration::from_millis(timing.lease_ms()) * 2;
        let mut list =
            ReplicaList::new(self.shared.client.clone(), lease, &settings.pod_name, self.shards.count(), gone_after);
        // An operator replica that cannot use the shards' Leases must not hold the main Lease, because that would block
        // an unsharded operator from becoming the leader. That happens when a rollback removes its permissions.
        let (listed, mut is_listed) = watch::channel(false);
        let elections = self.elections.clone();
        let mut joint = spawn(async move {
            let _listed = is_listed.wait_for(|listed| *listed).await.is_ok();
            Box::pin(elections.run(joint.joint(), CancellationToken::new())).await
        });
        tokio::select! {
            lost = &mut joint => return lost.unwrap_or(Err(Lost::Validity)),
            () = self.balance(&mut list, &mut terms, &listed, gone_after) => return Err(Lost::Validity),
            () = self.release.cancelled() => {}
        }
        tokio::join!(join_all(terms.into_values().map(|term| term.task)), list.leave());
        Ok(Outcome::Released)
    }

    /// Starts and ends terms in every round. Sets `listed` once this operator replica has exchanged its state. Returns
    /// if the API server refuses the exchange, the last successful one is older than `gone_after`, and this operator
    /// replica holds no shard's Lease.
    async fn balance(
        &self,
        list: &mut ReplicaList,
        terms: &mut BTreeMap<u16, Term>,
        listed: &watch::Sender<bool>,
        gone_after: Duration,
    ) {
        let (started, mut listed_at, mut failing) = (Instant::now(), None, false);
        loop {
            let own = self.describe(terms);
            let replicas = list.exchange(&own).await;
            match &replicas {
                Ok(replicas) => {
                    listed_at = Some(Instant::now());
                    listed.send_replace(true);
                    self.publish_peers(replicas);
                    if started.elapsed() >= FIRST_ROUNDS {
                        self.follow(replicas, list, terms);
                    }
                }
                Err(error) if !failing => {
                    tracing::warn!(%error, "failed to list the operator replicas; the shards stay as they are")
                }
                Err(error) => {
                    let unlisted = listed_at.is_some_and(|at| at.elapsed() > gone_after);
                    if error.is_refusal() && own.led.is_empty() && unlisted {
                        return;
                    }
                }
            }
            failing = replicas.is_err();
            sleep(ROUND.max(Duration::from_millis(self.settings.timing.retry_ms()))).await;
        }
    }

    /// Updates the terms, logs changes of leadership, and returns the state to publish to the other operator replicas.
    fn describe(&self, terms: &mut BTreeMap<u16, Term>) -> Replica {
        for (shard, term) in terms.iter_mut() {
            term.warm = term.warm || term.started.elapsed() >= WARM_AFTER || self.is_probed(*shard);
            term.acquired = term.acquired.or_else(|| term.holds_lease().then(Instant::now));
            let leads = term.shared.leads() && !term.task.is_finished();
            if std::mem::replace(&mut term.leads, leads) != leads {
                self.report(*shard, leads);
            }
        }
        terms.retain(|_, term| !term.task.is_finished());
        self.shared.metrics.shards(self.shards.count(), terms.values().filter(|term| term.leads).count());
        let with = |is: fn(&Term) -> bool| terms.iter().filter(|(_, term)| is(term)).map(|(shard, _)| *shard).collect();
        Replica { address: self.sharding.address, warm: with(|term| term.warm), led: with(Term::holds_lease) }
    }

    fn report(&self, shard: u16, leads: bool) {
        if leads {
            tracing::info!(shard, "this operator replica is now the leader of the shard");
        } else {
            tracing::info!(shard, "this operator replica is no longer the leader of the shard");
        }
        // Alerts expect `baton_leader` on exactly one replica.
        if shard == 0 {
            self.shared.metrics.leading(leads);
        }
    }

    /// Checks whether every server of the shard has been probed.
    fn is_probed(&self, shard: u16) -> bool {
        let (registry, known) = (&self.shared.registry, self.controllers.known.borrow());
        known.keys().filter(|key| self.shards.of(key) == shard).all(|key| match registry.view(key) {
            Some(view) => view.servers.iter().all(|server| server.state != Reachability::Unknown),
            None => registry.refused(key).is_some(),
        })
    }

    fn publish_peers(&self, replicas: &BTreeMap<String, Replica>) {
        let me = self.settings.pod_name.as_str();
        self.shards.set_peers((0..self.shards.count()).map(|shard| (shard, peers(replicas, me, shard))).collect());
    }

    /// Starts and ends terms as the assignment requires.
    fn follow(&self, replicas: &BTreeMap<String, Replica>, list: &ReplicaList, terms: &mut BTreeMap<u16, Term>) {
        let me = self.settings.pod_name.as_str();
        let warm: Replicas = replicas.iter().map(|(name, replica)| (name.clone(), replica.warm.clone())).collect();
        let recovering: BTreeSet<_> = self.shared.registry.recovering().iter().map(|key| self.shards.of(key)).collect();
        for (shard, assignment) in shards::assign(self.shards.count(), &warm) {
            let duty = match terms.get(&shard) {
                Some(term) if term.holds_lease() => Duty::Leader {
                    recovering: recovering.contains(&shard),
                    successor_alive: term.acquired.is_some_and(|at| list.renewed_after(assignment.leader, at)),
                },
                Some(_) => Duty::Standby,
                None => Duty::None,
            };
            match (terms.get(&shard), assignment.keeps(shard, me, duty, &warm)) {
                (None, true) => drop(terms.insert(shard, self.start(shard, assignment.leader == me))),
                (Some(term), false) => term.end.cancel(),
                _ => {}
            }
        }
    }

    fn start(&self, shard: u16, preferred: bool) -> Term {
        let (name, timing) = (&self.settings.lease_name, self.settings.timing);
        let lease = lease::Settings {
            namespace: self.settings.lease_namespace.clone(),
            name: format!("{name}-shard-{shard}-of-{}", self.shards.count()),
            // Each term has a new holder identity, because its election must not inherit the Lease of an earlier term.
            identity: lease::identity(&self.settings.pod_name),
            timing,
        };
        let (elector, leader) = Elector::new(self.elections.client.clone(), lease, Arc::new(self.shared.clock.clone()));
        let leader = leader.with_client(&self.shared.client, &self.settings.lease_namespace);
        let (shared, end) = (self.shared.in_shard(shard, leader.within(&self.shared.leader)), CancellationToken::new());
        // A standby joins the election late, so that the assigned leader gets a Lease that is free.
        let delay = Duration::from_millis(if preferred { 0 } else { timing.lease_ms() });
        let elections = self.elections.clone();
        let election = move |release: CancellationToken| async move {
            if timeout(delay, release.cancelled()).await.is_err()
                && let Err(lost) = Box::pin(elections.run(elector, release)).await
            {
                tracing::warn!(shard, reason = %lost, "lost the Lease of the shard");
            }
        };
        self.shards.set_term(shard, Some(shared.leader.clone()));
        let task =
            spawn(run_term(shared.clone(), self.controllers.clone(), election, end.clone(), self.release.clone()));
        Term { shared, started: Instant::now(), warm: false, leads: false, acquired: None, end, task }
    }
}

/// Runs the election and the controllers of one term. When `end` is cancelled, the term stops renewing its Lease and
/// lets it expire, so that none of its actions can overlap with the next leader's.
async fn run_term<F: Future<Output = ()>>(
    shared: Shared,
    controllers: Controllers,
    election: impl FnOnce(CancellationToken) -> F,
    end: CancellationToken,
    release: CancellationToken,
) {
    let stopped = CancellationToken::new();
    let election = election(stopped.clone());
    let controllers = async {
        let running = controllers.start(&shared);
        release.cancelled().await;
        drop(running);
        // The election releases the Lease only now that the controllers have stopped.
        stopped.cancel();
        pending::<()>().await;
    };
    let leading = async {
        if end.run_until_cancelled(election).await.is_none() {
            sleep(shared.leadership_left()).await;
        }
    };
    tokio::select! {
        biased;
        () = controllers => {}
        () = leading => {}
    }
    if let Some((shards, shard)) = shared.shards.as_ref().zip(shared.shard) {
        shards.set_term(shard, None);
    }
}

/// Returns the addresses of the other operator replicas that can report on a shard, with the shard's leader first.
fn peers(replicas: &BTreeMap<String, Replica>, me: &str, shard: u16) -> Vec<SocketAddr> {
    let others = replicas.iter().filter(|(name, _)| *name != me).map(|(_, replica)| replica);
    let mut monitoring: Vec<_> = others.filter(|it| it.led.contains(&shard) || it.warm.contains(&shard)).collect();
    monitoring.sort_by_key(|replica| !replica.led.contains(&shard));
    monitoring.into_iter().map(|replica| replica.address).collect()
}
