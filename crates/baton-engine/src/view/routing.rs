//! Determines the servers to which write and read traffic should be routed. The routing controllers use the result, in
//! addition to the routing that a failover does itself.

use std::collections::BTreeSet;

use crate::facts::Facts;
use baton_core::{
    diagnose::readers::{self, ReaderInputs},
    failover::recovery::{Phase, Recovery},
    model::{id::ServerAddr, quarantine::Quarantined, snapshot::Snapshot, topology::Topology},
    report::status::Writer,
};

/// Returns the phase of the running recovery, and its MysqlFailover record if known. The executor may be another
/// process.
fn running_recovery<'a>(facts: &'a Facts<'_>) -> Option<(Phase, Option<&'a Recovery>)> {
    if let Some(record) = facts.recovering {
        return Some((record.phase, Some(record)));
    }
    let name = facts.history.unfinished.as_ref()?;
    let phase = facts.history.past.iter().find(|past| past.name == *name).map_or(Phase::Fencing, |past| past.phase);
    Some((phase, facts.history.last.as_ref().filter(|last| last.record == *name)))
}

/// Checks whether the running recovery is a switchover.
fn is_switchover(facts: &Facts<'_>) -> bool {
    facts.recovering.map_or(facts.history.switching, |record| record.cause.is_switchover())
}

/// Returns the server to which write traffic should be routed, if any.
pub(super) fn writer(snapshot: &Snapshot, facts: &Facts<'_>, primary: Option<&ServerAddr>) -> Option<Writer> {
    let accepts = |addr: &ServerAddr| {
        let seen = snapshot.answering(addr);
        seen.map(|seen| seen.settings.writable())
    };
    match running_recovery(facts) {
        // A pending recovery changes nothing until its hooks have agreed.
        Some((Phase::Pending, _)) | None => {}
        // In a switchover, clients keep writing to the old primary until the new one is ready, and again if the
        // switchover is aborted.
        Some((phase, record))
            if !phase.promoted()
                && is_switchover(facts)
                && record.is_none_or(|record| record.new_primary.is_none()) =>
        {
            let server = record.map(|record| &record.old_primary).or(primary)?.clone();
            return (accepts(&server) == Some(true)).then_some(Writer { server, epoch: facts.epoch, sure: false });
        }
        Some((phase, record)) => {
            let record = record?;
            let server = record.new_primary.clone()?;
            // The recovery's phase does not advance while a Service cannot be updated. That must not keep the other
            // routing methods from pointing to a writable new primary.
            let promoted = phase.promoted() || record.timings.writable.is_some() && accepts(&server) == Some(true);
            return promoted.then_some(Writer { server, epoch: record.epoch, sure: true });
        }
    }
    let server = primary?.clone();
    let others = || snapshot.servers.keys().filter(|addr| **addr != server);
    match accepts(&server) {
        Some(true) => Some(Writer { server, epoch: facts.epoch, sure: running_recovery(facts).is_none() }),
        Some(false) => None,
        // A primary that Baton cannot reach may still serve clients. Keep them there unless another server is writable.
        None if others().any(|addr| accepts(addr) == Some(true)) => None,
        None => Some(Writer { server, epoch: facts.epoch, sure: false }),
    }
}

/// Returns the servers to which read traffic may be routed, or `None` if that is not known yet.
pub(super) fn readers(
    snapshot: &Snapshot,
    facts: &Facts<'_>,
    topology: &Topology,
    quarantined: &[Quarantined],
) -> Option<BTreeSet<ServerAddr>> {
    let moving = running_recovery(facts).is_some();
    let policy = &facts.desired.policy;
    let mut found = readers::readers(&ReaderInputs { snapshot, topology, policy, quarantined, moving }, facts.readers)?;
    if found.is_empty() && policy.reading.uses_primary {
        found.extend(readable_primary(snapshot, facts));
    }
    Some(found)
}

/// Returns the server that takes the writes, or else a read-only primary that no other server may be ahead of.
fn readable_primary(snapshot: &Snapshot, facts: &Facts<'_>) -> Option<ServerAddr> {
    let primary = snapshot.primary.as_ref();
    writer(snapshot, facts, primary).map(|writer| writer.server).or_else(|| {
        let seen = snapshot.answering(primary?)?;
        let has_rival = snapshot.servers.values().filter_map(|it| it.answering()).any(|it| it.settings.writable());
        let is_failing_over = running_recovery(facts).is_some() && !is_switchover(facts);
        primary.filter(|_| !seen.settings.offline_mode && !has_rival && !is_failing_over).cloned()
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::facts::{Desired, History};
    use baton_core::{
        failover::{
            cooldown::Past,
            recovery::{SWITCHOVER, Timings},
        },
        model::{id::Epoch, observation::FailureKind},
        testing::{
            record::recovery,
            snapshot::{Cluster, addr, policy},
        },
    };

    /// Returns the host name of the write target and its `sure` flag, while this process executes `record`.
    fn write_target(cluster: &mut Cluster, record: Option<&Recovery>, history: &History) -> Option<(String, bool)> {
        let (snapshot, desired) = (cluster.look(), Desired::new(policy(), None, Epoch(7)));
        let facts = Facts {
            desired: &desired,
            history,
            epoch: Epoch(7),
            opening: false,
            request: None,
            recovering: record,
            relocations: &[],
            readers: None,
        };
        let found = writer(&snapshot, &facts, snapshot.primary.as_ref());
        found.map(|writer| (writer.server.host().to_owned(), writer.sure))
    }

    /// Returns the host names of the servers for reads.
    fn read_targets(cluster: &mut Cluster, record: Option<&Recovery>, uses_primary: bool) -> Option<String> {
        let (snapshot, mut desired) = (cluster.look(), Desired::new(policy(), None, Epoch(7)));
        desired.policy.reading.uses_primary = uses_primary;
        let facts = Facts {
            desired: &desired,
            history: &History::default(),
            epoch: Epoch(7),
            opening: false,
            request: None,
            recovering: record,
            relocations: &[],
            readers: None,
        };
        let found = readers(&snapshot, &facts, &Topology::of(&snapshot), &[])?;
        Some(found.iter().map(ServerAddr::host).collect())
    }

    #[test]
    fn readers_get_the_primary_while_no_replica_is_left() {
        assert_eq!(read_targets(&mut Cluster::primary_and_replicas(0), None, true).unwrap(), "p");
        let mut cluster = Cluster::primary_and_replicas(1);
        assert_eq!(read_targets(&mut cluster, None, true).unwrap(), "r1");
        cluster.server("r1").observation.channels[0].seconds_behind = None;
        assert_eq!(read_targets(&mut cluster, None, true).unwrap(), "p");
        assert_eq!(read_targets(&mut cluster, None, false).unwrap(), "");
        cluster.server("p").observation.settings.super_read_only = true;
        let mut record = Recovery { phase: Phase::Fencing, ..recovery(7, "a", &addr("p")) };
        assert_eq!(read_targets(&mut cluster, Some(&record), true).unwrap(), "", "the primary is being replaced");
        record.cause.analysis = SWITCHOVER.to_owned();
        assert_eq!(read_targets(&mut cluster, Some(&record), true).unwrap(), "p");
    }

    fn past(record: &Recovery, phase: Phase) -> Past {
        let name = record.record.clone();
        Past { name, phase, age_ms: 0, acknowledged: false, made: None, old: None, reopened: false }
    }

    fn is(name: &str, sure: bool) -> Option<(String, bool)> {
        Some((name.to_owned(), sure))
    }

    #[test]
    fn clients_stay_with_a_primary_that_only_baton_cannot_reach() {
        let (mut cluster, none) = (Cluster::primary_and_replicas(2), History::default());
        assert_eq!(write_target(&mut cluster, None, &none), is("p", true));
        cluster.fail("p", FailureKind::Silent);
        assert_eq!(write_target(&mut cluster, None, &none), is("p", false));
        // Another operator has promoted `r1`, and this operator cannot read that failover's record.
        cluster.server("r1").observation.settings.read_only = false;
        cluster.server("r1").observation.settings.super_read_only = false;
        assert_eq!(write_target(&mut cluster, None, &none), None);
    }

    #[test]
    fn failover_routes_writes_nowhere_from_fencing_until_the_new_primary_is_writable() {
        let (mut cluster, none) = (Cluster::primary_and_replicas(2), History::default());
        let mut record = recovery(7, "a", &addr("p"));
        record.phase = Phase::Pending;
        assert_eq!(
            write_target(&mut cluster, Some(&record), &none),
            is("p", false),
            "a hook may still veto the failover"
        );
        record.phase = Phase::Fencing;
        assert_eq!(write_target(&mut cluster, Some(&record), &none), None);
        (record.phase, record.new_primary) = (Phase::Promoting, Some(addr("r1")));
        record.timings = Timings { writable: Some(400), ..Timings::default() };
        assert_eq!(write_target(&mut cluster, Some(&record), &none), None, "the new primary was fenced again");
        cluster.server("r1").observation.settings.read_only = false;
        cluster.server("r1").observation.settings.super_read_only = false;
        assert_eq!(write_target(&mut cluster, Some(&record), &none), is("r1", true), "the Service cannot be updated");
    }

    /// The switchover target may have to catch up first, and an aborted switchover must not drop client connections.
    #[test]
    fn in_a_switchover_clients_stay_until_writes_stop() {
        let (mut cluster, none) = (Cluster::primary_and_replicas(2), History::default());
        let mut record = recovery(7, "a", &addr("p"));
        (record.phase, record.cause.analysis) = (Phase::Fencing, SWITCHOVER.to_owned());
        let past = past(&record, Phase::Fencing);
        let elsewhere = History {
            past: vec![past],
            unfinished: Some(record.record.clone()),
            switching: true,
            ..History::default()
        };
        for (record, history) in [(Some(&record), &none), (None, &elsewhere)] {
            cluster.server("p").observation.settings.super_read_only = false;
            assert_eq!(write_target(&mut cluster, record, history), is("p", false));
            cluster.server("p").observation.settings.super_read_only = true;
            assert_eq!(write_target(&mut cluster, record, history), None);
        }
        cluster.server("p").observation.settings.super_read_only = false;
        record.new_primary = Some(addr("r1"));
        assert_eq!(write_target(&mut cluster, Some(&record), &none), None);
    }

    #[test]
    fn routing_follows_the_record_of_another_executor() {
        let mut cluster = Cluster::primary_and_replicas(2);
        let record = Recovery { new_primary: Some(addr("r1")), ..recovery(7, "a", &addr("p")) };
        let history = |phase| {
            let past = past(&record, phase);
            let last = phase.promoted().then(|| Recovery { phase, ..record.clone() });
            History { past: vec![past], unfinished: Some(record.record.clone()), last, ..History::default() }
        };
        assert_eq!(write_target(&mut cluster, None, &history(Phase::Pending)), is("p", false));
        assert_eq!(write_target(&mut cluster, None, &history(Phase::Promoting)), None);
        assert_eq!(write_target(&mut cluster, None, &history(Phase::Writable)), is("r1", true));
    }
}
