//! Labels each pod with the role of its server. The label lags a failover by a few seconds, so routing never uses it.

use serde_json::json;

use super::steps::Executor;
use crate::{
    core::instances::state::{Instance, Membership, State},
    k8s::deadline::CallError,
    v1alpha1::LABEL_ROLE,
};

const PRIMARY: &str = "primary";

fn role(state: &State, instance: &Instance) -> Option<&'static str> {
    let server =
        instance.server.as_ref().filter(|server| server.responds && server.errant.is_none() && !server.stale)?;
    match server.primary {
        true => state.is_serving().then_some(PRIMARY),
        false => (instance.record.membership == Membership::Member).then_some("replica"),
    }
}

/// Updates the role labels that differ. The primary is labeled last, so that two pods never have the role `primary`.
pub(super) async fn update(executor: &Executor<'_>) -> Result<(), CallError> {
    let (state, observed) = (executor.state, executor.observed);
    let mut wanted: Vec<_> = state.instances.iter().map(|instance| (instance.number, role(state, instance))).collect();
    wanted.sort_by_key(|(_, role)| *role == Some(PRIMARY));
    for (number, role) in wanted {
        let differs = observed.roles.get(&number).map(String::as_str) != role;
        let Some(pod) = observed.pods.get(&number).filter(|_| differs && executor.shared.leads()) else { continue };
        executor.patch_pod("label a pod with its role", pod, json!({ "labels": { LABEL_ROLE: role } })).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::{
        super::state::tests::{member, writable_state},
        *,
    };
    use crate::core::instances::state::Errant;

    #[test]
    fn only_a_writable_primary_and_usable_replicas_have_a_role() {
        let mut state = writable_state((1..=6).map(member).collect());
        state.instances[2].record.membership = Membership::Joining;
        state.instances[3].server.as_mut().unwrap().errant = Some(Errant::Kept);
        state.instances[4].server.as_mut().unwrap().responds = false;
        state.instances[5].server.as_mut().unwrap().stale = true;
        let roles: Vec<Option<&str>> = state.instances.iter().map(|instance| role(&state, instance)).collect();
        assert_eq!(roles, [Some("primary"), Some("replica"), None, None, None, None]);
        state.engine.as_mut().unwrap().primary.as_mut().unwrap().writable = false;
        assert_eq!(role(&state, &state.instances[0]), None);
    }
}
