//! Gives new instances their data, and admits instances to the replication topology.

use std::collections::BTreeSet;

use super::{Plan, Step, rollout};
use crate::{
    instances::{
        cause::{Cause, Problem},
        protocol::Phase,
        role::Role,
        state::{Data, Instance, Membership, Server, State},
    },
    maintain::rebuild::donor::can_clone,
    model::id::ServerAddr,
};

/// Time for which the start of a stopped cluster waits for a faulty instance, in milliseconds.
const START_WAIT_MS: u64 = 30_000;

/// Adds running instances to the failover engine's topology, and makes those that have caught up full members.
pub(super) fn admit(state: &State, plan: &mut Plan) {
    if state.spec.standalone && !has_members(state) {
        return admit_all(state, plan);
    }
    // A read-only primary needs full members as semi-sync replicas before it can become writable. They cannot catch up
    // first, because only the recovery that makes the primary writable starts their replication.
    let needed = state.spec.standalone && state.primary().is_some() && !state.is_serving();
    let ready =
        |server: &Server| server.primary || server.caught_up || needed && server.responds && server.errant.is_none();
    for instance in &state.instances {
        let caught_up = instance.server.as_ref().is_some_and(ready);
        let stays = plan.records.get(&instance.number).is_some_and(|record| record.membership != Membership::Leaving);
        match instance.record.membership {
            Membership::Pending if stays && is_started(instance) => plan.set_membership(instance, Membership::Joining),
            Membership::Joining if caught_up => plan.set_membership(instance, Membership::Member),
            _ => {}
        }
    }
}

/// Checks whether the engine knows any instance. An instance that is removed before it had data does not count.
pub(super) fn has_members(state: &State) -> bool {
    let known =
        |instance: &Instance| instance.record.membership != Membership::Pending && instance.record.version.is_some();
    state.instances.iter().any(known)
}

/// Checks whether `mysqld` runs and the claim is annotated as having data. No client can write to a volume before that
/// annotation, so a volume that is annotated as empty is safe to initialize or delete.
fn is_started(instance: &Instance) -> bool {
    instance.is(Phase::Running) && instance.claim.as_ref().is_some_and(|claim| matches!(claim.data, Data::Of(_)))
}

/// Admits all instances with data in one status update, so that the engine never picks the primary from a subset.
///
/// Any of them may have the last commits. The planner therefore waits for an instance that does not start, unless the
/// persisted set of semi-sync replicas lets the engine prove that the instance is not needed. A standby needs
/// no proof, because its source has every commit.
fn admit_all(state: &State, plan: &mut Plan) {
    let with_data: Vec<_> = state.active().filter(|one| one.had_data() && one.claim.is_some()).collect();
    let may_skip = state.has_membership || state.is_standby();
    let dispensable = |instance: &Instance| may_skip && plan.fault_age_ms(instance) >= Some(START_WAIT_MS);
    let complete = with_data.iter().all(|instance| is_started(instance) || dispensable(instance));
    if complete && with_data.iter().any(|instance| is_started(instance)) {
        with_data.into_iter().for_each(|instance| plan.set_membership(instance, Membership::Member));
    }
}

/// Checks whether the cluster may be initialized with a new first server.
///
/// # Errors
/// The cluster has had data, which an empty server must not replace, or the spec names existing accounts.
pub(super) fn may_initialize(state: &State) -> Result<(), Problem> {
    let was_used = state.had_primary || state.retained > 0 || state.is_standby();
    if was_used && state.role != Role::Copying || state.instances.iter().any(Instance::had_data) {
        let message = "no instance has the cluster's data, and Baton does not replace it with an empty database; \
             restore the volumes, or delete the MysqlCluster and its PersistentVolumeClaims to start again";
        return Err(Problem::new(Cause::DataLost, message));
    }
    if state.spec.has_credentials {
        let message = "spec.credentials names existing accounts, but the cluster has no servers; remove it to create a \
             new database, or list the existing servers";
        return Err(Problem::new(Cause::InvalidSpec, message));
    }
    Ok(())
}

/// Checks whether an instance has data, or is creating the first server.
pub(super) fn holds_data(instance: &Instance, plan: &Plan) -> bool {
    let lost = plan.has_fault(instance, Cause::DataLost);
    let reported = instance.report.as_ref().is_some_and(|report| report.has_data);
    !lost && (instance.had_data() || reported || instance.is(Phase::Bootstrapping))
}

/// Creates the first server, or clones a donor into each instance that waits for data.
pub(super) fn provide_data(state: &State, plan: &mut Plan) {
    if !state.spec.standalone || state.instances.iter().any(|instance| holds_data(instance, plan)) {
        return clone_donors(state, plan);
    }
    if let Err(problem) = may_initialize(state) {
        return plan.report(problem);
    }
    // Always the lowest number, so that a repeated plan cannot initialize a second server. A leaving instance may have
    // been initialized, so it counts until its claim is deleted.
    let first = state.instances.first().filter(|instance| instance.record.membership != Membership::Leaving);
    let first = first.filter(|instance| state.role != Role::Undecided && waits_for_data(state, instance, plan));
    plan.steps.extend(first.map(|instance| Step::Bootstrap(instance.number)));
}

fn waits_for_data(state: &State, instance: &Instance, plan: &Plan) -> bool {
    let unchanged = plan.records.get(&instance.number) == Some(&instance.record);
    rollout::has_current_pod(state, instance) && unchanged && instance.is(Phase::Waiting) && !instance.had_data()
}

fn clone_donors(state: &State, plan: &mut Plan) {
    let Some(engine) = &state.engine else { return };
    let Some(primary) = &engine.primary else { return };
    // A donor serves one clone at a time.
    let cloning = state.instances.iter().filter(|instance| instance.is(Phase::Cloning));
    let mut busy: BTreeSet<_> = cloning.filter_map(last_donor).collect();
    let waiting: Vec<_> = state.active().filter(|instance| waits_for_data(state, instance, plan)).collect();
    for instance in waiting {
        let Some(version) = instance.image_version() else { continue };
        let fitting: Vec<_> = engine.donors.iter().filter(|(_, donor)| can_clone(*donor, version)).collect();
        if fitting.is_empty() && !can_clone(primary.version, version) {
            let message = format!(
                "{}: the image has MySQL {version}, which cannot clone MySQL {}; use an image with the primary's version",
                state.name_of(instance),
                primary.version
            );
            plan.faults.insert(instance.number, Problem::new(Cause::UnsupportedVersion, message));
        }
        let failed = last_donor(instance);
        let free = fitting.into_iter().map(|(donor, _)| donor).filter(|donor| !busy.contains(*donor));
        if let Some(donor) = free.min_by_key(|donor| Some(*donor) == failed.as_ref()).cloned() {
            busy.insert(donor.clone());
            plan.steps.push(Step::Clone(instance.number, donor));
        }
    }
}

fn last_donor(instance: &Instance) -> Option<ServerAddr> {
    instance.report.as_ref()?.clone.as_ref()?.donor.parse().ok()
}
