//! Publishes the replication lag of a cluster as a metric. Lag changes with every probe, so it is not part of the
//! cluster view from which the status is written.

use std::{sync::Arc, time::Duration};

use tokio::time::sleep;

use super::super::pictures::Pictures;
use crate::{core::id::ClusterKey, telemetry::metrics::Metrics};

/// Update interval of the metric. Prometheus usually scrapes less often than this.
const PACE: Duration = Duration::from_secs(10);

/// Updates the lag metric until the task is aborted.
pub(super) async fn measure(pictures: Pictures, metrics: Arc<Metrics>, key: ClusterKey) {
    loop {
        match pictures.door(&key) {
            Some(door) => {
                // If the cluster task is too busy to respond, keep the previous value. Removing the series would reset
                // the `for` timer of a pending alert.
                if let Some(picture) = door.picture().await {
                    metrics.replica_lag(&key, picture.worst_lag());
                }
            }
            None => metrics.replica_lag(&key, None),
        }
        sleep(PACE).await;
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::{mpsc, watch};

    use super::*;
    use crate::{
        app::{feed::Wanted, pictures::Door, tasks::spawn},
        engine::{
            facts::History,
            picture::{Ask, Picture},
        },
        testing::snapshot::{Cluster, policy},
    };

    #[tokio::test(start_paused = true)]
    async fn lag_metric_is_exported_only_while_the_cluster_task_runs() {
        let (pictures, metrics) = (Pictures::default(), Arc::new(Metrics::new("1").unwrap()));
        let key = ClusterKey { namespace: "prod".to_owned(), name: "shop".to_owned() };
        let mut cluster = Cluster::primary_and_replicas(2);
        cluster.server("r1").observation.channels[0].seconds_behind = Some(7200);
        let picture = Arc::new(Picture::new(cluster.look(), policy(), History::default(), None));
        let (shown, view) = watch::channel(None);
        let (asks, mut asked) = mpsc::channel::<Ask>(4);
        pictures.open(&key, Door::new(view, asks, watch::channel(Wanted::default()).1));
        tokio::spawn(async move {
            while let Some(ask) = asked.recv().await {
                drop(ask.send(picture.clone()));
            }
        });
        let _measuring = spawn(measure(pictures, Arc::clone(&metrics), key));
        let told = || {
            let text = metrics.text().unwrap();
            text.lines().find(|line| line.starts_with("baton_cluster_replica_lag_seconds{")).map(str::to_owned)
        };
        sleep(PACE / 2).await;
        assert_eq!(told().as_deref(), Some(r#"baton_cluster_replica_lag_seconds{cluster="prod/shop"} 7200"#));
        drop(shown);
        sleep(PACE).await;
        assert_eq!(told(), None);
    }
}
