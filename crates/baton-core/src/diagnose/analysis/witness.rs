//! Evaluates what each replica shows about a source that does not respond to the operator. A failover needs this second
//! opinion (design.md, "Deciding", 2 and 3).

use super::{
    Context,
    evidence::{Evidence, receiver},
    source_test,
};
use crate::model::{
    id::ServerAddr,
    observation::{Channel, FailureKind, Observation, Receiver},
    snapshot::{ServerState, contact::failed_again},
    time::Mono,
};

/// Time after a source stops responding during which a replica is not accepted as a witness, if that replica already
/// failed to connect while the source was alive. In milliseconds.
const PARTITION_MS: u64 = 10_000;
/// Longest useful heartbeat interval, in milliseconds. With a longer one, waiting for a missed heartbeat would take too
/// long.
pub(super) const HEARTBEAT_MS_MAX: u64 = 10_000;
/// Time that a restarted receiver is given to connect, in milliseconds.
const CONNECT_MS: u64 = 2000;

/// The evidence of one replica about its source.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Verdict {
    /// The replica received something from the source after the failure began.
    InContact,
    /// No conclusion yet: the replica's latest probe is too old, or the source has not been quiet for long enough.
    Waiting,
    /// The receiver runs, but heartbeats are off or too rare to show whether the source is alive.
    NoHeartbeats,
    /// The replica receives nothing, but the cause need not be the source. For example, a user stopped the receiver.
    NoEvidence,
    /// The replica lost its connection in this failure, or its heartbeats are overdue.
    Lost,
    /// The replica does not respond to probes.
    Absent,
}

/// The verdict of one replica, with its evidence.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Witness {
    pub(super) verdict: Verdict,
    pub(super) evidence: Evidence,
}

/// The unresponsive source, with the start of its failure and the time when it last proved to be alive.
#[derive(Debug, Clone, Copy)]
pub(super) struct Suspect<'a> {
    pub(super) addr: &'a ServerAddr,
    pub(super) since: Mono,
    pub(super) alive_at: Option<Mono>,
}

/// Returns what each direct replica of the unresponsive source shows about that source.
pub(super) fn collect(cx: &Context<'_>, suspect: Suspect<'_>) -> Vec<Witness> {
    let replicas = cx.topology.replicas(suspect.addr);
    let states = replicas.filter_map(|addr| Some((addr, cx.snapshot.servers.get(addr)?)));
    states.map(|(addr, state)| evaluate_replica(cx, suspect, addr, state)).collect()
}

fn evaluate_replica(cx: &Context<'_>, suspect: Suspect<'_>, addr: &ServerAddr, state: &ServerState) -> Witness {
    let Some(seen) = state.answering() else {
        let failed = Evidence::of_failure(addr, state).into_iter().next();
        let evidence = failed.unwrap_or_else(|| Evidence::new(addr, cx.snapshot.at, "has not been probed yet"));
        return Witness { verdict: Verdict::Absent, evidence };
    };
    // If a replica has several channels to the source, any channel that still receives decides the verdict.
    let channels = cx.channels_to(seen, suspect.addr);
    let verdicts = channels.map(|channel| evaluate_channel(cx, suspect, state, seen, channel));
    let (verdict, description) = verdicts
        .min_by_key(|(verdict, _)| *verdict)
        .unwrap_or((Verdict::NoEvidence, "has no replication channel to the unresponsive server".to_owned()));
    Witness { verdict, evidence: Evidence::new(addr, seen.at, description) }
}

fn evaluate_channel(
    cx: &Context<'_>,
    suspect: Suspect<'_>,
    state: &ServerState,
    seen: &Observation,
    channel: &Channel,
) -> (Verdict, String) {
    let known = state.hearing.get(&channel.name).copied().unwrap_or_default();
    let back = state.back_at.filter(|back| *back > suspect.since);
    if seen.at < suspect.since {
        return (Verdict::Waiting, "has not been probed since its source stopped responding".to_owned());
    }
    let contact_since_failure = known.heard_after >= Some(suspect.since);
    if channel.receiver == Receiver::Running {
        let heard_at = known.heard_at.unwrap_or(seen.at).max(cx.snapshot.watching_since).max(back.unwrap_or_default());
        // Measure up to the start of the probe, because a slow probe may show the state at that time.
        let by_heartbeats = running(cx, channel, seen.began().since_ms(heard_at), contact_since_failure);
        let undecided = matches!(by_heartbeats.0, Verdict::NoHeartbeats | Verdict::Waiting);
        let by_test = source_test::verdict(suspect, state, channel, &cx.policy.detection);
        return by_test.filter(|_| undecided).unwrap_or(by_heartbeats);
    }
    let receiver_state = receiver(channel);
    if contact_since_failure && known.lost_at.is_none() && channel.receiver == Receiver::Connecting {
        return (
            Verdict::InContact,
            format!(
                "got an error from its source after the failure began, which shows that the source is running, and \
                 {receiver_state}"
            ),
        );
    }
    let slack_ms = cx.policy.detection.answer_ms;
    if let Some(back) = back
        && known.lost_at <= Some(back)
        && !failed_again(channel, seen.at, back, slack_ms)
    {
        return (
            Verdict::NoEvidence,
            format!("{receiver_state}, but was itself unreachable until recently, which may be the cause"),
        );
    }
    if partitioned_earlier(cx, suspect, seen, channel, known.trying_since) {
        return (
            Verdict::NoEvidence,
            format!("{receiver_state}, but already failed to connect while its source was still running"),
        );
    }
    let in_this_failure = |at: Option<Mono>| at.is_some_and(|at| Some(at.plus_ms(slack_ms)) >= suspect.alive_at);
    if in_this_failure(known.lost_at) || failed_again(channel, seen.at, suspect.since, slack_ms) {
        return (Verdict::Lost, format!("lost the connection to its source and {receiver_state}"));
    }
    let left_at = known.left_at.filter(|_| channel.receiver == Receiver::Connecting && in_this_failure(known.left_at));
    // A reconnect that began before the failure may be an ordinary restart, and gets extra time. One that began later
    // means that the receiver lost the source, or that Baton restarted it as a test.
    let connect_ms = if left_at < Some(suspect.since) { slack_ms.max(CONNECT_MS) } else { slack_ms };
    match left_at {
        // A receiver that was just restarted also shows `Connecting` until it has connected.
        Some(left) if seen.at.since_ms(left) < connect_ms => {
            (Verdict::Waiting, format!("{receiver_state}, but too briefly to show that its source is down"))
        }
        Some(_) => (Verdict::Lost, format!("lost the connection to its source and {receiver_state}")),
        None if channel.receiver == Receiver::Stopped && known.lost_at.is_none() => {
            (Verdict::NoEvidence, format!("{receiver_state}, which was not stopped by the failure of its source"))
        }
        None => (Verdict::NoEvidence, format!("{receiver_state}, which does not show whether its source is down")),
    }
}

fn running(cx: &Context<'_>, channel: &Channel, quiet_ms: u64, contact_since_failure: bool) -> (Verdict, String) {
    let interval_ms = channel.heartbeat_interval_ms.filter(|interval_ms| *interval_ms > 0);
    match interval_ms {
        Some(interval_ms) if quiet_ms >= cx.policy.detection.silence_ms(interval_ms) => (
            Verdict::Lost,
            format!(
                "has received nothing from its source for {quiet_ms} ms, although a heartbeat is due every \
                 {interval_ms} ms"
            ),
        ),
        _ if contact_since_failure => (
            Verdict::InContact,
            "received events or heartbeats from its source after the source stopped responding to probes".to_owned(),
        ),
        Some(interval_ms) if interval_ms <= HEARTBEAT_MS_MAX => (
            Verdict::Waiting,
            format!(
                "has a running receiver thread that has been idle for only {quiet_ms} ms, too short to show that its \
                 source is down"
            ),
        ),
        Some(interval_ms) => (
            Verdict::NoHeartbeats,
            format!(
                "has a running receiver thread, but a heartbeat every {interval_ms} ms is too rare to show whether \
                 its source is down"
            ),
        ),
        None => (
            Verdict::NoHeartbeats,
            "has a running receiver thread, but no heartbeats that would show whether its source is down".to_owned(),
        ),
    }
}

/// Returns whether the network between the replica and the source was already broken before this failure. That is
/// assumed if the receiver had been reconnecting for longer than one attempt takes while the source was still alive.
///
/// Returns false if the source refuses connections, because its process is then gone. Also returns false once the
/// source has been unresponsive for `PARTITION_MS`, because its host may have failed gradually.
fn partitioned_earlier(
    cx: &Context<'_>,
    suspect: Suspect<'_>,
    seen: &Observation,
    channel: &Channel,
    trying_since: Option<Mono>,
) -> bool {
    let failure = cx.snapshot.servers.get(suspect.addr).and_then(|state| state.failure.as_ref());
    let silent = failure.is_some_and(|failure| failure.kind != FailureKind::Refused);
    let attempt_s = channel.connect_retry_s.saturating_add(seen.settings.net_timeout_s);
    let attempt_ms = attempt_s.saturating_mul(1000).saturating_add(cx.policy.detection.answer_ms);
    let tried = trying_since.map(|since| since.plus_ms(attempt_ms));
    let recent = cx.snapshot.at.since_ms(suspect.since) < PARTITION_MS;
    silent && recent && tried.is_some() && tried <= suspect.alive_at
}

#[cfg(test)]
mod tests {
    use crate::{
        diagnose::analysis::{Analysis, analyse},
        model::observation::{FailureKind, Receiver, ThreadError},
        testing::snapshot::{Cluster, policy},
    };

    /// Probes `probes` times, 500 ms apart, with a new failed connection attempt of the replica before each probe.
    /// Returns whether the analysis then calls for a failover.
    fn tries(cluster: &mut Cluster, probes: u32) -> bool {
        for attempt in 0..probes {
            let channel = &mut cluster.server("r1").observation.channels[0];
            channel.receiver = Receiver::Connecting;
            channel.receiver_error = Some(ThreadError { code: 2003, message: format!("{probes}, attempt {attempt}") });
            cluster.advance(500);
            cluster.look();
        }
        fails_over(cluster)
    }

    fn fails_over(cluster: &Cluster) -> bool {
        analyse(&cluster.snapshot, &policy()).iter().any(Analysis::calls_for_failover)
    }

    /// The replica reports a new error with each attempt, but the cause is the network between it and the source.
    #[test]
    fn replica_cut_off_before_the_failure_is_no_evidence_at_first() {
        for (before, kind, probes, dead) in [
            (2, FailureKind::Silent, 3, true),
            (40, FailureKind::Silent, 3, false),
            (40, FailureKind::Silent, 22, true),
            (40, FailureKind::Refused, 3, true),
        ] {
            let mut cluster = Cluster::primary_and_replicas(1);
            cluster.look();
            assert!(!tries(&mut cluster, before));
            cluster.fail("p", kind);
            assert_eq!(tries(&mut cluster, probes), dead, "{kind:?} for {probes} probes after {before}");
        }
    }

    #[test]
    fn a_receiver_that_was_restarted_before_the_failure_has_time_to_connect() {
        let mut cluster = Cluster::primary_and_replicas(1);
        cluster.look();
        cluster.server("r1").observation.channels[0].receiver = Receiver::Connecting;
        cluster.look();
        cluster.fail("p", FailureKind::Silent);
        for (probes, dead) in [(3, false), (1, true)] {
            for _ in 0..probes {
                cluster.advance(500);
                cluster.look();
            }
            assert_eq!(fails_over(&cluster), dead, "{probes}");
        }
    }
}
