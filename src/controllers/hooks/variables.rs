//! Collects the variables of one hook run.

use jiff::Timestamp;

use super::{HookContext, poll::Purpose, unrecorded::event_id};
use crate::{
    controllers::{model::desired::Desired, shared::per_host},
    core::{
        failover::{
            hook,
            hook::variables::{AFFECTED_CLUSTERS, CHANGE_ID, TEST, VariableSource},
            recovery::{Phase, Recovery},
        },
        model::{
            hook::{Event, Run},
            id::ServerAddr,
        },
    },
    k8s::jobs,
};

/// Returns the variables for one hook run, from the current state of the cluster.
pub(super) fn variables<'a>(
    context: &HookContext,
    desired: &'a Desired,
    recovery: &Recovery,
    run: &Run,
    purpose: Purpose,
) -> Vec<(&'a str, String)> {
    let imagined = (purpose != Purpose::Real).then(|| imagined(recovery, run.on));
    let recovery = imagined.as_ref().unwrap_or(recovery);
    let view = context.view.borrow();
    let view = view.as_ref();
    let servers = || view.iter().flat_map(|view| &view.servers);
    let replicas = servers().filter(|server| server.source.as_ref() == Some(&recovery.old_primary));
    let replicas: Vec<ServerAddr> = replicas.map(|server| server.addr.clone()).collect();
    let new = recovery.new_primary.as_ref().or(recovery.candidate.as_ref());
    let successor = servers().find(|server| Some(&server.addr) == new).and_then(|server| server.alias.clone());
    let queried = view.and_then(|view| view.domain.as_deref());
    let about = VariableSource {
        namespace: &context.key.namespace,
        cluster: &context.key.name,
        domain: desired.domain.as_deref().or(queried).unwrap_or_default(),
        policy: &desired.policy,
        operator: &context.shared.identity,
        replicas: &replicas,
        successor: successor.as_deref().unwrap_or_default(),
        requested_by: recovery.switchover.as_ref().map_or("", |request| &request.requested_by),
        time: &Timestamp::now().strftime("%Y-%m-%dT%H:%M:%SZ").to_string(),
    };
    let mut variables = hook::variables::variables(&about, recovery, run);
    variables.extend([(CHANGE_ID, change_id(desired, recovery)), (TEST, imagined.is_some().to_string())]);
    let host = recovery.old_primary.host();
    let affected = per_host::affected(&context.shared.clusters.borrow(), &context.key, host, Timestamp::now());
    variables.push((AFFECTED_CLUSTERS, affected.join(",")));
    variables.extend(desired.hooks.variables.iter().map(|(name, value)| (name.as_str(), value.clone())));
    variables
}

/// Returns the value that is the same in all hooks of one change. It includes a UID, so it never repeats.
fn change_id(desired: &Desired, recovery: &Recovery) -> String {
    let change = match (&recovery.switchover, recovery.record.as_str()) {
        (Some(_), _) | (_, "") => event_id(recovery),
        (None, record) => format!("{record}/{}", recovery.epoch),
    };
    jobs::name(&format!("{}/{change}", desired.uid), &desired.key.name, "change")
}

/// Returns the recovery that a test shows to a hook. The new primary is the current one, so that a hook which routes
/// clients changes nothing.
fn imagined(test: &Recovery, on: Event) -> Recovery {
    let test = &Recovery { message: "this is a test; the primary has not changed".to_owned(), ..test.clone() };
    match on {
        // A failover chooses its candidate after these events.
        Event::OnFailureDetection | Event::PreFailover => Recovery { candidate: None, ..test.clone() },
        Event::PreSwitchover => test.clone(),
        Event::PostUnsuccessfulFailover => Recovery { phase: Phase::Refused, ..test.clone() },
        _ => Recovery { phase: Phase::Succeeded, new_primary: Some(test.old_primary.clone()), ..test.clone() },
    }
}
