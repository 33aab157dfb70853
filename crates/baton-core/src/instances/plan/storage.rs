//! Expands volumes, and finds those that must be replaced to match the spec.

use super::{Plan, Step};
use crate::instances::{
    cause::{Cause, Problem},
    state::{Claim, Instance, State},
};

/// Usage at which a volume is expanded automatically, in percent.
const GROW_PERCENT: u32 = 80;
/// Multiple to which an automatically grown size is rounded up, in bytes.
const GRAIN: u64 = 64 << 20;
/// Space that a new instance needs besides the data, for its temporary server, in bytes.
const SCRATCH: u64 = 256 << 20;

/// Requests more space for each claim that is smaller than the spec or nearly full.
pub(super) fn expand(state: &State, plan: &mut Plan) {
    for instance in state.active() {
        let Some(claim) = instance.claim.as_ref().filter(|claim| claim.bound && claim.expandable) else { continue };
        let volume = instance.report.as_ref().and_then(|report| report.volume);
        // The file system shows the new size later than the claim does.
        let resized = |total: u64| claim.capacity >= claim.requested && total >= claim.requested / 20 * 17;
        let crowded = volume.is_some_and(|volume| volume.used_percent() >= GROW_PERCENT && resized(volume.total));
        let size = claim.requested.max(claim.capacity);
        let grown = size.saturating_add(size / 4).div_ceil(GRAIN).saturating_mul(GRAIN);
        let wanted = if crowded { grown.min(state.spec.grow_to) } else { 0 }.max(state.spec.size);
        if wanted > size && !is_outdated(state, instance) {
            plan.steps.push(Step::Expand(instance.number, wanted));
        }
    }
}

/// Checks whether an instance's claim cannot be changed to match the spec, or is being deleted.
pub(super) fn is_outdated(state: &State, instance: &Instance) -> bool {
    let spec = &state.spec;
    instance.claim.as_ref().is_some_and(|claim: &Claim| {
        let other_class =
            if spec.class.is_some() { claim.class != spec.class } else { !claim.bound && !claim.default_class };
        let stuck = claim.requested.max(claim.capacity) < spec.size && !(claim.expandable && claim.bound);
        claim.deleting || other_class || stuck || claim.requested > spec.grow_to
    })
}

/// Checks that the data fits into a new volume.
///
/// # Errors
/// The spec asks for a smaller volume, which the data would fill.
pub(super) fn check_fit(state: &State) -> Result<(), Problem> {
    let size = size_for_new_claim(state);
    let shrinks = |instance: &Instance| instance.claim.as_ref().is_some_and(|claim| claim.requested > size);
    if !state.primary_instance().is_some_and(shrinks) || needed(state) <= size {
        return Ok(());
    }
    let message = "the data does not fit into a new volume; increase spec.instances.storage.size";
    Err(Problem::new(Cause::VolumeTooSmall, message))
}

/// Returns the size of a new claim in bytes: that of the spec, or more if the data has outgrown it.
pub fn size_for_new_claim(state: &State) -> u64 {
    // A user or an autoresizer may have enlarged the primary's claim beyond the spec.
    let kept = state.primary_instance().filter(|primary| !is_outdated(state, primary));
    let limit = kept.and_then(|primary| primary.claim.as_ref()).map_or(0, |claim| claim.capacity);
    needed(state).div_ceil(GRAIN).saturating_mul(GRAIN).min(limit.max(state.spec.grow_to)).max(state.spec.size)
}

fn needed(state: &State) -> u64 {
    let volume = state.primary_instance().and_then(|instance| instance.report.as_ref()?.volume);
    volume.map_or(0, |volume| volume.used().saturating_add(volume.used() / 10).saturating_add(SCRATCH))
}
