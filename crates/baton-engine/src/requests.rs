//! Queue of the failovers and switchovers that users request. It tracks local progress separately from the last read of
//! the resources.

use std::collections::BTreeSet;

use baton_core::{
    failover::{
        recovery::{Phase, Recovery},
        request::Request,
        switchover::Checked,
    },
    model::{
        id::{Epoch, ServerAddr},
        time::Mono,
    },
};

/// Backoff after an answer to a failover or switchover request could not be written, in milliseconds.
const RETRY_MS: u64 = 1000;
/// Grace period for checking a switchover, for example after its target was moved, in milliseconds.
const GRACE_MS: u64 = 3000;

/// Open failover and switchover requests as last read, each with this process's progress on it.
#[derive(Debug, Default)]
pub(super) struct Requests {
    open: Vec<OpenRequest>,
    not_before: Mono,
}

#[derive(Debug)]
struct OpenRequest {
    request: Request,
    since: Mono,
    /// Whether the failover or switchover request is being answered, or was answered and reads do not show that yet.
    taken: bool,
    /// Time at which the switchover request was last deferred because it could not start yet.
    postponed_at: Mono,
    /// Names of the failed switchover checks that were already reported. A check that fails intermittently is reported
    /// only once.
    reported: BTreeSet<&'static str>,
}

impl OpenRequest {
    fn new(request: Request, since: Mono) -> Self {
        Self { request, since, taken: false, postponed_at: Mono::default(), reported: BTreeSet::new() }
    }

    /// Returns the deadline until which a switchover's checks are retried.
    fn deadline(&self) -> Mono {
        self.since.plus_ms(self.request.switchover.as_ref().map_or(0, |options| options.patience_ms))
    }
}

impl Requests {
    /// Replaces the queue with the failover and switchover requests read at `now`, keeping the local progress of those
    /// already known.
    pub(super) fn read(&mut self, read: Vec<Request>, now: Mono) {
        let mut known = std::mem::take(&mut self.open);
        for request in read {
            let old = known.iter().position(|open| open.request.uid == request.uid);
            self.open.push(match old.map(|index| known.swap_remove(index)) {
                // The switchover's deadline passed while it could not be answered. Use the newly read request, which
                // reports the expiry as its problem.
                Some(old) if request.problem.is_some() && old.deadline().plus_ms(GRACE_MS) < now => {
                    OpenRequest { request, ..old }
                }
                Some(old) => old,
                None => OpenRequest::new(request, now),
            });
        }
    }

    /// Returns the oldest failover or switchover request that is not being answered, and its age in milliseconds.
    /// Deferred requests come last, the least recently deferred one first.
    pub(super) fn first(&self, now: Mono) -> Option<(&Request, u64)> {
        let open = self.open.iter().filter(|open| !open.taken && now >= self.not_before);
        let open = open.min_by_key(|open| open.postponed_at)?;
        Some((&open.request, now.since_ms(open.since)))
    }

    /// Marks the next failover or switchover request as being answered, and returns it.
    pub(super) fn take(&mut self, now: Mono) -> Option<Request> {
        let uid = self.first(now)?.0.uid.clone();
        self.take_by_uid(&uid)
    }

    /// Marks the failover or switchover request with this UID as being answered and returns it, if it is still open.
    pub(super) fn take_by_uid(&mut self, uid: &str) -> Option<Request> {
        let open = self.open.iter_mut().find(|open| !open.taken && open.request.uid == uid)?;
        open.taken = true;
        Some(open.request.clone())
    }

    /// Defers the next switchover request, which cannot start yet, to the end of the queue.
    ///
    /// Takes and returns the request if its status should report why it waits. That is the case if a failed check was
    /// not reported before, and more than `GRACE_MS` remain until the deadline.
    pub(super) fn postpone(&mut self, now: Mono, checked: &Checked) -> Option<Request> {
        let uid = self.first(now)?.0.uid.clone();
        let open = self.open.iter_mut().find(|open| open.request.uid == uid)?;
        open.postponed_at = now;
        let failed = checked.checks.iter().filter(|check| !check.passed).map(|check| check.name);
        let before = open.reported.len();
        open.reported.extend(failed);
        if open.reported.len() == before || open.deadline() <= now.plus_ms(GRACE_MS) {
            return None;
        }
        open.taken = true;
        Some(open.request.clone())
    }

    /// Returns the failover or switchover request with this UID to the queue, for example after its reason for waiting
    /// was reported.
    pub(super) fn requeue(&mut self, uid: &str) {
        self.open.iter_mut().filter(|open| open.request.uid == uid).for_each(|open| open.taken = false);
    }

    /// Checks whether any queued request is a switchover, including those that are being answered.
    pub(super) fn has_switchover(&self) -> bool {
        self.open.iter().any(|open| open.request.switchover.is_some())
    }

    /// Checks whether the failover or switchover request with this UID exists and is not being answered.
    pub(super) fn is_open(&self, uid: &str) -> bool {
        self.open.iter().any(|open| !open.taken && open.request.uid == uid)
    }

    /// Returns the server that the failover or switchover request with this UID asks to promote.
    pub(super) fn candidate(&self, uid: &str) -> Option<ServerAddr> {
        self.open.iter().find(|open| open.request.uid == uid)?.request.candidate.clone()
    }

    /// Extends the deadline of the switchover request with this UID, so that at least `GRACE_MS` remain for it to
    /// start.
    pub(super) fn extend_deadline(&mut self, uid: &str, now: Mono) {
        for open in self.open.iter_mut().filter(|open| open.request.uid == uid) {
            let patience_ms = open.request.switchover.as_ref().map_or(0, |options| options.patience_ms);
            open.since = open.since.max(Mono(now.0.saturating_sub(patience_ms.saturating_sub(GRACE_MS))));
        }
    }

    /// Pins each waiting request to `primary` and `epoch`, unless it states others. Gives those whose primary has been
    /// replaced a problem, with which they are refused. `primary` is `None` while a recovery may be changing it.
    pub(super) fn expire_outdated(&mut self, primary: Option<&ServerAddr>, epoch: Epoch, last: Option<&Recovery>) {
        let waiting = self.open.iter_mut().filter(|open| !open.taken && open.request.problem.is_none());
        for OpenRequest { request, .. } in waiting {
            request.seen.pin(primary, epoch);
            request.problem = request.seen.outdated(primary, last).map(|refusal| ("PrimaryUnchanged", refusal));
        }
    }

    /// Requeues the failover or switchover request with this UID after a failed attempt to answer it, and pauses the
    /// queue for `RETRY_MS`.
    pub(super) fn retry_later(&mut self, uid: &str, now: Mono) {
        self.open.iter_mut().filter(|open| open.request.uid == uid).for_each(|open| open.reported.clear());
        self.requeue(uid);
        self.not_before = now.plus_ms(RETRY_MS);
    }

    /// Handles the end of a recovery that a user request triggered. If its MysqlFailover record is still `Pending`, the
    /// recovery never started and the request is requeued.
    pub(super) fn ended(&mut self, record: &Recovery, now: Mono) {
        let triggered = |request: &Request| match &record.switchover {
            Some(switchover) => request.uid == switchover.uid,
            None => record.cause.is_forced() && request.switchover.is_none() && request.record == record.record,
        };
        let uid = self.open.iter().find(|open| triggered(&open.request)).map(|open| open.request.uid.clone());
        if let Some(uid) = uid.filter(|_| record.phase == Phase::Pending) {
            self.retry_later(&uid, now);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use baton_core::failover::switchover::SwitchoverOptions;

    fn request(record: &str, uid: &str) -> Request {
        Request {
            requested_by: String::new(),
            record: record.to_owned(),
            uid: uid.to_owned(),
            server: None,
            candidate: None,
            reason: "a drill".to_owned(),
            skip_hooks: false,
            seen: Default::default(),
            gone: Vec::new(),
            problem: None,
            switchover: None,
        }
    }

    fn first(requests: &Requests, now: u64) -> Option<(String, u64)> {
        requests.first(Mono(now)).map(|(request, open_ms)| (request.record.clone(), open_ms))
    }

    #[test]
    fn stale_read_does_not_requeue_a_request_that_is_being_answered() {
        let mut requests = Requests::default();
        requests.read(vec![request("a", "1"), request("b", "2")], Mono(10));
        assert_eq!(first(&requests, 15), Some(("a".to_owned(), 5)));
        assert_eq!(requests.take(Mono(15)).map(|request| request.uid), Some("1".to_owned()));
        requests.read(vec![request("a", "1"), request("b", "2")], Mono(20));
        assert_eq!(first(&requests, 30), Some(("b".to_owned(), 20)));
        requests.read(vec![request("a", "3")], Mono(40));
        assert_eq!(first(&requests, 40), Some(("a".to_owned(), 0)), "another object of the same name");
    }

    fn switchover(record: &str, uid: &str, patience_ms: u64) -> Request {
        let options = SwitchoverOptions { dry_run: false, max_block_ms: 3000, patience_ms };
        Request { switchover: Some(options), ..request(record, uid) }
    }

    #[test]
    fn deferred_switchover_blocks_no_other_request_and_reports_each_reason_once() {
        let lags = |name| Checked::refused(name, "");
        let mut requests = Requests::default();
        requests.read(vec![switchover("a", "1", 60_000), switchover("b", "2", 3000)], Mono(0));
        let reported = requests.postpone(Mono(10), &lags("TargetCaughtUp"));
        assert_eq!(reported.map(|request| request.uid), Some("1".to_owned()));
        assert_eq!(
            requests.postpone(Mono(20), &lags("TargetCaughtUp")),
            None,
            "b is too close to its deadline to report the wait"
        );
        requests.requeue("1");
        assert_eq!(first(&requests, 30), Some(("a".to_owned(), 30)), "a was postponed before b");
        assert_eq!(requests.postpone(Mono(30), &lags("TargetCaughtUp")), None, "the failed check was already reported");
        assert_eq!(first(&requests, 40), Some(("b".to_owned(), 40)));
        requests.take_by_uid("2");
        assert!(requests.postpone(Mono(50), &lags("PrimaryHealthy")).is_some());
    }

    #[test]
    fn unanswered_switchover_expires_after_its_deadline_and_grace_period() {
        let mut requests = Requests::default();
        requests.read(vec![switchover("a", "1", 5000)], Mono(0));
        let late = || Request { problem: Some(("InTime", "late".to_owned())), ..switchover("a", "1", 3000) };
        requests.read(vec![late()], Mono(5001));
        assert_eq!(requests.first(Mono(5001)).unwrap().0.problem, None, "the grace period allows one more check");
        requests.read(vec![late()], Mono(8001));
        assert_eq!(requests.first(Mono(8001)).unwrap().0.problem, late().problem);
    }

    #[test]
    fn waiting_request_is_refused_after_the_primary_has_changed() {
        let [first, second] = ["db-1:3306", "db-2:3306"].map(|text| text.parse::<ServerAddr>().unwrap());
        let problem = |requests: &Requests| requests.first(Mono(10)).unwrap().0.problem.as_ref().map(|it| it.0);
        let mut requests = Requests::default();
        requests.read(vec![request("a", "1")], Mono(0));
        requests.expire_outdated(Some(&first), Epoch(1), None);
        // The request as read from the API server names no primary.
        requests.read(vec![request("a", "1")], Mono(10));
        requests.expire_outdated(None, Epoch(1), None);
        assert_eq!(problem(&requests), None);
        requests.expire_outdated(Some(&second), Epoch(1), None);
        assert_eq!(problem(&requests), Some("PrimaryUnchanged"));
    }

    #[test]
    fn renewed_request_gets_more_time_and_keeps_its_queue_position() {
        let mut requests = Requests::default();
        requests.read(vec![request("a", "1"), request("b", "2")], Mono(0));
        requests.extend_deadline("1", Mono(500));
        assert_eq!(first(&requests, 510), Some(("a".to_owned(), 10)));
        assert_eq!(requests.take_by_uid("1").map(|request| request.record), Some("a".to_owned()));
        assert_eq!((requests.take_by_uid("1"), requests.is_open("1"), requests.is_open("2")), (None, false, true));
    }

    #[test]
    fn request_is_retried_after_a_backoff_if_answering_it_failed() {
        let mut requests = Requests::default();
        requests.read(vec![request("a", "1")], Mono(0));
        requests.take(Mono(0));
        requests.retry_later("1", Mono(100));
        assert_eq!(first(&requests, 100), None);
        assert_eq!(first(&requests, 100 + RETRY_MS), Some(("a".to_owned(), 100 + RETRY_MS)));
    }
}
