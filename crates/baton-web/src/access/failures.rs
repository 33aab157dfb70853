//! Rate limiting of failed logins, per client address and user name. It slows down password guessing without locking
//! out other users behind the same proxy or delaying clients at other addresses.

use std::{
    collections::BTreeMap,
    net::{IpAddr, Ipv6Addr},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use tokio::{sync::Semaphore, time::Instant};

/// Number of failed logins within [`PERIOD`] after which a user and address are blocked until the period ends.
pub(super) const FAILURES: u32 = 10;
/// Length of the rate-limit window for failed logins, which starts at the first counted attempt.
pub(super) const PERIOD: Duration = Duration::from_secs(60);
/// Penalty for a failed login: the attempt keeps its verification permit for this much longer.
pub(super) const PAUSE: Duration = Duration::from_millis(250);
/// Maximum number of tracked pairs of address and user. The oldest is evicted first.
const KEYS_MAX: usize = 4096;

/// Counts of failed logins, per client address and user name.
#[derive(Debug, Default)]
pub(super) struct Failures(Mutex<BTreeMap<LoginKey, Tally>>);

/// One queue of login attempts per client address. Only the first attempt of each address waits for a verification
/// permit, so one address cannot crowd out the others.
#[derive(Debug, Default)]
pub(super) struct LoginQueues(Mutex<BTreeMap<IpAddr, Arc<Semaphore>>>);

/// Rate-limit key of a login attempt: the client address and the user name (or token digest) that the client presents.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct LoginKey {
    from: IpAddr,
    name: String,
}

#[derive(Debug, Clone, Copy)]
struct Tally {
    count: u32,
    since: Instant,
}

impl LoginKey {
    pub(super) fn new(from: IpAddr, name: &str) -> Self {
        let from = match from {
            // An IPv6 client usually controls a whole /64 network, so treat the network as one address.
            IpAddr::V6(address) => Ipv6Addr::from_bits((address.to_bits() >> 64) << 64).into(),
            IpAddr::V4(address) => address.into(),
        };
        Self { from, name: name.to_owned() }
    }
}

impl LoginQueues {
    /// Returns the queue for the client address of a login attempt.
    pub(super) fn of(&self, key: &LoginKey) -> Arc<Semaphore> {
        let mut queues = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        // Drop unused queues, so that there are never more queues than connections.
        queues.retain(|_, queue| Arc::strong_count(queue) > 1);
        Arc::clone(queues.entry(key.from).or_insert_with(|| Arc::new(Semaphore::new(1))))
    }
}

impl Failures {
    fn tallies(&self) -> MutexGuard<'_, BTreeMap<LoginKey, Tally>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns how much longer this user and address are blocked, or `None` if they are not blocked.
    pub(super) fn wait(&self, key: &LoginKey) -> Option<Duration> {
        let tally = *self.tallies().get(key)?;
        let left = PERIOD.checked_sub(tally.since.elapsed())?;
        (tally.count >= FAILURES && !left.is_zero()).then_some(left)
    }

    /// Counts a login attempt as failed before its result is known, so that a client cannot avoid the count by
    /// disconnecting early.
    pub(super) fn count(&self, key: &LoginKey) {
        let (mut tallies, now) = (self.tallies(), Instant::now());
        if tallies.len() >= KEYS_MAX && !tallies.contains_key(key) {
            let oldest = tallies.iter().min_by_key(|(_, tally)| tally.since).map(|(key, _)| key.clone());
            oldest.and_then(|oldest| tallies.remove(&oldest));
        }
        let tally = tallies.entry(key.clone()).or_insert(Tally { count: 0, since: now });
        if tally.since.elapsed() >= PERIOD {
            *tally = Tally { count: 0, since: now };
        }
        tally.count = tally.count.saturating_add(1);
    }

    /// Removes a counted attempt that turned out not to be a failed login.
    pub(super) fn uncount(&self, key: &LoginKey) {
        if let Some(tally) = self.tallies().get_mut(key) {
            tally.count = tally.count.saturating_sub(1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(from: &str, name: &str) -> LoginKey {
        LoginKey::new(from.parse().unwrap(), name)
    }

    #[tokio::test(start_paused = true)]
    async fn failed_logins_block_only_the_same_user_and_address() {
        let failures = Failures::default();
        let guess = key("2001:db8::1", "ann");
        for _ in 0..FAILURES {
            assert_eq!(failures.wait(&guess), None);
            failures.count(&guess);
        }
        tokio::time::advance(Duration::from_secs(20)).await;
        let left = Some(Duration::from_secs(40));
        for (from, name, wait) in
            [("2001:db8::2", "ann", left), ("2001:db8::1", "bob", None), ("2001:db8:0:1::1", "ann", None)]
        {
            assert_eq!(failures.wait(&key(from, name)), wait, "{from} {name}");
        }
        tokio::time::advance(Duration::from_secs(40)).await;
        assert_eq!(failures.wait(&guess), None);
        failures.count(&guess);
        assert_eq!(failures.wait(&guess), None, "a new period must reset the count");
    }

    #[tokio::test(start_paused = true)]
    async fn successful_logins_are_not_counted_and_tracking_is_bounded() {
        let failures = Failures::default();
        for _ in 0..FAILURES * 2 {
            failures.count(&key("10.0.0.1", "ann"));
            failures.uncount(&key("10.0.0.1", "ann"));
        }
        assert_eq!(failures.wait(&key("10.0.0.1", "ann")), None);
        for number in 0..5000 {
            failures.count(&key("10.0.0.1", &format!("{number}")));
        }
        assert_eq!(failures.tallies().len(), KEYS_MAX);
    }
}
