//! Limits the connections of one listener, so that clients without a login cannot lock the others out.
//!
//! When the listener is full, it closes the oldest connection without a login of the address that has the most of them.
//! A connection that has logged in is never closed to make room.

use std::{
    collections::BTreeMap,
    net::IpAddr,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    time::{Instant, timeout},
};
use tokio_util::sync::CancellationToken;

/// Time that a new connection has for its login before it can be closed to make room for another connection.
const GRACE: Duration = Duration::from_millis(250);
/// Time between two attempts to make room for a new connection while the listener is full.
const RETRY: Duration = Duration::from_millis(25);

/// A connection that has not logged in.
#[derive(Debug)]
struct Anonymous {
    from: IpAddr,
    since: Instant,
    evicted: CancellationToken,
}

/// The connections without a login, in the order of their arrival.
#[derive(Debug, Clone, Default)]
struct Waiting(Arc<Mutex<BTreeMap<u64, Anonymous>>>);

impl Waiting {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<u64, Anonymous>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn evict_one(&self) {
        let mut all = self.lock();
        let mut counts = BTreeMap::<IpAddr, usize>::new();
        for connection in all.values() {
            *counts.entry(connection.from).or_default() += 1;
        }
        let most = counts.values().max();
        let oldest = all.iter().find(|(_, connection)| counts.get(&connection.from) == most);
        let due = oldest.filter(|(_, connection)| connection.since.elapsed() >= GRACE).map(|(id, _)| *id);
        if let Some(connection) = due.and_then(|id| all.remove(&id)) {
            connection.evicted.cancel();
        }
    }
}

/// The open connections of one listener, counted against its connection limit.
#[derive(Debug)]
pub(super) struct Connections {
    free: Arc<Semaphore>,
    waiting: Waiting,
    next_id: u64,
}

impl Connections {
    pub(super) fn new(limit: usize) -> Self {
        Self { free: Arc::new(Semaphore::new(limit)), waiting: Waiting::default(), next_id: 0 }
    }

    /// Waits until the connection limit has room for a new connection from the client address `from`.
    pub(super) async fn admit(&mut self, from: IpAddr) -> Slot {
        let permit = loop {
            if self.free.available_permits() == 0 {
                self.waiting.evict_one();
            }
            if let Ok(Ok(permit)) = timeout(RETRY, Arc::clone(&self.free).acquire_owned()).await {
                break permit;
            }
        };
        self.next_id += 1;
        let (id, evicted) = (self.next_id, CancellationToken::new());
        self.waiting.lock().insert(id, Anonymous { from, since: Instant::now(), evicted: evicted.clone() });
        Slot { login: Login { id, waiting: self.waiting.clone() }, evicted, _permit: permit }
    }
}

/// One connection's share of the connection limit. Dropping the slot releases it.
#[derive(Debug)]
pub(super) struct Slot {
    pub(super) login: Login,
    /// Canceled when this connection must be closed to make room for a new one.
    pub(super) evicted: CancellationToken,
    _permit: OwnedSemaphorePermit,
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.login.waiting.lock().remove(&self.login.id);
    }
}

/// A handle by which an HTTP request reports that its connection has logged in.
#[derive(Debug, Clone)]
pub(super) struct Login {
    id: u64,
    waiting: Waiting,
}

impl Login {
    pub(super) fn succeeded(&self) {
        self.waiting.lock().remove(&self.id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn full_listener_evicts_oldest_anonymous_connection_of_busiest_address() {
        let mut connections = Connections::new(5);
        let mut slots = Vec::new();
        for host in [1, 2, 2, 2, 2] {
            slots.push(connections.admit([192, 0, 2, host].into()).await);
        }
        slots[1].login.succeeded();
        let evicted = |slots: &[Slot]| slots.iter().map(|slot| slot.evicted.is_cancelled()).collect::<Vec<_>>();
        let mut next = Box::pin(connections.admit([192, 0, 2, 3].into()));
        assert!(timeout(GRACE - RETRY, &mut next).await.is_err());
        assert_eq!(evicted(&slots), [false; 5], "new connections have time to log in");
        tokio::select! {
            _ = &mut next => panic!("the listener is full"),
            () = slots[2].evicted.cancelled() => {}
        }
        assert_eq!(evicted(&slots), [false, false, true, false, false]);
        slots.remove(2);
        next.await;
        assert_eq!(evicted(&slots), [false; 4]);
    }
}
