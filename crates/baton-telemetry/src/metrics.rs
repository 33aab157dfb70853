//! Prometheus metrics of the operator: one registry, with one method for each measurement.
//!
//! Names start with `baton_` and end with their base unit. Label values are bounded: they are names of clusters
//! and instances or constants from the code, and never addresses, messages or text from a server. The series of a
//! cluster are removed when the cluster is deleted ([`Metrics::forget`]).
//!
//! Counters and histograms start at zero. Prometheus sees no increase in a series that first appears with the value 1.

mod backups;
mod health;
mod instances;
mod leadership;
mod per_cluster;
pub mod proxies;
mod recoveries;
mod standby;

use backups::BackupMetrics;
use baton_core::{
    failover::recovery::Phase,
    model::{
        id::{ClusterKey, Epoch},
        observation::FailureKind,
    },
};
use instances::InstanceMetrics;
use leadership::LeadershipMetrics;
use per_cluster::PerCluster;
use prometheus::{
    HistogramOpts, HistogramVec, IntCounter, IntCounterVec, IntGauge, IntGaugeVec, Opts, Registry, TextEncoder,
    core::Collector, proto::Metric,
};
use recoveries::RecoveryMetrics;
use standby::StandbyMetrics;

pub use baton_client::records::translate::phase_name;

/// Error from registering or encoding metrics.
#[derive(Debug, thiserror::Error)]
pub enum MetricsError {
    /// A metric name or label is invalid or already registered. This is a bug in Baton.
    #[error("failed to collect metrics")]
    Collect(#[from] prometheus::Error),
}

/// Histogram buckets for probes in seconds, from a loopback round trip to the longest probe timeout.
const PROBE_BUCKETS_S: [f64; 12] = [0.0005, 0.001, 0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.2, 0.5, 1.0, 2.0];
/// Histogram buckets for API server requests, in seconds.
const REQUEST_BUCKETS_S: [f64; 10] = [0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.2, 0.5, 1.0, 5.0];

/// The kinds of probe failure.
const FAILURE_KINDS: [FailureKind; 8] = {
    use FailureKind::{Address, Credentials, NotMysql, Refused, Saturated, Silent, Statement, Tls};
    [Refused, Silent, Credentials, Saturated, Tls, NotMysql, Address, Statement]
};

/// The resources whose writes are counted separately, each with its kind.
pub const WRITTEN_KINDS: [(&str, &str); 6] = [
    ("mysqlclusters", "MysqlCluster"),
    ("mysqlfailovers", "MysqlFailover"),
    ("services", "Service"),
    ("endpointslices", "EndpointSlice"),
    ("events", "Event"),
    ("jobs", "Job"),
];
/// The kind under which all other writes are counted.
pub const OTHER_KIND: &str = "Other";

/// Path of the cgroup v2 file with the container's memory limit.
const MEMORY_LIMIT: &str = "/sys/fs/cgroup/memory.max";

/// Outcome of a finished recovery.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RecoveryOutcome {
    /// The recovery completed, and the cluster is writable.
    Succeeded,
    /// The recovery was aborted.
    Failed,
    /// The recovery was not started. Its MysqlFailover record gives the reason.
    Refused,
}

impl RecoveryOutcome {
    /// Returns the outcome for a terminal phase, and `None` for any other phase.
    pub fn of(phase: Phase) -> Option<Self> {
        match phase {
            Phase::Succeeded => Some(Self::Succeeded),
            Phase::Failed => Some(Self::Failed),
            Phase::Refused => Some(Self::Refused),
            _ => None,
        }
    }

    const ALL: [Self; 3] = [Self::Succeeded, Self::Failed, Self::Refused];

    fn label(self) -> &'static str {
        match self {
            Self::Succeeded => "succeeded",
            Self::Failed => "failed",
            Self::Refused => "refused",
        }
    }
}

/// Outcome of a write to the API server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WriteOutcome {
    /// The write was applied.
    Applied,
    /// The write was rejected with 409 Conflict, because the object had changed or already exists.
    Conflict,
    /// The write was rejected permanently, for example as forbidden or invalid.
    Refused,
    /// The write timed out or failed with an error that may be temporary.
    Failed,
}

impl WriteOutcome {
    const ALL: [Self; 4] = [Self::Applied, Self::Conflict, Self::Refused, Self::Failed];

    /// Returns the value for metric labels and log fields.
    pub fn label(self) -> &'static str {
        match self {
            Self::Applied => "applied",
            Self::Conflict => "conflict",
            Self::Refused => "refused",
            Self::Failed => "failed",
        }
    }
}

/// All metrics of the operator. Shared by reference, and safe to use from any thread.
#[derive(Debug)]
pub struct Metrics {
    registry: Registry,
    probe_duration: PerCluster<HistogramVec>,
    probe_failures: PerCluster<IntCounterVec>,
    analyses: PerCluster<IntGaugeVec>,
    conditions: PerCluster<IntGaugeVec>,
    servers: PerCluster<IntGaugeVec>,
    epoch: PerCluster<IntGaugeVec>,
    replica_lag: PerCluster<IntGaugeVec>,
    expected_failover: PerCluster<IntGaugeVec>,
    recoveries: PerCluster<IntCounterVec>,
    hooks: PerCluster<IntCounterVec>,
    routes: PerCluster<IntCounterVec>,
    durations: RecoveryMetrics,
    leadership: LeadershipMetrics,
    renderers: health::Renderers,
    api_write: HistogramVec,
    traces_lost: IntCounter,
    pub(crate) instances: InstanceMetrics,
    pub(crate) backups: BackupMetrics,
    pub(crate) standby: StandbyMetrics,
    /// Metrics of Baton's proxies.
    pub proxies: proxies::ProxyMetrics,
}

/// Registers the gauges whose values never change.
fn register_constants(registry: &Registry, version: &str) -> Result<(), prometheus::Error> {
    gauge(registry, "baton_build_info", "Always 1; the version is a label.", &["version"])?
        .with_label_values(&[version])
        .set(1);
    let limit = IntGauge::new("baton_memory_limit_bytes", "Memory that this process may use; 0: no limit.")?;
    registered(registry, limit)?.set(memory_limit());
    Ok(())
}

impl Metrics {
    /// Creates the registry with all of Baton's metrics and the standard process metrics.
    ///
    /// # Errors
    /// [`MetricsError`], which indicates a bug in Baton.
    pub fn new(version: &str) -> Result<Self, MetricsError> {
        let registry = Registry::new();
        #[cfg(target_os = "linux")]
        registry.register(Box::new(prometheus::process_collector::ProcessCollector::for_self()))?;
        let add = &registry;
        let metrics = Self {
            probe_duration: per_cluster_histogram(add)?,
            probe_failures: counter(add, "baton_probe_failures_total", "Failed probes.", &["cluster", "kind"])?.into(),
            analyses: gauge(add, "baton_analysis", "Servers with this analysis.", &["cluster", "code"])?.into(),
            conditions: gauge(
                add,
                "baton_cluster_condition",
                "Condition: 1 true, 0 false, -1 unknown.",
                &["cluster", "type"],
            )?
            .into(),
            servers: gauge(add, "baton_cluster_servers", "Servers of the cluster.", &["cluster"])?.into(),
            epoch: gauge(add, "baton_cluster_epoch", "Current epoch of the cluster.", &["cluster"])?.into(),
            replica_lag: gauge(
                add,
                "baton_cluster_replica_lag_seconds",
                "Lag of the replica that is furthest behind.",
                &["cluster"],
            )?
            .into(),
            expected_failover: gauge(
                add,
                "baton_cluster_expected_failover_seconds",
                "Expected time from the start of a failover to a writable server.",
                &["cluster"],
            )?
            .into(),
            recoveries: counter(add, "baton_recoveries_total", "Finished recoveries.", &["cluster", "outcome"])?.into(),
            routes: counter(
                add,
                "baton_routes_total",
                "Updates of DNS names, proxies and replica Services.",
                &["cluster", "outcome"],
            )?
            .into(),
            hooks: counter(add, "baton_hooks_total", "Finished hook runs.", &["cluster", "outcome"])?.into(),
            durations: RecoveryMetrics::new(add)?,
            leadership: LeadershipMetrics::new(add)?,
            renderers: health::Renderers::default(),
            api_write: api_write_histogram(add)?,
            traces_lost: registered(
                add,
                IntCounter::new("baton_traces_lost_total", "Recovery traces that were not exported.")?,
            )?,
            instances: InstanceMetrics::new(add)?,
            backups: BackupMetrics::new(add)?,
            standby: StandbyMetrics::new(add)?,
            proxies: proxies::ProxyMetrics::new(add)?,
            registry: registry.clone(),
        };
        register_constants(&registry, version)?;
        Ok(metrics)
    }

    /// Records the duration of a successful probe of a server in `cluster`.
    pub fn probed(&self, cluster: &ClusterKey, took_ms: u64) {
        self.probe_duration.with(cluster, &[]).observe(seconds(took_ms));
    }

    /// Counts a failed probe of a server in `cluster`.
    pub(crate) fn probe_failed(&self, cluster: &ClusterKey, kind: FailureKind) {
        self.probe_failures.with(cluster, &[kind.reason()]).inc();
    }

    /// Sets the analysis gauges of `cluster`. `codes` contains a code once for each affected server.
    pub fn analyses<'a>(&self, cluster: &ClusterKey, codes: impl IntoIterator<Item = &'a str>) {
        self.analyses.each(cluster, |gauge| gauge.set(0));
        for code in codes {
            self.analyses.with(cluster, &[code]).inc();
        }
    }

    /// Initializes the counters of `cluster` to zero.
    pub fn serving(&self, cluster: &ClusterKey) {
        self.probe_duration.with(cluster, &[]);
        for kind in FAILURE_KINDS {
            self.probe_failures.with(cluster, &[kind.reason()]);
        }
        for outcome in RecoveryOutcome::ALL {
            self.recoveries.with(cluster, &[outcome.label()]);
        }
        for succeeded in [true, false] {
            self.hooks.with(cluster, &[succeeded_label(succeeded)]);
            self.routes.with(cluster, &[succeeded_label(succeeded)]);
        }
    }

    /// Sets a condition gauge of `cluster`: 1 for true, 0 for false and -1 for unknown.
    pub fn condition(&self, cluster: &ClusterKey, kind: &'static str, value: Option<bool>) {
        self.conditions.with(cluster, &[kind]).set(value.map_or(-1, i64::from));
    }

    /// Sets the server count and the epoch of `cluster`.
    pub fn cluster(&self, cluster: &ClusterKey, servers: usize, epoch: Epoch) {
        self.servers.set(cluster, Some(servers));
        self.epoch.set(cluster, Some(epoch.0));
    }

    /// Sets the expected duration of a failover of `cluster`, in seconds. `None` removes the series.
    pub fn expected_failover(&self, cluster: &ClusterKey, seconds: Option<u64>) {
        self.expected_failover.set(cluster, seconds);
    }

    /// Sets the highest replica lag of `cluster`, in seconds. `None` means unknown and removes the series.
    pub fn replica_lag(&self, cluster: &ClusterKey, lag_s: Option<u64>) {
        self.replica_lag.set(cluster, lag_s);
    }

    /// Counts a finished recovery of `cluster`.
    pub fn recovered(&self, cluster: &ClusterKey, outcome: RecoveryOutcome) {
        self.recoveries.with(cluster, &[outcome.label()]).inc();
    }

    /// Counts a successful or failed update of the client routing of `cluster`, such as a DNS name or a proxy.
    pub fn route(&self, cluster: &ClusterKey, succeeded: bool) {
        self.routes.with(cluster, &[succeeded_label(succeeded)]).inc();
    }

    /// Counts a finished hook run of `cluster`.
    pub fn hook(&self, cluster: &ClusterKey, succeeded: bool) {
        self.hooks.with(cluster, &[succeeded_label(succeeded)]).inc();
    }

    /// Records the duration of an API server write for an object of `kind`.
    pub(crate) fn api_write(&self, kind: &'static str, outcome: WriteOutcome, took_ms: u64) {
        self.api_write.with_label_values(&[kind, outcome.label()]).observe(seconds(took_ms));
    }

    /// Counts a recovery trace that could not be delivered.
    pub(crate) fn trace_lost(&self) {
        self.traces_lost.inc();
    }

    /// Removes all series of `cluster`. Call it only after the cluster's tasks have stopped, because a later update
    /// would recreate a series.
    pub fn forget(&self, cluster: &ClusterKey) {
        self.probe_duration.forget(cluster);
        self.probe_failures.forget(cluster);
        self.analyses.forget(cluster);
        self.conditions.forget(cluster);
        self.servers.forget(cluster);
        self.epoch.forget(cluster);
        self.replica_lag.forget(cluster);
        self.expected_failover.forget(cluster);
        self.recoveries.forget(cluster);
        self.hooks.forget(cluster);
        self.routes.forget(cluster);
        self.leadership.clusters.forget(cluster);
        self.renderers.forget(cluster);
    }

    /// Encodes all metrics in the Prometheus text format.
    ///
    /// # Errors
    /// [`MetricsError`], which indicates a bug in Baton.
    pub fn text(&self) -> Result<String, MetricsError> {
        let mut families = self.registry.gather();
        families.iter_mut().flat_map(|family| family.mut_metric().iter_mut()).for_each(copy_cluster_label);
        Ok(TextEncoder::new().encode_to_string(&families)?)
    }
}

/// Repeats the label `cluster` as `mysql_cluster`. Many Prometheus installations overwrite the former with the name of
/// the Kubernetes cluster.
fn copy_cluster_label(series: &mut Metric) {
    let mut labels = series.take_label();
    if let Some(mut copy) = labels.iter().find(|label| label.name() == "cluster").cloned() {
        copy.set_name("mysql_cluster".to_owned());
        labels.push(copy);
    }
    series.set_label(labels);
}

fn succeeded_label(succeeded: bool) -> &'static str {
    if succeeded { "succeeded" } else { "failed" }
}

/// Returns the memory limit of this process in bytes, or 0 if there is none or it cannot be read.
fn memory_limit() -> i64 {
    std::fs::read_to_string(MEMORY_LIMIT).ok().and_then(|text| text.trim().parse().ok()).unwrap_or_default()
}

/// Converts milliseconds to seconds.
#[expect(clippy::cast_precision_loss, reason = "exact up to 285 000 years")]
fn seconds(ms: u64) -> f64 {
    ms as f64 / 1000.0
}

fn counter(registry: &Registry, name: &str, help: &str, labels: &[&str]) -> Result<IntCounterVec, prometheus::Error> {
    registered(registry, IntCounterVec::new(Opts::new(name, help), labels)?)
}

fn gauge(registry: &Registry, name: &str, help: &str, labels: &[&str]) -> Result<IntGaugeVec, prometheus::Error> {
    registered(registry, IntGaugeVec::new(Opts::new(name, help), labels)?)
}

fn per_cluster_histogram(registry: &Registry) -> Result<PerCluster<HistogramVec>, prometheus::Error> {
    let opts = HistogramOpts::new("baton_probe_duration_seconds", "Duration of successful server probes.");
    let opts = opts.buckets(PROBE_BUCKETS_S.to_vec());
    Ok(registered(registry, HistogramVec::new(opts, &["cluster"])?)?.into())
}

fn api_write_histogram(registry: &Registry) -> Result<HistogramVec, prometheus::Error> {
    let help = "Duration of writes to the API server, except Leases.";
    let family = request_histogram(registry, "baton_api_write_seconds", help, &["kind", "outcome"])?;
    for kind in WRITTEN_KINDS.map(|(_, kind)| kind).into_iter().chain([OTHER_KIND]) {
        for outcome in WriteOutcome::ALL {
            family.with_label_values(&[kind, outcome.label()]);
        }
    }
    Ok(family)
}

fn request_histogram(
    registry: &Registry,
    name: &str,
    help: &str,
    labels: &[&str],
) -> Result<HistogramVec, prometheus::Error> {
    let opts = HistogramOpts::new(name, help).buckets(REQUEST_BUCKETS_S.to_vec());
    registered(registry, HistogramVec::new(opts, labels)?)
}

fn registered<C: Collector + Clone + 'static>(registry: &Registry, metric: C) -> Result<C, prometheus::Error> {
    registry.register(Box::new(metric.clone()))?;
    #[cfg(test)]
    tests::note_labels(&metric);
    Ok(metric)
}

#[cfg(test)]
mod tests;
