//! Implements `baton job failover`. The Job acquires the executor lease on a record that the operator delegated to it,
//! executes or completes that failover, and exits. Its log lists each step of the failover.

use std::{sync::Arc, time::Duration};

use backon::{ConstantBuilder, Retryable};
use kube::Client;
use tokio::{
    sync::{mpsc, watch},
    time::{sleep, timeout},
};

use super::{
    cluster::{LOOKS, routing, watches},
    feed,
    tasks::spawn,
    tell::Teller,
    world::{ClusterWorld, Ending},
};
use crate::{
    core::{
        claim::Right,
        election::Timing,
        id::{ClusterKey, Epoch},
        recovery::Recovery,
        time::Mono,
    },
    engine::{
        carry::Carrier,
        clock::SystemClock,
        ports::{Clock, Journal, JournalError, Leadership},
        recover::NotLeading,
        turns::Turns,
        watching::Watching,
    },
    k8s::{
        client::load,
        controller::{
            once::{ReadError, of_record},
            validate::Desired,
        },
        deadline,
        events::Events,
        lease,
        records::{Records, executor::Found},
        switchovers::Switchovers,
    },
    mysql::execute::MysqlServers,
    telemetry::metrics::{Metrics, MetricsError},
};

/// Polling interval for a record that the operator has not delegated yet.
const ASK: Duration = Duration::from_millis(100);
/// Slower polling interval for a record that is still not delegated after `SOON_MS`, for example because the failover
/// is waiting for servers.
const ASK_SELDOM: Duration = Duration::from_secs(1);
/// Duration of the fast polling, in milliseconds.
const SOON_MS: u64 = 10_000;
/// Maximum number of failed attempts to read the Job's resources, and again to acquire the executor lease.
const TRIES: usize = 50;
/// Timeout for flushing the remaining Events on exit.
const EVENTS: Duration = Duration::from_secs(2);

/// Configuration of one failover Job.
#[derive(Debug, Clone)]
pub struct Settings {
    /// Namespace of the MysqlCluster and the record.
    pub namespace: String,
    /// Name of the MysqlFailover record.
    pub record: String,
    /// Duration, renewal deadline and retry period of the executor lease.
    pub timing: Timing,
    /// Name of the Job's own pod.
    pub pod_name: String,
}

/// Result of a Job that exited normally.
#[derive(Debug, Clone, PartialEq)]
pub enum Ended {
    /// The Job executed the recovery to its end. Holds the final state of the record.
    Carried(Box<Recovery>),
    /// The Job had nothing to do, for the given reason.
    Idle(String),
}

/// Error that stops a failover Job.
#[derive(Debug, thiserror::Error)]
pub enum JobError {
    /// The Kubernetes client configuration is missing or invalid.
    #[error("cannot reach Kubernetes: {0}")]
    Kubernetes(String),
    /// The MysqlCluster, the record or a Secret cannot be read.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// The record cannot be read, or its executor lease cannot be acquired.
    #[error(transparent)]
    Journal(#[from] JournalError),
    /// The executor lease expired or was lost, so another executor continues the recovery.
    #[error("the claim has ended: another executor goes on")]
    Lost(#[from] NotLeading),
    /// The metrics registry cannot be created.
    #[error(transparent)]
    Metrics(#[from] MetricsError),
}

/// Expiry time of the executor lease, as published by the renewal task. The Job may act until then.
#[derive(Debug)]
struct Claimed(watch::Receiver<Option<Mono>>);

impl Leadership for Claimed {
    fn leader_until(&self) -> Option<Mono> {
        *self.0.borrow()
    }
}

/// Runs the failover Job.
///
/// # Errors
/// [`JobError`].
pub async fn run(settings: Settings) -> Result<Ended, JobError> {
    let mut config = load::infer().await.map_err(|error| JobError::Kubernetes(error.to_string()))?;
    deadline::configure(&mut config);
    let client = Client::try_from(config).map_err(|error| JobError::Kubernetes(error.to_string()))?;
    let desired = read(&client, &settings).await?;
    let identity = lease::identity(&settings.pod_name);
    let (events, publishing) = Events::new(&client, &identity);
    let publishing = tokio::spawn(publishing);
    let result = Box::pin(work(&client, settings, identity, desired, events)).await;
    // All Event senders have been dropped, so the publisher exits once its queue is empty.
    drop(timeout(EVENTS, publishing).await);
    result
}

/// Reads the record's cluster and its Secrets. Retries while the API server is unavailable.
async fn read(client: &Client, settings: &Settings) -> Result<Desired, JobError> {
    let backoff = ConstantBuilder::new().with_delay(ASK).with_max_times(TRIES - 1);
    let attempt = || Box::pin(of_record(client, &settings.namespace, &settings.record));
    let transient = |error: &ReadError| matches!(error, ReadError::Call(error) if !error.is_refusal());
    Ok(attempt.retry(backoff).when(transient).notify(|error, _| tracing::warn!("{error}")).await?)
}

async fn work(
    client: &Client,
    settings: Settings,
    identity: String,
    desired: Desired,
    events: Events,
) -> Result<Ended, JobError> {
    let Settings { record, timing, .. } = settings;
    let (key, clock) = (desired.key.clone(), SystemClock::start());
    let (until_sender, until) = watch::channel(None);
    let journal = || Records::new(client, key.clone()).of_job(timing.lease_s());
    let claim = Claim { journal: journal(), record, identity, timing, clock: clock.clone() };
    let (_options, options) = watch::channel(Arc::new(feed::options(&desired.connect)));
    let (_routing, routed) = watch::channel(routing(client, &desired));
    let timer = clock.clone();
    let now: Arc<dyn Fn() -> Mono + Send + Sync> = Arc::new(move || timer.now());
    let servers = Arc::new(MysqlServers::new(options.clone(), Arc::clone(&now)).owned_by(&desired.uid));
    let world = Arc::new(ClusterWorld {
        servers: Arc::clone(&servers),
        records: journal(),
        switchovers: Switchovers::new(client, &key.namespace),
        operations: None,
        routing: routed,
        // The operator runs the hooks, based on the progress in the record.
        hooks: None,
        right: Arc::new(Claimed(until)),
        jobs: None,
        clock,
        metrics: Arc::new(Metrics::new(env!("CARGO_PKG_VERSION"))?),
        teller: Teller::new(key.clone(), &desired.uid, events),
        ending: Ending::default(),
        turns: Turns::default(),
    });
    let (watching_sender, watching) = watch::channel(Watching::default());
    let (seen, looks) = mpsc::channel(LOOKS);
    let newest = watch::Sender::new(Epoch(0));
    let _watches = spawn(watches(watching, options, seen, now, servers, newest));
    let policy = desired.policy.clone();
    let mut carrier = Carrier::new(Arc::clone(&world), policy, &claim.identity, looks, watching_sender);
    carrier.restore_workload(desired.workload.as_ref());
    let found = carrier.observe(Box::pin(claim.take(&world, &until_sender))).await?;
    let (recovery, right) = match found {
        Ok(claimed) => claimed,
        Err(reason) => return Ok(Ended::Idle(reason)),
    };
    claim.told(&key, &recovery);
    let _keeping = spawn(claim.keep(right, until_sender));
    Ok(Ended::Carried(Box::new(carrier.carry(recovery).await?)))
}

/// Returns the pause before the next read of the record, given the time waited so far in milliseconds.
fn pause(waited_ms: u64) -> Duration {
    if waited_ms < SOON_MS { ASK } else { ASK_SELDOM }
}

/// Acquires and renews the executor lease on the record.
struct Claim {
    journal: Records,
    record: String,
    identity: String,
    timing: Timing,
    clock: SystemClock,
}

impl Claim {
    /// Waits until the operator delegates the record to this Job, and acquires the executor lease. The inner `Err` is
    /// the reason why the Job has nothing to do.
    async fn take(
        &self,
        world: &ClusterWorld,
        until: &watch::Sender<Option<Mono>>,
    ) -> Result<Result<(Recovery, Right), String>, JobError> {
        let (mut failures, began) = (0, self.clock.now());
        loop {
            let failed = match self.journal.look(&self.record, &self.identity).await {
                Ok(Found::Over(reason)) => return Ok(Err(reason)),
                Ok(Found::Waiting) => None,
                Ok(Found::Left) => {
                    let started = self.clock.now();
                    match world.claim(&self.record, &self.identity, None).await {
                        Ok(recovery) if recovery.phase.finished() => return Ok(Err("it has ended".to_owned())),
                        Ok(recovery) => {
                            let right = Right::claimed(self.timing, started, self.clock.now());
                            until.send_replace(right.until());
                            return Ok(Ok((recovery, right)));
                        }
                        Err(error) => Some(error),
                    }
                }
                Err(error) => Some(error),
            };
            if let Some(error) = failed {
                failures += 1;
                tracing::warn!(recovery = self.record, "{error}");
                if failures >= TRIES {
                    return Err(error.into());
                }
            }
            sleep(pause(self.clock.now().since_ms(began))).await;
        }
    }

    fn told(&self, cluster: &ClusterKey, recovery: &Recovery) {
        let Recovery { record, phase, epoch, old_primary, .. } = recovery;
        let identity = &self.identity;
        tracing::info!(%cluster, epoch = epoch.0, recovery = record, "{cluster}: {identity} goes on with the failover of {old_primary} from {phase:?}");
    }

    /// Renews the executor lease until it expires or is lost.
    async fn keep(self, mut right: Right, until: watch::Sender<Option<Mono>>) {
        let pause = Duration::from_millis(self.timing.retry_ms());
        loop {
            sleep(pause).await;
            let started = self.clock.now();
            if right.pass(started) {
                match self.journal.renew(&self.record, &self.identity).await {
                    Ok(()) => right.renewed(started, self.clock.now()),
                    Err(JournalError::Lost(reason)) => {
                        tracing::warn!(recovery = self.record, "the claim is lost: {reason}");
                        right.lost();
                    }
                    Err(error) => tracing::warn!(recovery = self.record, "the claim is not renewed: {error}"),
                }
            }
            until.send_replace(right.until());
            if right.until().is_none() {
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn polling_slows_down_for_a_record_that_is_not_delegated() {
        assert_eq!([0, 9_999, 10_000, 3_600_000].map(pause), [ASK, ASK, ASK_SELDOM, ASK_SELDOM]);
    }
}
