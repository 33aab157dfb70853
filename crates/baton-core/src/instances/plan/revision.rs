//! Decides whether the spec's image and options may reach a server.

use super::{Plan, Step, join, rollout};
use crate::{
    instances::{
        cause::{Cause, Problem},
        settings,
        state::{Check, Instance, Membership, Revision, State},
        upgrade,
    },
    model::version::Version,
};

/// Sets the plan's target if the spec's revision has passed its checks. Also handles the instances that have a claim
/// but no revision: each gets the target, or is removed again.
pub(super) fn accept(state: &State, plan: &mut Plan) {
    match checked(state, plan) {
        Ok(target) => plan.target = target,
        Err(problem) => plan.report(problem),
    }
    let target = plan.target.clone();
    for instance in state.active().filter(|instance| state.revision_of(instance).is_none()) {
        if state.is_serving() && join::has_members(state) && instance.record.membership == Membership::Pending {
            // The instance was removed from the status, but its claim was not marked as retained.
            plan.set_membership(instance, Membership::Leaving);
        } else if let Some(target) = target.as_ref().filter(|target| !rollout::is_too_new(instance, target)) {
            plan.set_revision(instance, &target.name);
        }
    }
}

/// Returns the spec's revision with its version, or `None` while its check runs.
fn checked(state: &State, plan: &mut Plan) -> Result<Option<Revision>, Problem> {
    let target = state.spec.target.clone()?;
    if !state.instances.iter().any(Instance::had_data) {
        // There is no data to harm, and the managers check the image and the options themselves.
        return Ok(Some(target));
    }
    let version = match (known_version(state, &target), &state.check) {
        (Some(version), _) | (None, &Check::Passed(version)) => version,
        (None, Check::Failed(problem)) => return Err(problem.clone()),
        (None, Check::Running) => return Ok(None),
        (None, Check::Absent) => {
            plan.steps.push(Step::Check);
            return Ok(None);
        }
    };
    check_change(state, &target, version)?;
    Ok(Some(Revision { version: Some(version), ..target }))
}

/// Returns the MySQL version of the target's image, if a check pod or a server has already accepted the target's
/// options.
fn known_version(state: &State, target: &Revision) -> Option<Version> {
    let same = |revision: &&Revision| revision.image == target.image && revision.config == target.config;
    let checked = state.revisions.values().filter(same).find_map(|revision| revision.version);
    let runs = |instance: &&Instance| state.revision_of(instance).filter(same).is_some();
    let accepted =
        checked.or_else(|| state.instances.iter().filter(runs).find_map(|instance| instance.record.version))?;
    // A tag such as `mysql:8.0` moves to newer patch releases, which a recreated pod may have pulled.
    let has_image = |instance: &&Instance| {
        let revision = state.revision_of(instance).filter(|revision| revision.image == target.image);
        revision.zip(instance.pod.as_ref()).is_some_and(|(revision, pod)| pod.hash == revision.pod_hash)
    };
    Some(state.instances.iter().filter(has_image).filter_map(Instance::image_version).fold(accepted, Version::max))
}

fn check_change(state: &State, target: &Revision, version: Version) -> Result<(), Problem> {
    let with_data = || state.active().filter(|instance| instance.had_data());
    let mut revisions = with_data().filter_map(|instance| state.revision_of(instance));
    let inherited: settings::Config =
        with_data().filter_map(|instance| instance.report.as_ref()).flat_map(|it| it.inherited.clone()).collect();
    if let Some(option) = revisions.find_map(|it| settings::changed_immutable(&it.config, &target.config, &inherited)) {
        let message = format!("spec.instances.config.{option} cannot change after the servers were created");
        return Err(Problem::new(Cause::InvalidConfig, message));
    }
    // The primary's version decides, because replicas that are newer than the image are replaced by clones. Without a
    // primary, any instance may be needed, so the newest version decides.
    let primary = state.primary().map(|primary| primary.version);
    let newest = primary.or_else(|| with_data().filter_map(Instance::version).max());
    let oldest = with_data().filter_map(Instance::version).min();
    newest.into_iter().try_for_each(|from| upgrade::check(from, version, &target.image))?;
    oldest
        .filter(|from| *from < version)
        .into_iter()
        .try_for_each(|from| upgrade::check(from, version, &target.image))?;
    let accounts = state.primary_instance().and_then(|instance| instance.report.as_ref());
    let accounts = accounts.map_or(&[][..], |report| &report.native_password_accounts);
    newest.into_iter().try_for_each(|from| upgrade::check_accounts(from, version, &target.config, accounts))
}

/// Returns the revision that an instance's pod was created from. It differs from the assigned one during an update.
fn running<'a>(state: &'a State, instance: &Instance) -> Option<&'a Revision> {
    let assigned = state.revision_of(instance);
    let of_pod = |revision: &&Revision| instance.pod.as_ref().is_some_and(|pod| pod.hash == revision.pod_hash);
    assigned.into_iter().chain(state.revisions.values()).find(of_pod).or(assigned)
}

/// Returns the name of the revision for an instance that has no data yet. A clone needs the donor's version, so such an
/// instance starts with the primary's image and is updated afterward.
pub(super) fn for_new_instance(state: &State, plan: &Plan) -> Option<String> {
    let primary = state.primary_instance().and_then(|instance| running(state, instance));
    let target = plan.target.as_ref().filter(|target| primary.is_none_or(|primary| primary.image == target.image));
    let has_source = !state.spec.standalone || primary.is_some() || !state.instances.iter().any(Instance::had_data);
    target.or(primary).filter(|_| has_source).map(|revision| revision.name.clone())
}
