//! The operator's part of the rule.

use super::{Marked, Replacement, Verdict};
use crate::{
    diagnose::quarantine::doubt_of_record,
    failover::recovery::Recovery,
    model::{
        observation::Observation,
        snapshot::{ServerState, Snapshot},
    },
    rules::{Rule, holds},
};

/// Time for which a crashed primary waits for a failover to begin, in milliseconds. Clients have no primary meanwhile.
const BEGIN_MS: u64 = 5000;
/// Number of probe timeouts for which it waits, if that is longer. A slow detection tier needs more time to begin.
const BEGIN_TIMEOUTS: u64 = 5;
/// Time for which it waits for a failover that is not blocked, in milliseconds.
const RUN_MS: u64 = 300_000;

/// State of the recovery that is not finished.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Failover {
    /// No recovery has begun.
    Absent,
    /// A failover runs.
    Running,
    /// A cooldown or something else blocks the failover, or another kind of recovery runs. These may be waiting for this
    /// very server.
    Waiting,
}

/// The inputs of a verdict.
#[derive(Debug, Clone, Copy)]
pub struct Inputs<'a> {
    /// The crashed server.
    pub server: &'a Marked,
    /// Time for which it has waited, in milliseconds.
    pub waited_ms: u64,
    /// The timeout of a probe, in milliseconds.
    pub answer_ms: u64,
    /// The latest probe results.
    pub snapshot: &'a Snapshot,
    /// The latest recovery that replaced the primary.
    pub last: Option<&'a Recovery>,
    /// The recovery that is not finished.
    pub failover: Failover,
}

/// Decides what a server does that has crashed as the primary.
pub fn verdict(inputs: &Inputs<'_>) -> Verdict {
    let refusal = match replacement(inputs) {
        Ok(replacement) => return Verdict::Rewind(replacement),
        Err(refusal) => refusal,
    };
    match inputs.failover {
        Failover::Running if inputs.waited_ms < RUN_MS => Verdict::Wait,
        // The probes and the record can lag behind the crash, and behind the end of the failover.
        Failover::Absent if inputs.waited_ms < BEGIN_MS.max(inputs.answer_ms.saturating_mul(BEGIN_TIMEOUTS)) => {
            Verdict::Wait
        }
        _ => Verdict::Start(refusal.to_owned()),
    }
}

/// Returns the failover that has replaced the server, or the reason why its transactions must stay.
fn replacement(inputs: &Inputs<'_>) -> Result<Replacement, &'static str> {
    let Marked { uuid, epoch } = inputs.server;
    let replaced = |record: &&Recovery| {
        let is_later_failover = record.epoch.0 > *epoch && !record.cause.is_switchover();
        let is_its_own = record.phase.promoted() && record.old_primary_uuid.as_ref() == Some(uuid);
        (is_later_failover || !holds(Rule::RewindIsLater)) && (is_its_own || !holds(Rule::RewindReplaced))
    };
    let record = inputs.last.filter(replaced).ok_or("no failover has replaced it")?;
    if let Some(doubt) = doubt_of_record(record).filter(|_| holds(Rule::RewindLossless)) {
        return Err(doubt);
    }
    let primary = new_primary(inputs, record).ok_or("the primary that replaced it is not writable")?;
    let promoted = record
        .promoted_set
        .as_ref()
        .filter(|promoted| primary.executed.contains(promoted) || !holds(Rule::RewindPromotedSet));
    if !promoted.ok_or("the primary has lost transactions since the failover")?.contains(&primary.purged)
        && holds(Rule::RewindHasLogs)
    {
        return Err("the primary has purged binary logs that it needs");
    }
    let is_this = |state: &&ServerState| state.last.as_ref().is_some_and(|seen| seen.identity.uuid == *uuid);
    let has_committed = |state: &ServerState| {
        state.loose || state.last.as_ref().is_some_and(|seen| !primary.executed.contains(&seen.executed))
    };
    if holds(Rule::RewindUnseen) && inputs.snapshot.servers.values().filter(is_this).any(has_committed) {
        return Err("it has committed transactions that the primary lacks");
    }
    let (replaced, server) = (inputs.server.clone(), record.old_primary.to_string());
    Ok(Replacement { replaced, record: record.record.clone(), server, on_primary: primary.executed.clone() })
}

/// Returns the server that `record` has promoted, if it is still the writable primary. It has then applied its relay log.
fn new_primary<'a>(inputs: &Inputs<'a>, record: &Recovery) -> Option<&'a Observation> {
    let addr = inputs.snapshot.primary.as_ref().filter(|addr| record.new_primary.as_ref() == Some(*addr))?;
    let seen = inputs.snapshot.servers.get(addr)?.answering()?;
    ((seen.settings.writable() || !holds(Rule::RewindWritable)) && seen.identity.uuid != inputs.server.uuid)
        .then_some(seen)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        failover::recovery::{Phase, SWITCHOVER},
        model::gtid::GtidSet,
        testing::{
            record::lossless_failover,
            snapshot::{Cluster, addr},
        },
    };

    /// A cluster in which a lossless failover has replaced `r1` by `p`.
    struct Case {
        snapshot: Snapshot,
        record: Recovery,
        uuid: String,
        answer_ms: u64,
    }

    impl Case {
        fn new() -> Self {
            let (snapshot, mut record) = (Cluster::primary_and_replicas(2).look(), lossless_failover("r1", "p"));
            let uuid = snapshot.last(&addr("r1")).unwrap().identity.uuid.clone();
            record.old_primary_uuid = Some(uuid.clone());
            record.promoted_set = Some(snapshot.last(&addr("p")).unwrap().executed.clone());
            Self { snapshot, record, uuid, answer_ms: 500 }
        }

        fn seen(&mut self, name: &str) -> &mut Observation {
            self.snapshot.servers.get_mut(&addr(name)).unwrap().last.as_mut().unwrap()
        }

        fn verdict(&self, failover: Failover, waited_ms: u64) -> Verdict {
            verdict(&Inputs {
                server: &Marked { uuid: self.uuid.clone(), epoch: 6 },
                waited_ms,
                answer_ms: self.answer_ms,
                snapshot: &self.snapshot,
                last: Some(&self.record),
                failover,
            })
        }
    }

    type Change = fn(&mut Case);

    fn other() -> GtidSet {
        "99999999-9999-9999-9999-999999999999:1".parse().unwrap()
    }

    #[test]
    fn each_condition_alone_prevents_a_rewind() {
        assert!(matches!(Case::new().verdict(Failover::Absent, 0), Verdict::Rewind(it) if it.record == "shop-7"));
        let changes: [(&str, Change); 15] = [
            ("no failover", |case| case.record.epoch.0 = 6),
            ("no failover", |case| case.record.cause.analysis = SWITCHOVER.to_owned()),
            ("no failover", |case| case.record.phase = Phase::Promoting),
            ("no failover", |case| case.record.old_primary_uuid = None),
            ("lossless semi-sync", |case| case.record.lossless = false),
            ("were stopped", |case| case.record.steps.clear()),
            ("every confirmed write", |case| case.record.lost = None),
            ("not writable", |case| case.record.new_primary = Some(addr("r2"))),
            ("not writable", |case| case.snapshot.primary = None),
            ("not writable", |case| case.seen("p").settings.read_only = true),
            ("not writable", |case| case.seen("p").identity.uuid = case.uuid.clone()),
            ("has lost", |case| case.record.promoted_set = Some(other())),
            ("has purged", |case| case.seen("p").purged = other()),
            ("has committed", |case| case.seen("r1").executed = other()),
            ("has committed", |case| case.snapshot.servers.get_mut(&addr("r1")).unwrap().loose = true),
        ];
        for (reason, change) in changes {
            let mut case = Case::new();
            change(&mut case);
            let verdict = case.verdict(Failover::Absent, BEGIN_MS);
            assert!(matches!(&verdict, Verdict::Start(why) if why.contains(reason)), "{reason}: {verdict:?}");
        }
    }

    #[test]
    fn server_waits_only_while_a_failover_can_replace_it() {
        let mut case = Case::new();
        case.record.old_primary_uuid = None;
        let waits = |failover, waited_ms| case.verdict(failover, waited_ms) == Verdict::Wait;
        assert!(waits(Failover::Absent, 0) && waits(Failover::Running, BEGIN_MS));
        assert!(
            !waits(Failover::Absent, BEGIN_MS) && !waits(Failover::Running, RUN_MS) && !waits(Failover::Waiting, 0)
        );
        case.answer_ms = 2000;
        assert_eq!(
            [9999, 10_000].map(|waited_ms| case.verdict(Failover::Absent, waited_ms) == Verdict::Wait),
            [true, false]
        );
    }
}
