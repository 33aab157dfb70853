//! The environment variables of a hook: Baton's own, and orchestrator's, so that existing scripts keep working. For the
//! latter see orchestrator's documentation, "Failure detection" and "Recovery hooks".
//!
//! Every hook gets every variable. Unknown values are empty.

use crate::{
    diagnose::analysis::Code,
    failover::{
        recovery::{FailedRole, Loss, Outcome, Phase, Recovery, RecoveryKind, StepRecord},
        switchover::write_block_ms,
    },
    model::{
        hook::Run,
        id::ServerAddr,
        policy::{Mode, Policy},
    },
};

/// Maximum number of recovery steps in the hook variable `BATON_LOG`. The size of a process environment is limited.
const STEPS_MAX: usize = 100;
/// Maximum length of a failed step's error in `BATON_LOG`, in characters.
const REASON_LEN_MAX: usize = 200;

/// Inputs for the hook variables whose values are not in the `MysqlFailover` record.
#[derive(Debug, Clone, Copy)]
pub struct VariableSource<'a> {
    /// Namespace of the `MysqlCluster`.
    pub namespace: &'a str,
    /// Name of the `MysqlCluster`.
    pub cluster: &'a str,
    /// `spec.domain`, or the result of the domain query on the primary.
    pub domain: &'a str,
    /// The cluster's validated spec.
    pub policy: &'a Policy,
    /// Identity of this operator process.
    pub operator: &'a str,
    /// Replicas of the old primary. Used if the `MysqlFailover` record lists no candidates.
    pub replicas: &'a [ServerAddr],
    /// Display name of the new primary.
    pub successor: &'a str,
    /// The user who requested the failover or switchover.
    pub requested_by: &'a str,
    /// The current wall-clock time, formatted.
    pub time: &'a str,
}

/// Names of the environment variables that describe a recovery to a hook.
pub const NAMES: [&str; 45] = [
    "BATON_EVENT",
    "BATON_HOOK",
    "BATON_NAMESPACE",
    "BATON_CLUSTER",
    "BATON_CLUSTER_NAME",
    "BATON_DOMAIN",
    "BATON_RECORD",
    "BATON_SWITCHOVER",
    "BATON_EPOCH",
    "BATON_ANALYSIS",
    "BATON_REASON",
    "BATON_REQUESTED_BY",
    "BATON_TIME",
    "BATON_MESSAGE",
    "BATON_PHASE",
    "BATON_OLD_PRIMARY",
    "BATON_NEW_PRIMARY",
    "BATON_LOST",
    "BATON_LOST_TRANSACTIONS",
    "BATON_WRITABLE_MS",
    "BATON_WRITE_BLOCK_MS",
    "BATON_LOG",
    "ORC_FAILURE_TYPE",
    "ORC_INSTANCE_TYPE",
    "ORC_IS_MASTER",
    "ORC_IS_CO_MASTER",
    "ORC_FAILURE_DESCRIPTION",
    "ORC_COMMAND",
    "ORC_FAILED_HOST",
    "ORC_FAILED_PORT",
    "ORC_FAILURE_CLUSTER",
    "ORC_FAILURE_CLUSTER_ALIAS",
    "ORC_FAILURE_CLUSTER_DOMAIN",
    "ORC_COUNT_REPLICAS",
    "ORC_REPLICA_HOSTS",
    "ORC_IS_DOWNTIMED",
    "ORC_AUTO_MASTER_RECOVERY",
    "ORC_AUTO_INTERMEDIATE_MASTER_RECOVERY",
    "ORC_ORCHESTRATOR_HOST",
    "ORC_RECOVERY_UID",
    "ORC_IS_SUCCESSFUL",
    "ORC_SUCCESSOR_HOST",
    "ORC_SUCCESSOR_PORT",
    "ORC_SUCCESSOR_ALIAS",
    "ORC_LOST_REPLICAS",
];

/// The variable that identifies a change of the primary in all of its hooks.
pub const CHANGE_ID: &str = "BATON_CHANGE_ID";
/// The variable that is `true` in a test of the hooks, and otherwise `false`.
pub const TEST: &str = "BATON_TEST";
/// The variable that lists the clusters whose primaries have failed on the same host.
pub const AFFECTED_CLUSTERS: &str = "BATON_AFFECTED_CLUSTERS";
/// Name prefix of the variables from `spec.variables`.
pub const USER_PREFIX: &str = "BATON_VAR_";

/// Returns the name under which hooks see a key of `spec.variables`.
pub fn variable_name(key: &str) -> String {
    format!("{USER_PREFIX}{}", key.to_ascii_uppercase().replace(|c: char| !c.is_ascii_alphanumeric(), "_"))
}

/// Returns the names of the variables that every hook gets: [`NAMES`], and those that the hook controller adds.
pub fn built_in() -> impl Iterator<Item = &'static str> {
    NAMES.into_iter().chain([CHANGE_ID, TEST, AFFECTED_CLUSTERS])
}

/// Returns the variables for one hook run, in the order of [`NAMES`].
pub fn variables(about: &VariableSource<'_>, recovery: &Recovery, run: &Run) -> Vec<(&'static str, String)> {
    let values = own(about, recovery, run).into_iter().chain(orchestrator(about, recovery));
    NAMES.into_iter().zip(values).collect()
}

fn text(value: Option<impl ToString>) -> String {
    value.map(|value| value.to_string()).unwrap_or_default()
}

/// Returns the new primary. In a failover, a server that is chosen but not yet writable does not count.
fn successor(recovery: &Recovery) -> Option<&ServerAddr> {
    let named = recovery.new_primary.as_ref().filter(|_| recovery.phase.promoted());
    // A switchover knows its target in advance.
    named.or(recovery.candidate.as_ref().filter(|_| recovery.cause.is_switchover() && !recovery.phase.finished()))
}

fn own(about: &VariableSource<'_>, recovery: &Recovery, run: &Run) -> [String; 22] {
    let (lost, transactions) = match &recovery.lost {
        None => ("", None),
        Some(Loss::None) => ("None", Some(0)),
        Some(Loss::AtLeast(set)) => ("AtLeast", Some(set.count())),
        Some(Loss::Unknown) => ("Unknown", None),
    };
    [
        format!("{:?}", run.on),
        run.hook.clone(),
        about.namespace.to_owned(),
        about.cluster.to_owned(),
        about.policy.cluster_name.clone(),
        about.domain.to_owned(),
        recovery.record.clone(),
        text(recovery.switchover.as_ref().map(|switchover| &switchover.name)),
        recovery.epoch.to_string(),
        recovery.cause.analysis.clone(),
        recovery.cause.reason.clone(),
        about.requested_by.to_owned(),
        about.time.to_owned(),
        recovery.message.clone(),
        format!("{:?}", recovery.phase),
        recovery.old_primary.to_string(),
        text(successor(recovery)),
        lost.to_owned(),
        text(transactions),
        text(recovery.timings.writable),
        text(write_block_ms(recovery)),
        log(recovery),
    ]
}

/// Formats the last `STEPS_MAX` steps of the recovery with their times, one per line, for `BATON_LOG`.
fn log(recovery: &Recovery) -> String {
    let line = |step: &StepRecord| {
        let ended = match &step.outcome {
            Outcome::Done => "done".to_owned(),
            Outcome::Failed(reason) => reason.chars().take(REASON_LEN_MAX).collect(),
        };
        format!("{} ms {} {}: {ended} ({} ms)", step.started_ms, step.server, step.step, step.took_ms)
    };
    let steps = recovery.steps.get(recovery.steps.len().saturating_sub(STEPS_MAX)..).unwrap_or_default();
    steps.iter().map(line).collect::<Vec<_>>().join("\n")
}

fn orchestrator(about: &VariableSource<'_>, recovery: &Recovery) -> [String; 23] {
    let cause = &recovery.cause;
    let code = Code::ALL.iter().find(|code| code.name() == cause.analysis);
    let command = match cause.kind() {
        RecoveryKind::Forced if recovery.candidate.is_some() => "force-master-takeover",
        RecoveryKind::Forced => "force-master-failover",
        RecoveryKind::Switchover => "graceful-master-takeover",
        RecoveryKind::Dead | RecoveryKind::Stalled | RecoveryKind::Reopen => "",
    };
    // orchestrator reports every manual failover or takeover as `DeadMaster`.
    let failure =
        if cause.kind().is_requested() { Some("DeadMaster") } else { code.and_then(|code| code.row().orchestrator) };
    let master = recovery.part == FailedRole::Primary;
    let co_master = code.is_some_and(|code| code.is_about_co_primary());
    let instance = match (co_master, master) {
        (true, _) => "co-master",
        (false, true) => "master",
        (false, false) => "intermediate-master",
    };
    let candidates: Vec<_> = recovery.candidates.iter().map(|candidates| candidates.server.clone()).collect();
    let replicas = if candidates.is_empty() { about.replicas } else { &candidates };
    let list = |servers: &[ServerAddr]| servers.iter().map(ToString::to_string).collect::<Vec<_>>().join(",");
    let successor = successor(recovery);
    let automatic = |mode: Mode| (mode == Mode::Automatic && !about.policy.paused).to_string();
    let old = &recovery.old_primary;
    [
        failure.unwrap_or(&cause.analysis).to_owned(),
        instance.to_owned(),
        (master && !co_master).to_string(),
        co_master.to_string(),
        code.map_or_else(|| cause.reason.clone(), |code| code.description().to_owned()),
        command.to_owned(),
        old.host().to_owned(),
        old.port().to_string(),
        old.to_string(),
        about.policy.cluster_name.clone(),
        about.domain.to_owned(),
        replicas.len().to_string(),
        list(replicas),
        about.policy.maintenance.contains(old).to_string(),
        automatic(about.policy.failover.mode),
        automatic(about.policy.failover.intermediate),
        about.operator.to_owned(),
        recovery.record.clone(),
        recovery.phase.promoted().to_string(),
        text(successor.map(ServerAddr::host)),
        text(successor.map(ServerAddr::port)),
        text(successor.map(|_| about.successor)),
        list(&left_behind(recovery)),
    ]
}

/// Returns the replicas that cannot follow the new primary, and after the recovery also those that it did not reach.
fn left_behind(recovery: &Recovery) -> Vec<ServerAddr> {
    let unreached = recovery
        .pending_replicas
        .iter()
        .filter(|it| recovery.phase == Phase::Succeeded && **it != recovery.old_primary);
    recovery.lost_replicas.iter().chain(unreached).cloned().collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::{
        failover::recovery::{Cause, FORCED, Phase, SWITCHOVER, Switchover},
        model::hook::Event,
        testing::{
            record::recovery,
            snapshot::{addr, policy},
        },
    };

    fn variables_of(recovery: &Recovery, on: Event) -> BTreeMap<&'static str, String> {
        let policy = policy();
        let replicas = [addr("r1"), addr("r2")];
        let about = VariableSource {
            namespace: "prod",
            cluster: "shop",
            domain: "shop.db.example",
            policy: &policy,
            operator: "baton-0",
            replicas: &replicas,
            successor: "second",
            requested_by: "ann",
            time: "2026-06-01T10:00:00Z",
        };
        let all = variables(&about, recovery, &Run { hook: "tell".to_owned(), on });
        assert_eq!(all.len(), NAMES.len(), "{all:?}");
        all.into_iter().collect()
    }

    fn is(variables_of: &BTreeMap<&'static str, String>, wanted: &[(&str, &str)]) {
        for (name, value) in wanted {
            assert_eq!(variables_of.get(name).map(String::as_str), Some(*value), "{name}");
        }
    }

    #[test]
    fn orchestrator_and_baton_variables_describe_the_failover() {
        let mut record = recovery(7, "a", &addr("p"));
        let before_start = variables_of(&record, Event::OnFailureDetection);
        is(
            &before_start,
            &[("ORC_FAILURE_TYPE", "DeadMaster"), ("ORC_COUNT_REPLICAS", "2"), ("ORC_SUCCESSOR_HOST", "")],
        );
        is(&before_start, &[("ORC_IS_SUCCESSFUL", "false"), ("ORC_INSTANCE_TYPE", "master"), ("ORC_COMMAND", "")]);
        record.new_primary = Some(addr("r1"));
        record.phase = Phase::Promoting;
        is(&variables_of(&record, Event::PostFailover), &[("ORC_SUCCESSOR_HOST", ""), ("BATON_NEW_PRIMARY", "")]);
        record.phase = Phase::Writable;
        (record.lost_replicas, record.pending_replicas) = (vec![addr("r2")], vec![addr("r3")]);
        let step = |step: &str, server, started_ms, took_ms, outcome| StepRecord {
            step: step.to_owned(),
            server: addr(server),
            started_ms,
            took_ms,
            outcome,
        };
        record.steps = vec![
            step("Unfence", "r1", 40, 7, Outcome::Done),
            step("Repoint", "r2", 50, 9, Outcome::Failed("gone".to_owned())),
        ];
        let after = variables_of(&record, Event::PostPrimaryFailover);
        is(&after, &[("ORC_SUCCESSOR_HOST", "r1"), ("ORC_SUCCESSOR_PORT", "3306"), ("ORC_SUCCESSOR_ALIAS", "second")]);
        is(&after, &[("ORC_LOST_REPLICAS", "r2:3306"), ("ORC_IS_SUCCESSFUL", "true")]);
        let finished = variables_of(&Recovery { phase: Phase::Succeeded, ..record.clone() }, Event::PostFailover);
        is(&finished, &[("ORC_LOST_REPLICAS", "r2:3306,r3:3306")]);
        is(&after, &[("BATON_EVENT", "PostPrimaryFailover"), ("BATON_HOOK", "tell"), ("BATON_EPOCH", "7")]);
        assert_eq!(after["BATON_LOG"], "40 ms r1:3306 Unfence: done (7 ms)\n50 ms r2:3306 Repoint: gone (9 ms)");
        is(&after, &[("BATON_RECORD", "shop-7"), ("BATON_OLD_PRIMARY", "p:3306"), ("BATON_NEW_PRIMARY", "r1:3306")]);
    }

    #[test]
    fn a_forced_failover_to_a_named_server_is_orchestrators_takeover() {
        let mut record = recovery(7, "a", &addr("p"));
        FORCED.clone_into(&mut record.cause.analysis);
        is(&variables_of(&record, Event::PreFailover), &[("ORC_COMMAND", "force-master-failover")]);
        record.candidate = Some(addr("r2"));
        is(&variables_of(&record, Event::PreFailover), &[("ORC_COMMAND", "force-master-takeover")]);
    }

    #[test]
    fn a_switchover_names_its_target_before_it_begins() {
        let mut record = recovery(7, "a", &addr("p"));
        record.cause = Cause { analysis: SWITCHOVER.to_owned(), server: addr("p"), reason: "kernel".to_owned() };
        record.candidate = Some(addr("r2"));
        record.switchover = Some(Switchover {
            name: "tonight".to_owned(),
            uid: "u".to_owned(),
            max_block_ms: 1000,
            requested_by: "ann".to_owned(),
        });
        let before = variables_of(&record, Event::PreSwitchover);
        is(&before, &[("BATON_NEW_PRIMARY", "r2:3306"), ("BATON_SWITCHOVER", "tonight")]);
        is(&before, &[("ORC_COMMAND", "graceful-master-takeover"), ("ORC_FAILURE_TYPE", "DeadMaster")]);
        is(&before, &[("BATON_REQUESTED_BY", "ann"), ("BATON_TIME", "2026-06-01T10:00:00Z")]);
        record.phase = Phase::Failed;
        is(
            &variables_of(&record, Event::PostUnsuccessfulFailover),
            &[("BATON_NEW_PRIMARY", ""), ("ORC_IS_SUCCESSFUL", "false")],
        );
    }
}
