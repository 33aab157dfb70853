//! Rate-limits the repairs of each server. A problem must persist for a while first, the backoff doubles after each
//! attempt, and the number of attempts is limited.

use std::collections::BTreeMap;

use crate::model::{action::PlannedAction, id::ServerAddr, time::Mono};

/// Minimum duration of a problem before the first repair, in milliseconds. A user may be working on the server.
const FIRST_DELAY_MS: u64 = 10_000;
/// Base of the backoff between repair attempts, in milliseconds. It is doubled for each attempt made, so the first
/// pause is twice this value.
const BACKOFF_MS: u64 = 10_000;
/// Maximum number of repair attempts before the server is left to the user.
const ATTEMPTS_MAX: u32 = 5;
/// Time after the last repair attempt at which a healthy server's count of attempts is reset, in milliseconds.
const FORGET_MS: u64 = 600_000;

/// The repair attempts on one server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Tried {
    /// Start of the current problem, or `None` if the server is healthy.
    since: Option<Mono>,
    count: u32,
    last: Mono,
}

/// The repair attempts on all servers.
#[derive(Debug, Clone, Default)]
pub struct Attempts {
    servers: BTreeMap<ServerAddr, Tried>,
}

impl Attempts {
    /// Returns those of the `due` repairs that may be attempted at `now`.
    pub fn allowed(&mut self, now: Mono, due: Vec<PlannedAction>) -> Vec<PlannedAction> {
        for (addr, tried) in &mut self.servers {
            if !due.iter().any(|planned| planned.server == *addr) {
                tried.since = None;
            }
        }
        self.servers.retain(|_, tried| tried.since.is_some() || now.since_ms(tried.last) < FORGET_MS);
        due.into_iter().filter(|planned| self.may(now, &planned.server)).collect()
    }

    fn may(&mut self, now: Mono, addr: &ServerAddr) -> bool {
        let fresh = Tried { since: None, count: 0, last: now };
        let tried = self.servers.entry(addr.clone()).or_insert(fresh);
        let since = *tried.since.get_or_insert(now);
        let pause_ms = BACKOFF_MS.saturating_mul(1 << tried.count.min(ATTEMPTS_MAX));
        let backed_off = tried.count == 0 || now.since_ms(tried.last) >= pause_ms;
        now.since_ms(since) >= FIRST_DELAY_MS && backed_off && tried.count < ATTEMPTS_MAX
    }

    /// Records a repair attempt on a server. Returns whether it is the last one allowed.
    pub fn tried(&mut self, now: Mono, addr: &ServerAddr) -> bool {
        let Some(tried) = self.servers.get_mut(addr) else { return false };
        (tried.count, tried.last) = (tried.count.saturating_add(1), now);
        tried.count >= ATTEMPTS_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{model::action::Action, testing::snapshot::addr};

    #[test]
    fn attempts_are_limited_and_back_off() {
        let planned = || vec![PlannedAction { server: addr("r1"), action: Action::StartReceiver, reason: "a test" }];
        let mut attempts = Attempts::default();
        let mut tried_at = Vec::new();
        for second in 0..2000 {
            let now = Mono(second * 1000);
            for planned in attempts.allowed(now, planned()) {
                tried_at.push((second, attempts.tried(now, &planned.server)));
            }
        }
        assert_eq!(tried_at, [(10, false), (30, false), (70, false), (150, false), (310, true)]);
        // The server has been healthy for a while.
        assert!(attempts.allowed(Mono(2_000_000), Vec::new()).is_empty());
        attempts.allowed(Mono(2_010_000), planned());
        assert_eq!(attempts.allowed(Mono(2_020_000), planned()).len(), 1, "the count of attempts is reset");
    }
}
