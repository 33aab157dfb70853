//! Publishes Kubernetes Events, which users see in `kubectl describe`.
//!
//! A separate task sends them from a bounded queue, so publishing never delays the caller. If the API server is slow
//! and the queue is full, new Events are dropped.
//!
//! Equal Events are aggregated into one. An Event on a cluster names its `MysqlFailover` as the related object, which
//! keeps the Events of different recoveries apart.

use std::{collections::BTreeMap, future::Future, time::Duration};

use k8s_openapi::api::core::v1::ObjectReference;
use kube::{
    Client,
    runtime::events::{Event, EventType, Recorder, Reporter},
};
use tokio::{sync::mpsc, time::sleep};

use super::deadline::call;
use crate::{
    core::model::id::ClusterKey,
    engine::recovery_limiter::RecoveryLimiter,
    telemetry::{event as telemetry_event, event::KubernetesEvent},
    v1alpha1::{GROUP, VERSION},
};

/// Capacity of the queue of unsent Events.
const QUEUE: usize = 1024;
/// Number of different notes after which the aggregation starts again.
const NOTES_MAX: usize = 256;
/// Delay before a batch of Events is sent, so that Events do not compete with the API calls of a running failover.
const BATCH_DELAY: Duration = Duration::from_millis(500);
/// Longest reason, action or reporting instance that the API server accepts, in bytes.
const FIELD_LEN_MAX: usize = 128;

/// Publishes Events. Clones publish to the same queue.
#[derive(derive_more::Debug, Clone)]
pub(crate) struct Events {
    #[debug(skip)]
    queue: mpsc::Sender<(Event, ObjectReference)>,
}

/// Builds the reference by which an Event names one of Baton's custom resources.
pub(crate) fn reference(kind: &str, namespace: &str, name: &str, uid: Option<&str>) -> ObjectReference {
    ObjectReference {
        api_version: Some(format!("{GROUP}/{VERSION}")),
        kind: Some(kind.to_owned()),
        name: Some(name.to_owned()),
        namespace: Some(namespace.to_owned()),
        uid: uid.map(str::to_owned),
        ..ObjectReference::default()
    }
}

impl Events {
    /// Returns a publisher and the future that sends its Events. The future ends after the last clone of the publisher
    /// is dropped. `instance` identifies this process. Events wait for the end of a burst in `limiter`.
    pub(crate) fn new(
        client: &Client,
        instance: &str,
        limiter: RecoveryLimiter,
    ) -> (Self, impl Future<Output = ()> + Send + use<>) {
        let (queue, mut waiting) = mpsc::channel::<(Event, ObjectReference)>(QUEUE);
        let instance = super::conditions::cut(instance, FIELD_LEN_MAX).to_owned();
        let reporter = Reporter { controller: GROUP.to_owned(), instance: Some(instance) };
        // A recorder aggregates Events with different notes, and keeps the first, which may name another server.
        let (client, mut recorders) = (client.clone(), BTreeMap::new());
        let work = async move {
            while let Some(first) = waiting.recv().await {
                sleep(BATCH_DELAY).await;
                limiter.after_burst().await;
                let mut next = Some(first);
                while let Some((event, regarding)) = next {
                    if recorders.len() >= NOTES_MAX {
                        recorders.clear();
                    }
                    let recorder = recorders
                        .entry(event.note.clone())
                        .or_insert_with(|| Recorder::new(client.clone(), reporter.clone()));
                    if let Err(error) = call("publish an Event", recorder.publish(&event, &regarding)).await {
                        tracing::debug!(reason = event.reason, %error, "failed to publish an Event");
                    }
                    next = waiting.try_recv().ok();
                }
            }
        };
        (Self { queue }, work)
    }

    /// Queues an Event on the object `regarding`, with an optional `related` object. Drops the Event if the queue is full.
    pub(crate) fn publish(
        &self,
        regarding: ObjectReference,
        related: Option<ObjectReference>,
        event: &KubernetesEvent,
    ) {
        let truncated = |text: &str| super::conditions::cut(text, FIELD_LEN_MAX).to_owned();
        let event = Event {
            type_: match event.type_ {
                telemetry_event::EventType::Normal => EventType::Normal,
                telemetry_event::EventType::Warning => EventType::Warning,
            },
            reason: truncated(&event.reason),
            note: Some(event.note.clone()),
            action: truncated(&event.action),
            secondary: related,
        };
        if self.queue.try_send((event, regarding)).is_err() {
            tracing::warn!("dropping an Event because the queue is full");
        }
    }

    /// Queues an Event on a `MysqlCluster`.
    pub(crate) fn cluster(&self, cluster: &ClusterKey, uid: &str, event: &KubernetesEvent) {
        self.publish(reference("MysqlCluster", &cluster.namespace, &cluster.name, Some(uid)), None, event);
    }

    /// Queues an Event about a recovery, on both the `MysqlCluster` and the `MysqlFailover` named `record`.
    pub(crate) fn recovery(&self, cluster: &ClusterKey, uid: &str, record: &str, event: &KubernetesEvent) {
        let of_record = reference("MysqlFailover", &cluster.namespace, record, None);
        let of_cluster = reference("MysqlCluster", &cluster.namespace, &cluster.name, Some(uid));
        self.publish(of_cluster, Some(of_record.clone()), event);
        self.publish(of_record, None, event);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::api_server::{ApiServer, Fault};

    fn event(reason: &str) -> KubernetesEvent {
        KubernetesEvent::new(telemetry_event::EventType::Warning, reason, "Failover", "db-2:3306 is writable")
    }

    fn key() -> ClusterKey {
        ClusterKey { namespace: "default".to_owned(), name: "shop".to_owned() }
    }

    #[tokio::test]
    async fn recovery_event_is_published_on_the_cluster_and_the_record() {
        let server = ApiServer::new();
        let (events, work) = Events::new(&server.client(), "baton-0", RecoveryLimiter::default());
        events.recovery(&key(), "uid", "shop-7", &event("Writable"));
        events.recovery(&key(), "uid", "shop-8", &event("Writable"));
        drop(events);
        work.await;
        let written = server.writes();
        assert_eq!(written.len(), 4, "the second failover is not aggregated with the first: {written:?}");
        let stored = server.object("events", "default", &written[0].name).unwrap();
        assert_eq!(stored["regarding"]["kind"], "MysqlCluster");
        assert_eq!(stored["related"]["name"], "shop-7");
        assert_eq!((stored["reason"].as_str(), stored["type"].as_str()), (Some("Writable"), Some("Warning")));
    }

    #[tokio::test]
    async fn only_events_with_the_same_note_are_aggregated() {
        let server = ApiServer::new();
        let (events, work) = Events::new(&server.client(), "baton-0", RecoveryLimiter::default());
        for note in ["shop-1 is full", "shop-2 is full", "shop-1 is full"] {
            events.cluster(&key(), "uid", &KubernetesEvent { note: note.to_owned(), ..event("VolumeFull") });
        }
        drop(events);
        work.await;
        let written = server.writes();
        assert!(written[0].name != written[1].name && written[0].name == written[2].name, "{written:?}");
    }

    #[tokio::test]
    async fn publishing_never_blocks_and_the_queue_is_bounded() {
        let server = ApiServer::new();
        server.set_faults(|_| Some(Fault::Hang));
        let (events, work) = Events::new(&server.client(), "baton-0", RecoveryLimiter::default());
        let work = tokio::spawn(work);
        let publishing = async {
            for count in 0..10 * QUEUE {
                events.recovery(&key(), "uid", &format!("shop-{count}"), &event("Writable"));
            }
        };
        tokio::time::timeout(Duration::from_secs(1), publishing).await.expect("publishing must not block");
        assert!(server.calls().len() <= 2);
        work.abort();
    }
}
