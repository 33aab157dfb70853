//! Limits the number of concurrent recoveries when many clusters fail at once, for example after the loss of a zone.
//! Permits are granted by priority, and then in request order. An admitted recovery finishes quickly, and the others
//! wait before they have changed anything. Without the limit, all recoveries would compete for the API server until
//! none of their writes finished in time.
//!
//! Namespaces share the permits evenly, and priorities count only within a namespace. A namespace without a running
//! recovery can use a reserve, so that it does not wait for the recoveries of another.
//!
//! A *burst* lasts from the moment at which several recoveries run at once until the last has a writable primary. Work
//! that no client waits for is held back during it.

use std::{
    cmp::Reverse,
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use baton_core::model::{id::ClusterKey, time::Mono};
use tokio::{
    sync::watch,
    time::{sleep, timeout},
};

/// Longest time for which work waits for the end of a burst.
pub const HOLD_MAX: Duration = Duration::from_secs(10);
/// Number of concurrent recoveries with which a burst begins.
const BURST_FROM: usize = 3;

/// Maximum number of recoveries that have started and have no writable primary yet, not counting the reserve.
///
/// Each of them almost always has a write to the API server in flight, which times out after two seconds. With this
/// limit, an API server that handles 16 writes per second is fast enough.
pub const CONCURRENT_RECOVERIES_MAX: usize = 16;
/// Number of recoveries that may run beyond [`CONCURRENT_RECOVERIES_MAX`], each in a namespace that has no running
/// recovery.
const RESERVE: usize = 8;
/// Number of recoveries that a paced limiter starts at once, and the time without a start after which it adds one,
/// in milliseconds. Each further one waits that much longer: if CPU time or the API server is the limit, more recoveries
/// only delay each other and the renewal of the Lease.
const AT_ONCE: usize = 4;
const PACE_MS: u64 = 300;
/// Time after which a cluster that has not repeated its request is removed from the queue, in milliseconds.
const STALE_MS: u64 = 2000;
/// Waiting time after which a cluster comes before all priorities in its namespace, in milliseconds.
const STARVATION_MS: u64 = 10_000;

/// Recovery limiter for all clusters of a process. Clones share the same queue.
#[derive(Debug, Clone, Default)]
pub struct RecoveryLimiter(Arc<Mutex<Queue>>);

#[derive(Debug, Default)]
struct Queue {
    /// The clusters whose permits count toward the limit, by the number of the permit.
    counted: BTreeMap<u64, ClusterKey>,
    /// The same for the permits whose recoveries wait for a hook.
    exempt: BTreeMap<u64, ClusterKey>,
    /// Number of permits, including those that do not count.
    running: usize,
    is_burst: watch::Sender<bool>,
    /// The next number of a queue entry or a permit.
    next: u64,
    /// Time of the last permit, if the limiter is paced.
    granted_at: Option<Mono>,
    /// Clusters that are waiting for a permit, each with at most one entry.
    waiting: BTreeMap<ClusterKey, Waiting>,
}

/// Queue entry of a cluster that is waiting for a permit.
#[derive(Debug, Clone, Copy)]
struct Waiting {
    number: u64,
    priority: u32,
    since: Mono,
    asked: Mono,
}

impl Waiting {
    /// Returns the sort key of a waiting cluster within a namespace. The lowest key is served first.
    fn rank(&self, now: Mono) -> (bool, Reverse<u32>, u64) {
        let starving = now.since_ms(self.since) >= STARVATION_MS;
        (!starving, Reverse(if starving { 0 } else { self.priority }), self.number)
    }
}

impl Queue {
    /// Checks whether a waiting cluster gets a permit now. A cluster's round is the number of recoveries in its
    /// namespace that are running or queued before it. Lower rounds come first, and within a round the cluster that
    /// asked first.
    fn admits(&self, cluster: &ClusterKey, now: Mono) -> bool {
        let taken = self.counted.len();
        let taken_by = |namespace: &str| self.counted.values().filter(|key| key.namespace == namespace).count();
        let pace_ms = PACE_MS * u64::try_from((taken + 1).saturating_sub(AT_ONCE)).unwrap_or_default();
        let paced = self.granted_at.map(|at| AT_ONCE.max(taken + usize::from(now.since_ms(at) >= pace_ms)));
        let most = paced.unwrap_or(usize::MAX).min(CONCURRENT_RECOVERIES_MAX);
        let limit = |round: usize| if round == 0 { CONCURRENT_RECOVERIES_MAX + RESERVE } else { most };
        if taken >= limit(taken_by(&cluster.namespace)) {
            return false;
        }
        let mut waiting: Vec<_> = self.waiting.iter().collect();
        waiting.sort_by_key(|&(key, waiting)| (&key.namespace, waiting.rank(now)));
        let mut order = Vec::new();
        for namespace in waiting.chunk_by(|(one, _), (other, _)| one.namespace == other.namespace) {
            for (index, &(key, waiting)) in namespace.iter().enumerate() {
                order.push((taken_by(&key.namespace) + index, waiting.number, key));
            }
        }
        order.sort_unstable();
        let own = order.iter().enumerate().find(|(_, (.., key))| *key == cluster);
        own.is_some_and(|(before, (round, ..))| taken + before < limit(*round))
    }

    /// Counts a further running recovery, and returns the number of its permit.
    fn start(&mut self) -> u64 {
        (self.running, self.next) = (self.running + 1, self.next + 1);
        if self.running >= BURST_FROM {
            self.is_burst.send_replace(true);
        }
        self.next - 1
    }
}

/// Permit to run a recovery. Dropping it releases the permit.
#[derive(Debug)]
pub struct RecoveryPermit(Option<(RecoveryLimiter, u64)>);

impl RecoveryPermit {
    /// Creates a permit that does not count against any limit.
    pub fn free() -> Self {
        Self(None)
    }
}

impl Drop for RecoveryPermit {
    fn drop(&mut self) {
        if let Some((limiter, number)) = self.0.take() {
            let mut queue = limiter.queue();
            queue.counted.remove(&number);
            queue.exempt.remove(&number);
            queue.running = queue.running.saturating_sub(1);
            if queue.running == 0 {
                queue.is_burst.send_replace(false);
            }
        }
    }
}

impl RecoveryLimiter {
    /// Creates a limiter that approaches its limit gradually, and only while the running recoveries take long.
    pub fn paced() -> Self {
        Self(Arc::new(Mutex::new(Queue { granted_at: Some(Mono(0)), ..Queue::default() })))
    }

    fn queue(&self) -> MutexGuard<'_, Queue> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Checks whether a burst is going on.
    pub fn is_burst(&self) -> bool {
        *self.queue().is_burst.borrow()
    }

    /// Waits for the end of a burst, but at most [`HOLD_MAX`].
    pub async fn after_burst(&self) {
        let mut is_burst = self.queue().is_burst.subscribe();
        drop(timeout(HOLD_MAX, is_burst.wait_for(|is_burst| !is_burst)).await);
    }

    /// Returns a permit for a recovery that another process has admitted. It counts only toward a burst.
    pub fn join(&self) -> RecoveryPermit {
        let number = self.queue().start();
        RecoveryPermit(Some((self.clone(), number)))
    }

    /// Continues the burst of another process for `duration`.
    pub async fn follow_burst(self, duration: Duration) {
        let _permits = [(); BURST_FROM].map(|()| self.join());
        sleep(duration).await;
    }

    /// Sets whether the permit of `cluster` counts only toward a burst, because its recovery waits for a hook.
    pub fn exempt(&self, cluster: &ClusterKey, is_exempt: bool) {
        let Queue { counted, exempt, .. } = &mut *self.queue();
        let (from, to) = if is_exempt { (counted, exempt) } else { (exempt, counted) };
        to.extend(from.extract_if(.., |_, key| key == cluster));
    }

    /// Checks whether the queued `cluster` would get a permit now.
    pub fn is_next(&self, cluster: &ClusterKey, now: Mono) -> bool {
        self.queue().admits(cluster, now)
    }

    /// Requests a permit for `cluster` at `now`. Higher priorities come first. `None` means that the cluster is queued
    /// and must ask again soon.
    pub fn try_acquire(&self, cluster: &ClusterKey, priority: u32, now: Mono) -> Option<RecoveryPermit> {
        let mut queue = self.queue();
        // Drop stale queue entries, including this cluster's own, so that an old permit request earns no waiting time.
        queue.waiting.retain(|_, waiting| now.since_ms(waiting.asked) <= STALE_MS);
        let new = Waiting { number: queue.next, priority, since: now, asked: now };
        let own = queue.waiting.entry(cluster.clone()).or_insert(new);
        (own.asked, own.priority) = (now, priority);
        let number = own.number;
        queue.next += u64::from(number == queue.next);
        if !queue.admits(cluster, now) {
            return None;
        }
        queue.waiting.remove(cluster);
        queue.granted_at = queue.granted_at.and(Some(now));
        let number = queue.start();
        queue.counted.insert(number, cluster.clone());
        drop(queue);
        Some(RecoveryPermit(Some((self.clone(), number))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(number: usize) -> ClusterKey {
        ClusterKey { namespace: "default".to_owned(), name: format!("c{number:03}") }
    }

    #[test]
    fn permits_are_limited_and_granted_in_request_order() {
        let turns = RecoveryLimiter::default();
        // Request in reverse name order, to show that names do not determine the order.
        let wanted: Vec<_> = (0..CONCURRENT_RECOVERIES_MAX + 3).rev().map(key).collect();
        let mut asked: Vec<_> = wanted.iter().map(|key| turns.try_acquire(key, 0, Mono(0))).collect();
        let waiting: Vec<_> = wanted.iter().skip(CONCURRENT_RECOVERIES_MAX).collect();
        assert!(asked.drain(CONCURRENT_RECOVERIES_MAX..).all(|turn| turn.is_none()));
        asked.pop();
        assert!(turns.try_acquire(waiting[1], 0, Mono(100)).is_none(), "another cluster asked first");
        assert!(turns.try_acquire(&key(999), 0, Mono(100)).is_none());
        let first = turns.try_acquire(waiting[0], 0, Mono(200));
        assert!(first.is_some() && turns.try_acquire(waiting[1], 0, Mono(200)).is_none());
        asked.clear();
        drop(first);
        let rest: Vec<_> = [waiting[2], waiting[1], &key(999)].map(|key| turns.try_acquire(key, 0, Mono(300))).into();
        assert!(rest.iter().all(Option::is_some), "there is a permit for every waiting cluster");
        assert_eq!(turns.queue().counted.len(), 3);
    }

    #[test]
    fn higher_priority_comes_first_without_starving_others() {
        let turns = RecoveryLimiter::default();
        let mut held: Vec<_> =
            (0..CONCURRENT_RECOVERIES_MAX).map(|number| turns.try_acquire(&key(number), 0, Mono(0))).collect();
        let (usual, important) = (key(100), key(101));
        assert!(
            turns.try_acquire(&usual, 0, Mono(0)).is_none() && turns.try_acquire(&important, 7, Mono(100)).is_none()
        );
        held.pop();
        assert!(turns.try_acquire(&usual, 0, Mono(200)).is_none(), "the other cluster has a higher priority");
        held.push(turns.try_acquire(&important, 7, Mono(200)));
        assert!(held.last().is_some_and(Option::is_some));
        for at in (0..=STARVATION_MS).step_by(1000) {
            assert!(
                turns.try_acquire(&usual, 0, Mono(at)).is_none() && turns.try_acquire(&key(102), 7, Mono(at)).is_none()
            );
        }
        held.pop();
        assert!(turns.try_acquire(&key(102), 7, Mono(STARVATION_MS)).is_none(), "a starving cluster comes first");
        assert!(turns.try_acquire(&usual, 0, Mono(STARVATION_MS)).is_some());
    }

    #[test]
    fn stale_request_does_not_block_the_queue() {
        let turns = RecoveryLimiter::default();
        let mut held: Vec<_> =
            (0..CONCURRENT_RECOVERIES_MAX).map(|number| turns.try_acquire(&key(number), 0, Mono(0))).collect();
        assert!(
            turns.try_acquire(&key(100), 0, Mono(0)).is_none()
                && turns.try_acquire(&key(101), 0, Mono(STALE_MS)).is_none()
        );
        held.pop();
        assert!(turns.try_acquire(&key(101), 0, Mono(STALE_MS)).is_none());
        assert!(turns.try_acquire(&key(101), 0, Mono(STALE_MS + 1)).is_some());
        assert!(turns.queue().waiting.is_empty());
    }

    #[test]
    fn stale_request_earns_no_waiting_time() {
        let turns = RecoveryLimiter::default();
        let mut held: Vec<_> =
            (0..CONCURRENT_RECOVERIES_MAX).map(|number| turns.try_acquire(&key(number), 0, Mono(0))).collect();
        assert!(turns.try_acquire(&key(100), 0, Mono(0)).is_none());
        let later = STARVATION_MS + STALE_MS;
        assert!(
            turns.try_acquire(&key(101), 7, Mono(later)).is_none()
                && turns.try_acquire(&key(100), 0, Mono(later)).is_none()
        );
        held.pop();
        assert!(turns.try_acquire(&key(100), 0, Mono(later)).is_none(), "the other cluster has a higher priority");
        assert!(turns.try_acquire(&key(101), 7, Mono(later)).is_some());
    }

    fn key_in(namespace: &str, number: usize) -> ClusterKey {
        ClusterKey { namespace: namespace.to_owned(), ..key(number) }
    }

    #[test]
    fn namespace_does_not_wait_for_the_recoveries_or_priorities_of_another() {
        let turns = RecoveryLimiter::default();
        let mut held: Vec<_> = (0..200).filter_map(|number| turns.try_acquire(&key(number), 1000, Mono(0))).collect();
        assert_eq!(held.len(), CONCURRENT_RECOVERIES_MAX);
        let first = turns.try_acquire(&key_in("b", 0), 0, Mono(1));
        assert!(first.is_some(), "a namespace's first recovery starts at once");
        assert!(turns.try_acquire(&key_in("b", 1), 0, Mono(1)).is_none());
        held.truncate(CONCURRENT_RECOVERIES_MAX - 2);
        assert!(
            turns.try_acquire(&key(CONCURRENT_RECOVERIES_MAX), 1000, Mono(2)).is_none(),
            "the free permit is for the other namespace"
        );
        assert!(turns.try_acquire(&key_in("b", 1), 0, Mono(2)).is_some());
    }

    #[test]
    fn recoveries_of_many_namespaces_are_limited() {
        let turns = RecoveryLimiter::default();
        let ask = |number: usize| turns.try_acquire(&key_in(&format!("team-{number}"), 0), 0, Mono(0));
        let held: Vec<_> = (0..100).filter_map(ask).collect();
        assert_eq!(held.len(), CONCURRENT_RECOVERIES_MAX + RESERVE);
        drop(held);
        assert!(turns.queue().counted.is_empty());
    }

    #[test]
    fn exempt_recovery_makes_room_for_the_next() {
        let limiter = RecoveryLimiter::default();
        let _held: Vec<_> =
            (0..CONCURRENT_RECOVERIES_MAX + 2).map(|number| limiter.try_acquire(&key(number), 0, Mono(0))).collect();
        let next = || [0, 1].map(|later| limiter.is_next(&key(CONCURRENT_RECOVERIES_MAX + later), Mono(0)));
        assert_eq!(next(), [false, false]);
        limiter.exempt(&key(0), true);
        assert_eq!(next(), [true, false]);
        limiter.exempt(&key(0), false);
        assert_eq!(next(), [false, false]);
    }

    #[tokio::test(start_paused = true)]
    async fn burst_lasts_until_its_last_recovery_ends_and_holds_work_for_a_bounded_time() {
        let (limiter, started) = (RecoveryLimiter::default(), tokio::time::Instant::now());
        let mut held = vec![limiter.join(), limiter.join()];
        limiter.after_burst().await;
        assert_eq!(started.elapsed(), Duration::ZERO, "two recoveries are no burst");
        held.push(limiter.join());
        held.truncate(1);
        limiter.after_burst().await;
        assert_eq!(started.elapsed(), HOLD_MAX);
        tokio::join!(limiter.after_burst(), async { drop(held) });
        assert_eq!((started.elapsed(), limiter.is_burst()), (HOLD_MAX, false));
    }

    #[test]
    fn paced_limiter_starts_a_few_and_then_one_at_a_time() {
        let (limiter, mut held) = (RecoveryLimiter::paced(), Vec::new());
        for (at_ms, expected) in [(1000, 4), (1299, 4), (1300, 5), (1899, 5), (1900, 6)] {
            let keys = (held.len()..20).map(|name| ClusterKey { namespace: "a".to_owned(), name: name.to_string() });
            held.extend(keys.filter_map(|key| limiter.try_acquire(&key, 0, Mono(at_ms))));
            assert_eq!(held.len(), expected, "at {at_ms} ms");
        }
    }
}
