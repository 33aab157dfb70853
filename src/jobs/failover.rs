//! Implements `baton job failover`. The Job acquires the executor lease on a MysqlFailover record that the operator
//! delegated to it, executes or completes that failover, and exits. Its log lists each step of the failover.

pub(super) mod handoff;

use std::{sync::Arc, time::Duration};

use backon::{ConstantBuilder, Retryable};
use kube::Client;
use tokio::{
    sync::{Notify, mpsc, watch},
    time::{sleep, timeout},
};

use self::handoff::Handoff;
use tracing::Instrument;

use crate::{
    controllers::{
        cluster::{
            failpoint::passing,
            once::{ReadError, of_record},
            ports::ClusterPorts,
            supervisor::{PROBE_QUEUE, routing, run_probes},
            validation::Desired,
        },
        failover::{
            records::{Records, executor::DelegationState, pods::KnownPods},
            reporter::RecoveryReporter,
            switchovers::Switchovers,
        },
        model::connect::session_options,
        routing::services::Front,
        shared::shutdown::Shutdown,
        tasks::spawn,
    },
    core::{
        election::Timing,
        failover::{executor_lease::ExecutorLease, recovery::Recovery},
        model::{
            id::{ClusterKey, Epoch},
            time::Mono,
        },
    },
    engine::{
        clock::SystemClock,
        job_executor::JobExecutor,
        ports::{Clock, JournalError, Leadership},
        probe_schedule::ClusterProbeSchedule,
        recovery_limiter::{HOLD_MAX, RecoveryLimiter},
        runner::NotLeading,
    },
    k8s::{client::load, deadline, events::Events, lease},
    mysql::execute::MysqlServers,
    telemetry::metrics::{Metrics, MetricsError},
};

/// Polling interval for a MysqlFailover that the operator has not delegated to this Job yet.
const FAST_POLL: Duration = Duration::from_millis(100);
/// Slower polling interval for a MysqlFailover that is still not delegated after `FAST_POLL_MS`, for example because
/// the failover is waiting for servers.
const SLOW_POLL: Duration = Duration::from_secs(1);
/// Duration of the fast polling, in milliseconds.
const FAST_POLL_MS: u64 = 10_000;
/// Maximum number of failed attempts to read the Job's resources, and again to acquire the executor lease.
const ATTEMPTS: usize = 50;
/// Timeout for flushing the remaining Events on exit.
const EVENT_FLUSH_TIMEOUT: Duration = Duration::from_secs(2);

/// Configuration of one failover Job.
#[derive(Debug, Clone)]
pub(crate) struct Settings {
    /// Namespace of the MysqlCluster and the MysqlFailover.
    pub(crate) namespace: String,
    /// Name of the MysqlFailover record.
    pub(crate) record: String,
    /// Duration, renewal deadline and retry period of the executor lease.
    pub(crate) timing: Timing,
    /// Name of the Job's own pod.
    pub(crate) pod_name: String,
}

/// Result of a Job that exited normally.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum JobOutcome {
    /// The Job executed the recovery to its end. Holds the recovery's final state.
    Executed(Box<Recovery>),
    /// The Job had nothing to do, for the given reason.
    Idle(String),
}

/// Error that stops a failover Job.
#[derive(Debug, thiserror::Error)]
pub(crate) enum JobError {
    /// The Kubernetes client configuration is missing or invalid.
    #[error("failed to configure the Kubernetes client: {0}")]
    Kubernetes(String),
    /// The MysqlCluster, the MysqlFailover or a Secret cannot be read.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// The MysqlFailover cannot be read, or its executor lease cannot be acquired.
    #[error(transparent)]
    Journal(#[from] JournalError),
    /// The executor lease expired or was lost, so another executor continues the recovery.
    #[error("this Job's executor lease on the MysqlFailover expired or was lost; the operator resumes the failover")]
    Lost(#[from] NotLeading),
    /// The metrics registry cannot be created.
    #[error(transparent)]
    Metrics(#[from] MetricsError),
}

/// Expiry time of the executor lease, as published by the renewal task. The Job may act until then.
#[derive(Debug)]
struct LeaseExpiry(watch::Receiver<Option<Mono>>);

impl Leadership for LeaseExpiry {
    fn leader_until(&self) -> Option<Mono> {
        *self.0.borrow()
    }
}

/// Runs the failover Job.
pub(crate) async fn run(settings: Settings) -> Result<JobOutcome, JobError> {
    let client = client().await?;
    let desired = read(|| Box::pin(of_record(&client, &settings.namespace, &settings.record))).await?;
    execute(&client, settings, &desired, &Handoff::default(), &RecoveryLimiter::default()).await
}

pub(super) async fn client() -> Result<Client, JobError> {
    let mut config = load::infer().await.map_err(|error| JobError::Kubernetes(error.to_string()))?;
    deadline::configure(&mut config);
    deadline::follow_latency();
    Client::try_from(config).map_err(|error| JobError::Kubernetes(error.to_string()))
}

/// Runs one failover. `limiter` holds back its Events while this process executes many others.
pub(super) async fn execute(
    client: &Client,
    settings: Settings,
    desired: &Desired,
    handoff: &Handoff,
    limiter: &RecoveryLimiter,
) -> Result<JobOutcome, JobError> {
    let identity = lease::identity(&settings.pod_name);
    let (events, publishing) = Events::new(client, &identity, limiter.clone());
    let publishing = tokio::spawn(publishing);
    let span = tracing::error_span!("failover", cluster = %desired.key);
    let permit = limiter.join();
    let result = Box::pin(work(client, settings, identity, desired, events, handoff).instrument(span)).await;
    drop(permit);
    // All Event senders have been dropped, so the publisher exits once its queue is empty.
    drop(timeout(HOLD_MAX + EVENT_FLUSH_TIMEOUT, publishing).await);
    result
}

/// Reads the MysqlCluster of this Job's failover, and its Secrets. Retries while the API server is unavailable.
async fn read<F: Future<Output = Result<Desired, ReadError>>>(attempt: impl FnMut() -> F) -> Result<Desired, JobError> {
    let backoff = ConstantBuilder::new().with_delay(FAST_POLL).with_max_times(ATTEMPTS - 1);
    let transient = |error: &ReadError| matches!(error, ReadError::Call(error) if !error.is_refusal());
    Ok(attempt
        .retry(backoff)
        .when(transient)
        .notify(|error, _| tracing::warn!(%error, "failed to read the resources of the failover; retrying"))
        .await?)
}

async fn work(
    client: &Client,
    settings: Settings,
    identity: String,
    desired: &Desired,
    events: Events,
    handoff: &Handoff,
) -> Result<JobOutcome, JobError> {
    let Settings { record, timing, .. } = settings;
    let (key, clock) = (desired.key.clone(), SystemClock::start());
    let (until_sender, until) = watch::channel(None);
    let executor_lease = LeaseClient {
        client: client.clone(),
        records: Records::new(client, key.clone()),
        record,
        identity,
        timing,
        clock: clock.clone(),
    };
    let (_options, options) = watch::channel(Arc::new(session_options(&desired.connect)));
    let (_routing, routed) = watch::channel(routing(client, desired));
    let timer = clock.clone();
    let now: Arc<dyn Fn() -> Mono + Send + Sync> = Arc::new(move || timer.now());
    let servers = Arc::new(MysqlServers::new(options.clone(), Arc::clone(&now)).owned_by(&desired.uid));
    let pods = KnownPods::default();
    pods.update(&desired.policy.servers, |_| false);
    let ports = Arc::new(ClusterPorts {
        servers: Arc::clone(&servers),
        records: executor_lease.journal(timing).with_pods(pods),
        switchovers: Switchovers::new(client, &key.namespace),
        operations: None,
        routing: routed,
        proxies: None,
        // The operator, not this Job, runs the hooks, based on the progress in the MysqlFailover.
        hooks: None,
        leadership: Arc::new(LeaseExpiry(until)),
        jobs: None,
        view: watch::channel(None).1,
        clock,
        metrics: Arc::new(Metrics::new(env!("CARGO_PKG_VERSION"))?),
        reporter: RecoveryReporter::new(key.clone(), &desired.uid, events),
        shutdown: Shutdown::default(),
        limiter: RecoveryLimiter::default(),
    });
    let (watching_sender, watching) = watch::channel(ClusterProbeSchedule::default());
    let ((results, received), (relayed, probes)) = (mpsc::channel(PROBE_QUEUE), mpsc::channel(PROBE_QUEUE));
    let _relay = spawn(handoff.relay(received, relayed));
    let newest = watch::Sender::new(Epoch(0));
    let _probing = spawn(run_probes(watching, options, results, now, servers, newest));
    let policy = desired.policy.clone();
    let mut executor = JobExecutor::new(Arc::clone(&ports), policy, &executor_lease.identity, probes, watching_sender);
    executor.restore_workload(desired.workload.as_ref());
    executor.remember(&desired.known);
    executor.include(&handoff.servers());
    let found = executor.observe(Box::pin(executor_lease.acquire(&until_sender, handoff))).await?;
    let (recovery, right) = match found {
        Ok(claimed) => claimed,
        Err(reason) => return Ok(JobOutcome::Idle(reason)),
    };
    // Only the operator informs the proxies. If it may never see this promotion, new clients must bypass them.
    if let Some(routing) = ports.routing.borrow().as_ref().filter(|_| !recovery.phase.promoted()) {
        routing.set_front(Front::Primary);
    }
    executor_lease.log_acquired(&key, &recovery);
    let _renewal = spawn(executor_lease.keep_renewing(right, until_sender));
    Ok(JobOutcome::Executed(Box::new(executor.execute(recovery).await?)))
}

/// Returns the pause before the next read of the MysqlFailover, given the time waited so far in milliseconds.
fn pause(waited_ms: u64) -> Duration {
    if waited_ms < FAST_POLL_MS { FAST_POLL } else { SLOW_POLL }
}

/// Acquires and renews the executor lease on the MysqlFailover.
struct LeaseClient {
    client: Client,
    /// Holds the last known version of the record.
    records: Records,
    record: String,
    identity: String,
    timing: Timing,
    clock: SystemClock,
}

impl LeaseClient {
    /// Returns the timing for the next write. Like the leader's Lease, it grows while the API server is slow.
    fn timing(&self) -> Timing {
        self.timing.extended(deadline::allowance_ms())
    }

    fn journal(&self, timing: Timing) -> Records {
        Records::new(&self.client, self.records.key().clone()).beside(&self.records).of_job(timing.lease_s())
    }

    /// Returns the state of the record. A waiting Job reads it only if the leader's announcement does not come.
    async fn state(&self, delegated: Option<&Notify>) -> Result<DelegationState, JournalError> {
        if let Some(delegated) = delegated
            && timeout(deadline::extended(SLOW_POLL), delegated.notified()).await.is_ok()
        {
            return Ok(DelegationState::Left);
        }
        self.journal(self.timing).read_delegation_state(&self.record, &self.identity).await
    }

    /// Waits until the operator delegates the failover to this Job, and acquires the executor lease. The inner `Err` is
    /// the reason why the Job has nothing to do.
    async fn acquire(
        &self,
        until: &watch::Sender<Option<Mono>>,
        handoff: &Handoff,
    ) -> Result<Result<(Recovery, ExecutorLease), String>, JobError> {
        let (mut failures, began, mut delegated) = (0, self.clock.now(), handoff.delegated.as_ref());
        loop {
            let failed = match self.state(delegated).await {
                Ok(DelegationState::Over(reason)) => return Ok(Err(reason)),
                Ok(DelegationState::Waiting) => None,
                // With the executor lease, this Job would only keep the leader from acting.
                Ok(DelegationState::Left) if !handoff.reaches_a_server(SLOW_POLL).await => {
                    tracing::warn!(
                        recovery = self.record,
                        "not taking the failover yet: no server accepts this Job's connections"
                    );
                    None
                }
                Ok(DelegationState::Left) => {
                    delegated = None;
                    let (started, timing) = (self.clock.now(), self.timing());
                    match passing("TakeOver", Box::pin(self.claim(timing, handoff))).await {
                        Ok(recovery) if recovery.phase.finished() => {
                            return Ok(Err("the failover has already finished".to_owned()));
                        }
                        Ok(recovery) => {
                            let lease = ExecutorLease::claimed(timing, started, self.clock.now());
                            if lease.until().is_some() {
                                until.send_replace(lease.until());
                                return Ok(Ok((recovery, lease)));
                            }
                            // Nothing has been done under this lease, so it can be acquired again, with more time.
                            Some(JournalError::Unavailable("the response came after the lease had ended".to_owned()))
                        }
                        Err(error) => Some(error),
                    }
                }
                Err(error) => Some(error),
            };
            if let Some(error) = failed {
                failures += 1;
                tracing::warn!(recovery = self.record, %error, "failed to acquire the executor lease on the MysqlFailover");
                if failures >= ATTEMPTS {
                    return Err(error.into());
                }
            }
            if delegated.is_none() {
                sleep(pause(self.clock.now().since_ms(began))).await;
            }
        }
    }

    /// Makes one attempt to acquire the executor lease.
    async fn claim(&self, timing: Timing, handoff: &Handoff) -> Result<Recovery, JournalError> {
        let journal = self.journal(timing);
        let result = match handoff.take_offer() {
            Some(record) => journal.accept(record, &self.identity).await,
            None => journal.claim(&self.record, &self.identity, None).await,
        };
        handoff.acquired.send_replace(Some(result.is_ok()));
        result
    }

    fn log_acquired(&self, cluster: &ClusterKey, recovery: &Recovery) {
        let Recovery { record, phase, epoch, old_primary, .. } = recovery;
        let identity = &self.identity;
        tracing::info!(%cluster, epoch = epoch.0, recovery = record, identity, server = %old_primary, ?phase, "acquired the executor lease; continuing the failover");
    }

    /// Renews the executor lease until it expires or is lost.
    async fn keep_renewing(self, mut lease: ExecutorLease, until: watch::Sender<Option<Mono>>) {
        let pause = Duration::from_millis(self.timing.retry_ms());
        let mut waited = Duration::ZERO;
        loop {
            sleep(pause.saturating_sub(std::mem::take(&mut waited))).await;
            let mut saved_at = timeout(pause, self.records.saved_at()).await.ok();
            let (started, timing) = (self.clock.now(), self.timing());
            // Any change of the record makes the leader wait again. A save stores only the usual duration.
            let age_ms = saved_at.as_mut().and_then(|at| at.take()).map(|at| at.elapsed_ms() + 1);
            if let Some(age_ms) = age_ms.filter(|age_ms| timing == self.timing && *age_ms < 2 * timing.retry_ms()) {
                lease.renewed(timing, Mono(started.0.saturating_sub(age_ms)), self.clock.now());
                waited = Duration::from_millis(age_ms);
            } else if lease.pass(started) {
                match self.journal(timing).renew(&self.record, &self.identity).await {
                    Ok(()) => lease.renewed(timing, started, self.clock.now()),
                    Err(JournalError::Lost(reason)) => {
                        tracing::warn!(recovery = self.record, reason, "lost the executor lease on the MysqlFailover");
                        lease.lost();
                    }
                    Err(error) => {
                        tracing::warn!(recovery = self.record, %error, "failed to renew the executor lease on the MysqlFailover")
                    }
                }
            }
            until.send_replace(lease.until());
            if lease.until().is_none() {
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
        assert_eq!([0, 9_999, 10_000, 3_600_000].map(pause), [FAST_POLL, FAST_POLL, SLOW_POLL, SLOW_POLL]);
    }
}
