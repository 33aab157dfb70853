//! Predicts and describes what Baton would do if a given server died now (what-if analysis). The prediction calls the
//! real decision code, so this module has no failover rules of its own.

use std::collections::BTreeSet;

use crate::{
    cluster_state::ClusterState,
    decide::{Decision, Next, cause, decide, primary},
    dry_run,
    facts::{Desired, Facts, History},
};
use baton_core::{
    diagnose::analysis::{Analysis, Code, analyse},
    failover::{candidate, hook, recovery::FailedRole},
    maintain::relocation,
    model::{
        gtid::GtidSet,
        hook::Event,
        id::{Epoch, ServerAddr},
        policy::Policy,
        snapshot::Snapshot,
    },
    report::{
        prediction::{FailurePrediction, Fate, Finding, PredictedAction, PredictedHook},
        reason::Reason,
        server_death,
        status::ClusterView,
    },
};

/// Cluster state before and after the simulated failure.
struct WhatIf<'a> {
    cluster_state: &'a ClusterState,
    view: &'a ClusterView,
    server: &'a ServerAddr,
    after: Snapshot,
    decided: Decision,
    /// Analyses of the snapshot after the failure.
    analyses: Vec<Analysis>,
}

/// Predicts what would happen if the `mysqld` process of `server` ended now.
///
/// # Errors
/// Returns a message if the cluster has not been probed yet, or if `server` is not one of its servers.
pub fn predict_failure(cluster_state: &ClusterState, server: &ServerAddr) -> Result<FailurePrediction, String> {
    let view = cluster_state.view.as_ref().ok_or("the cluster has not been probed yet")?;
    let found = view.servers.iter().find(|one| one.addr == *server);
    let role = found.ok_or_else(|| format!("{server} is not a server of this cluster"))?.role;
    let known = (view.epoch, view.readers.as_ref());
    let (after, decided) = decide_without_requests(
        &cluster_state.policy,
        &cluster_state.history,
        known,
        server_death::after(&cluster_state.snapshot, server),
    );
    let analyses = analyse(&after, &cluster_state.policy);
    let what_if = WhatIf { cluster_state, view, server, after, decided, analyses };
    let base = FailurePrediction {
        server: server.clone(),
        role,
        does: PredictedAction::Nothing,
        reason: String::new(),
        message: String::new(),
        would_promote: None,
        lost: None,
        analyses: what_if.new_analyses(),
        candidates: Vec::new(),
        replicas: Vec::new(),
        hooks: Vec::new(),
        clients: Vec::new(),
        notes: Vec::new(),
    };
    Ok(match cluster_state.snapshot.primary.as_ref() == Some(server) {
        true => what_if.primary_fails(&base),
        false => what_if.replica_fails(&base),
    })
}

/// Returns what a reconcile pass would decide for `snapshot` without any user request, given the epoch and the previous
/// set of read replicas. Also returns the snapshot with its primary updated.
pub fn decide_without_requests(
    policy: &Policy,
    history: &History,
    (epoch, readers): (Epoch, Option<&BTreeSet<ServerAddr>>),
    mut snapshot: Snapshot,
) -> (Snapshot, Decision) {
    snapshot.primary = primary(&snapshot, policy, history);
    let desired = Desired::new(policy.clone(), None, epoch);
    let facts = Facts {
        desired: &desired,
        history,
        epoch,
        opening: false,
        request: None,
        recovering: None,
        relocations: &history.relocations,
        readers,
    };
    let decision = decide(&snapshot, &facts);
    (snapshot, decision)
}

impl WhatIf<'_> {
    /// Returns the analyses that the failure would add.
    fn new_analyses(&self) -> Vec<Finding> {
        let before = analyse(&self.cluster_state.snapshot, &self.cluster_state.policy);
        let new =
            |analysis: &&Analysis| !before.iter().any(|old| old.code == analysis.code && old.server == analysis.server);
        let found = |analysis: &Analysis| Finding {
            code: analysis.code.name().to_owned(),
            server: analysis.server.clone(),
            message: analysis.code.description().to_owned(),
        };
        self.analyses.iter().filter(new).map(found).collect()
    }

    fn primary_fails(&self, base: &FailurePrediction) -> FailurePrediction {
        let readiness = &self.decided.view.readiness;
        let predict = |reason: &str, message: String| FailurePrediction {
            reason: reason.to_owned(),
            message,
            candidates: readiness.candidates.clone(),
            notes: self.privilege_notes(),
            ..base.clone()
        };
        if let Some(message) = self.running_recovery() {
            return predict("Recovering", message);
        }
        let analysis = match &self.decided.next {
            _ if !readiness.begins() && readiness.reason != Reason::NotProven => {
                return predict(readiness.reason.name(), readiness.message.clone());
            }
            Next::Failover(analysis) => analysis,
            _ if self.view.is_standby() => return predict(Reason::NotProven.name(), readiness.message.clone()),
            _ => return predict(Reason::NotProven.name(), self.missing_evidence()),
        };
        let (policy, epoch) = (&self.cluster_state.policy, self.view.epoch.next());
        match dry_run::predict_promotion(&self.after, policy, cause(analysis), epoch) {
            Ok((promoted, set)) => FailurePrediction {
                does: PredictedAction::FailsOver,
                lost: readiness.lost.clone(),
                replicas: self.replica_outcomes(&promoted, &set),
                hooks: self.hooks(FailedRole::Primary, analysis),
                notes: self.privilege_notes().into_iter().chain(self.cooldown_note()).collect(),
                would_promote: Some(promoted),
                ..predict(readiness.reason.name(), readiness.message.clone())
            },
            Err(reason) => {
                predict("Waits", format!("a failover would start but then wait, with no writable primary; {reason}"))
            }
        }
    }

    fn running_recovery(&self) -> Option<String> {
        let busy = self.view.recovering.is_some() || self.cluster_state.history.unfinished.is_some();
        busy.then(|| "another recovery is in progress and must finish first".to_owned())
    }

    /// Explains why the failure would not trigger a failover.
    fn missing_evidence(&self) -> String {
        let about = self.analyses.iter().find(|analysis| analysis.server == *self.server);
        let saw = about
            .into_iter()
            .flat_map(|analysis| &analysis.evidence)
            .map(|seen| format!("{} {}", seen.server, seen.saw));
        let saw: Vec<_> = saw.collect();
        if saw.is_empty() { format!("no replica could confirm that {} is down", self.server) } else { saw.join("; ") }
    }

    /// Predicts what would happen to each replica of the primary, except the promoted one.
    fn replica_outcomes(&self, promoted: &ServerAddr, set: &GtidSet) -> Vec<Fate> {
        let answering = |addr: &ServerAddr| self.after.answering(addr);
        let fate = |addr: &ServerAddr| match (answering(addr), answering(promoted)) {
            _ if let Some(reason) = self.cluster_state.policy.exclusion_reason(addr) => {
                format!("would not be changed: {reason}")
            }
            (Some(seen), Some(source)) => match candidate::cannot_follow(seen, source, &source.total().union(set)) {
                Some(reason) => format!("could not replicate from the new primary: {reason}"),
                None => format!("would replicate from {promoted}"),
            },
            _ => format!("does not respond; would replicate from {promoted} once it is back, if possible"),
        };
        let replicas = self.after.replicas_of(self.server).into_iter().filter(|(addr, _)| *addr != promoted);
        replicas.map(|(addr, _)| Fate { server: addr.clone(), fate: fate(addr) }).collect()
    }

    fn hooks(&self, part: FailedRole, analysis: &Analysis) -> Vec<PredictedHook> {
        let wanted = &self.cluster_state.policy.hooks;
        let runs = hook::plan(wanted, part, &cause(analysis)).into_iter();
        let runs = runs.filter(|run| run.on != Event::PostUnsuccessfulFailover);
        runs.map(|run| PredictedHook { may_refuse: hook::gates(wanted, &run), hook: run.hook, on: run.on }).collect()
    }

    /// Returns a note if the cooldown would block a failover of an unresponsive host. An unresponsive host may only be
    /// partitioned, whereas a refused connection proves that the process ended.
    fn cooldown_note(&self) -> Option<String> {
        let now = &self.view.readiness;
        let message = &now.message;
        (now.reason == Reason::Blocked).then(|| {
            format!("if the host stopped responding instead, the cooldown would block the failover: {message}")
        })
    }

    /// Returns a note for each server where missing privileges may make a recovery step fail.
    fn privilege_notes(&self) -> Vec<String> {
        let lacking = self.analyses.iter().filter(|analysis| analysis.code == Code::MissingRights);
        let note = |analysis: &Analysis| {
            let saw: Vec<_> = analysis.evidence.iter().map(|seen| seen.saw.as_str()).collect();
            format!("recovery steps may fail, because {} {}", analysis.server, saw.join("; "))
        };
        lacking.map(note).collect()
    }

    fn replica_fails(&self, base: &FailurePrediction) -> FailurePrediction {
        let repair_plan = &self.decided.repair_plan;
        let begun = repair_plan.begin.as_ref().filter(|(analysis, _)| analysis.server == *self.server);
        let primary = self.after.primary.as_ref();
        let primary_unchanged = primary
            .map_or("the primary is unknown".to_owned(), |primary| format!("{primary} would remain the primary"));
        let base = FailurePrediction { notes: self.consequences(), ..base.clone() };
        let predict =
            |reason: &str, message: String| FailurePrediction { reason: reason.to_owned(), message, ..base.clone() };
        match begun {
            _ if let Some(message) = self.running_recovery() => predict("Recovering", message),
            Some((analysis, plan)) if repair_plan.free => FailurePrediction {
                does: PredictedAction::MovesReplicas,
                replicas: plan.orphans.iter().map(relocation_outcome).collect(),
                hooks: self.hooks(FailedRole::IntermediatePrimary, analysis),
                ..predict(
                    Reason::Ready.name(),
                    format!("{primary_unchanged}; the replicas of {} would be relocated", self.server),
                )
            },
            Some(_) if self.cluster_state.policy.paused => {
                predict(Reason::Paused.name(), "no replica would be relocated because the cluster is paused".to_owned())
            }
            Some(_) => {
                predict("Busy", "the replicas would be relocated only after more urgent work on the primary".to_owned())
            }
            None => match repair_plan.reasons.get(self.server) {
                Some(reason) => predict("HeldBack", format!("{primary_unchanged}; {reason}")),
                None if repair_plan.lost.contains(self.server) => match &repair_plan.begin {
                    Some((first, _)) => predict(
                        "Busy",
                        format!("{primary_unchanged}; the replicas of {} would be relocated first", first.server),
                    ),
                    None => predict(
                        "HeldBack",
                        format!("{primary_unchanged}; no replica of the failed server could be relocated"),
                    ),
                },
                None => predict(Reason::NothingToDo.name(), primary_unchanged),
            },
        }
    }

    /// Describes how the server's failure would change durability, failover readiness and read routing.
    fn consequences(&self) -> Vec<String> {
        let (before, after) = (self.view, &self.decided.view);
        let mut notes = Vec::new();
        if before.durable != after.durable {
            notes.push(format!("durability afterward: {}", after.durable.message));
        }
        let readiness = |view: &ClusterView| (view.readiness.ready, view.readiness.would_promote.clone());
        if readiness(before) != readiness(after) {
            notes.push(format!("if the primary then failed too: {}", after.readiness.message));
        }
        let reads =
            |readers: &Option<BTreeSet<ServerAddr>>| readers.as_ref().is_some_and(|all| all.contains(self.server));
        if reads(&before.readers) && !reads(&after.readers) {
            let left: Vec<_> = after.readers.iter().flatten().map(ToString::to_string).collect();
            let left = if left.is_empty() { "no replica".to_owned() } else { left.join(", ") };
            notes.push(format!("read traffic would be routed to {left}"));
        }
        notes
    }
}

fn relocation_outcome((addr, fate): (&ServerAddr, &relocation::Fate)) -> Fate {
    let fate = match fate {
        relocation::Fate::Moves(source) => format!("would replicate from {source}"),
        relocation::Fate::Waits(reason) => format!("would be relocated later: {reason}"),
        relocation::Fate::Absent(reason) | relocation::Fate::Lost(reason) => {
            format!("would not be relocated: {reason}")
        }
    };
    Fate { server: addr.clone(), fate }
}
