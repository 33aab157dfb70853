//! Bookkeeping for the housekeeping actions that check whether Baton itself wrote a transaction. Such an action also
//! succeeds if a client wrote it, and must then not be repeated.

use std::collections::BTreeMap;

use baton_core::model::{action::Action, id::ServerAddr, time::Mono};

/// Number of failures after which a check is repeated only rarely, and the pause before each such attempt, in
/// milliseconds.
const FAILURES_MAX: u32 = 5;
const RETRY_MS: u64 = 60_000;

/// The latest check of each kind for each server.
#[derive(Debug, Default)]
pub(super) struct OwnChecks {
    latest: BTreeMap<Subject, Check>,
    /// The check that is running on each server.
    running: BTreeMap<ServerAddr, Subject>,
}

/// The server whose transactions are checked, and the name of the action.
type Subject = (ServerAddr, &'static str);

#[derive(Debug)]
struct Check {
    action: Action,
    done: bool,
    failures: u32,
    retry_at: Mono,
}

/// Returns the subject of an action on `server`, or `None` if the action is no such check.
fn subject(server: &ServerAddr, action: &Action) -> Option<Subject> {
    match action {
        Action::AdoptOwnTransactions { from, .. } => Some((from.clone(), action.name())),
        Action::SkipOwnDuplicate { .. } => Some((server.clone(), action.name())),
        _ => None,
    }
}

impl OwnChecks {
    fn find(&self, server: &ServerAddr, action: &Action) -> Option<&Check> {
        self.latest.get(&subject(server, action)?).filter(|check| check.action == *action)
    }

    /// Returns whether an action may start. Only a check that has succeeded or keeps failing may not.
    pub(super) fn allows(&self, now: Mono, server: &ServerAddr, action: &Action) -> bool {
        self.find(server, action).is_none_or(|check| !check.done && check.retry_at <= now)
    }

    /// Returns whether an action is a check that has succeeded.
    pub(super) fn is_done(&self, server: &ServerAddr, action: &Action) -> bool {
        self.find(server, action).is_some_and(|check| check.done)
    }

    /// Forgets the checks of the servers that have left the cluster.
    pub(super) fn retain(&mut self, is_member: impl Fn(&ServerAddr) -> bool) {
        self.latest.retain(|(addr, _), _| is_member(addr));
    }

    /// Notes that an action has started on `server`.
    pub(super) fn started(&mut self, now: Mono, server: &ServerAddr, action: &Action) {
        let Some(subject) = subject(server, action) else { return };
        let failures = self.find(server, action).map_or(0, |check| check.failures);
        self.latest.insert(subject.clone(), Check { action: action.clone(), done: false, failures, retry_at: now });
        self.running.insert(server.clone(), subject);
    }

    /// Notes that the action on `server` has ended.
    pub(super) fn finished(&mut self, now: Mono, server: &ServerAddr, done: bool) {
        let Some(check) = self.running.remove(server).and_then(|subject| self.latest.get_mut(&subject)) else { return };
        (check.done, check.failures) = (done, check.failures.saturating_add(1));
        if check.failures >= FAILURES_MAX {
            check.retry_at = now.plus_ms(RETRY_MS);
        }
    }
}
