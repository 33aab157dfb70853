//! Tracks a failover Job's connections and the leader's delegation until the Job has the executor lease.

use std::{collections::BTreeMap, time::Duration};

use tokio::{
    sync::{Notify, mpsc, watch},
    time::{Instant, timeout},
};

use crate::{
    controllers::waiting::protocol::{Connection, Connections},
    core::model::{
        id::ServerAddr,
        observation::{FailureKind, ProbeResult},
    },
    v1alpha1::MysqlFailover,
};

/// Number of connections that a Job may still have to open after its first probe of a server.
const FURTHER_CONNECTIONS: usize = 2;

#[derive(Debug, Default)]
pub(in crate::jobs) struct Handoff {
    /// Notified when the leader has offered or delegated the record. `None` if the Job must find that out by itself.
    pub(in crate::jobs) delegated: Option<Notify>,
    /// The offered record, and the time until which it may be accepted.
    offer: watch::Sender<Option<(MysqlFailover, Instant)>>,
    /// Whether the last attempt to acquire the executor lease has succeeded.
    pub(super) acquired: watch::Sender<Option<bool>>,
    connections: watch::Sender<Connections>,
}

impl Handoff {
    /// Creates the state of a waiting Job that is told to connect to `servers`.
    pub(in crate::jobs) fn announced(servers: &[ServerAddr]) -> Self {
        let missing = |server: &ServerAddr| (server.clone(), unanswered());
        Self {
            delegated: Some(Notify::new()),
            connections: watch::Sender::new(servers.iter().map(missing).collect()),
            ..Self::default()
        }
    }

    /// Offers `record` until `until`, and waits up to `limit` for the result.
    pub(in crate::jobs) async fn offer(&self, record: MysqlFailover, until: Instant, limit: Duration) -> bool {
        self.offer.send_replace(Some((record, until)));
        self.delegated.iter().for_each(Notify::notify_one);
        drop(timeout(limit, self.acquired.subscribe().wait_for(Option::is_some)).await);
        *self.acquired.borrow() == Some(true)
    }

    /// Takes the offered record, unless the offer has expired.
    pub(super) fn take_offer(&self) -> Option<MysqlFailover> {
        self.offer.send_replace(None).filter(|(_, until)| Instant::now() < *until).map(|(record, _)| record)
    }

    pub(super) fn servers(&self) -> Vec<ServerAddr> {
        self.connections.borrow().keys().cloned().collect()
    }

    /// Waits up to `limit` for the connections to `servers`, and returns those that are not open.
    pub(in crate::jobs) async fn missing(&self, servers: &[ServerAddr], limit: Duration) -> Connections {
        let missing = |all: &Connections| {
            let states = servers.iter().map(|it| (it.clone(), all.get(it).cloned().unwrap_or_else(unanswered)));
            states.filter(|(_, connection)| *connection != Connection::Open).collect::<Connections>()
        };
        drop(timeout(limit, self.connections.subscribe().wait_for(|all| missing(all).is_empty())).await);
        missing(&self.connections.borrow())
    }

    /// Waits up to `limit` for a connection to any server.
    pub(super) async fn reaches_a_server(&self, limit: Duration) -> bool {
        let any = |all: &Connections| all.values().any(|connection| *connection == Connection::Open);
        timeout(limit, self.connections.subscribe().wait_for(any)).await.is_ok()
    }

    /// Returns a task that forwards probe results, and notes what each shows about the connections.
    pub(super) fn relay(
        &self,
        mut from: mpsc::Receiver<(ServerAddr, ProbeResult)>,
        to: mpsc::Sender<(ServerAddr, ProbeResult)>,
    ) -> impl Future<Output = ()> + use<> {
        let connections = self.connections.clone();
        async move {
            let mut was_late = BTreeMap::new();
            while let Some((server, probe)) = from.recv().await {
                // A single late probe says nothing about this Job's access.
                let is_late = probe.as_ref().is_err_and(|failure| failure.kind == FailureKind::Silent);
                if was_late.insert(server.clone(), is_late) == Some(true) || !is_late {
                    connections.send_modify(|all| drop(all.insert(server.clone(), connection(&probe))));
                }
                drop(to.send((server, probe)).await);
            }
        }
    }
}

fn unanswered() -> Connection {
    Connection::Missing("no response".to_owned())
}

fn connection(probe: &ProbeResult) -> Connection {
    match probe {
        Ok(seen) if seen.setup.free_connections.is_some_and(|free| free < FURTHER_CONNECTIONS) => Connection::Full,
        Ok(seen) if seen.setup.pending => Connection::Missing("its configuration could not be read".to_owned()),
        Ok(_) => Connection::Open,
        Err(failure) if failure.kind == FailureKind::Saturated => Connection::Full,
        Err(failure) => Connection::Missing(failure.message.clone()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        core::model::{observation::Failure, time::Mono},
        testing::snapshot::addr,
    };

    #[tokio::test]
    async fn connection_is_lost_with_the_second_late_probe() {
        let handoff = Handoff::default();
        handoff.connections.send_replace([(addr("r1"), Connection::Open)].into());
        let ((probes, from), (to, mut relayed)) = (mpsc::channel(1), mpsc::channel(1));
        tokio::spawn(handoff.relay(from, to));
        for is_open in [true, false] {
            let late = Failure { at: Mono(0), kind: FailureKind::Silent, message: String::new() };
            probes.send((addr("r1"), Err(late))).await.unwrap();
            assert!(relayed.recv().await.is_some());
            assert_eq!(handoff.reaches_a_server(Duration::ZERO).await, is_open);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn offer_can_be_taken_once_and_only_while_the_leader_has_its_lease() {
        let record =
            serde_json::json!({ "metadata": {}, "spec": { "clusterName": "shop", "cause": { "analysis": "Forced" } } });
        for (waited_s, is_valid) in [(1, true), (2, false)] {
            let (handoff, until) = (Handoff::announced(&[]), Instant::now() + Duration::from_secs(2));
            assert!(
                !handoff
                    .offer(serde_json::from_value(record.clone()).unwrap(), until, Duration::from_secs(waited_s))
                    .await
            );
            assert_eq!([(); 2].map(|()| handoff.take_offer().is_some()), [is_valid, false]);
        }
    }

    #[tokio::test]
    async fn server_that_the_job_has_not_probed_is_missing() {
        let missing = Handoff::announced(&[]).missing(&[addr("r1")], Duration::ZERO).await;
        assert_eq!(missing, [(addr("r1"), unanswered())].into());
    }
}
