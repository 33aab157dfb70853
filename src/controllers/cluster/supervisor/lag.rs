//! Publishes the replication lag of a cluster and its expected failover time as metrics. Both change with every probe,
//! so they are not taken from the cluster view from which the status is written.

use std::{sync::Arc, time::Duration};

use tokio::time::sleep;

use crate::{controllers::shared::registry::ClusterRegistry, core::model::id::ClusterKey, telemetry::metrics::Metrics};

/// Update interval of the metric. Prometheus usually scrapes less often than this.
const INTERVAL: Duration = Duration::from_secs(10);

/// Updates the lag metric until the task is aborted.
pub(super) async fn measure(registry: ClusterRegistry, metrics: Arc<Metrics>, key: ClusterKey) {
    loop {
        match registry.handle(&key) {
            Some(handle) => {
                // If the cluster task is too busy to respond, keep the previous value. Removing the series would reset
                // the `for` timer of a pending alert.
                if let Some(state) = handle.query().await {
                    metrics.replica_lag(&key, state.worst_lag());
                    metrics.expected_failover(&key, state.expected_failover_s());
                }
            }
            None => {
                metrics.replica_lag(&key, None);
                metrics.expected_failover(&key, None);
            }
        }
        sleep(INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::{mpsc, watch};

    use super::*;
    use crate::{
        controllers::{model::resources::ClusterResources, shared::registry::ClusterHandle, tasks::spawn},
        engine::{
            cluster_state::{ClusterState, StateRequest},
            facts::History,
        },
        testing::snapshot::{Cluster, policy},
    };

    #[tokio::test(start_paused = true)]
    async fn lag_metric_is_exported_only_while_the_cluster_task_runs() {
        let (registry, metrics) = (ClusterRegistry::default(), Arc::new(Metrics::new("1").unwrap()));
        let key = ClusterKey { namespace: "prod".to_owned(), name: "shop".to_owned() };
        let mut cluster = Cluster::primary_and_replicas(2);
        cluster.server("r1").observation.channels[0].seconds_behind = Some(7200);
        let state = Arc::new(ClusterState::new(cluster.look(), policy(), History::default(), None));
        let (view_sender, view) = watch::channel(None);
        let (queries, mut received) = mpsc::channel::<StateRequest>(4);
        registry.open(&key, ClusterHandle::new(view, queries, watch::channel(ClusterResources::default()).1));
        tokio::spawn(async move {
            while let Some(ask) = received.recv().await {
                drop(ask.send(state.clone()));
            }
        });
        let _task = spawn(measure(registry, Arc::clone(&metrics), key));
        let series = || {
            let text = metrics.text().unwrap();
            text.lines().find(|line| line.starts_with("baton_cluster_replica_lag_seconds{")).map(str::to_owned)
        };
        sleep(INTERVAL / 2).await;
        assert_eq!(
            series().as_deref(),
            Some(r#"baton_cluster_replica_lag_seconds{cluster="prod/shop",mysql_cluster="prod/shop"} 7200"#)
        );
        drop(view_sender);
        sleep(INTERVAL).await;
        assert_eq!(series(), None);
    }
}
