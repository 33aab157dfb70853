//! Assembles the planner's state from the spec, the status, the objects, the managers' reports and the engine's view.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use futures::future::join_all;
use jiff::Timestamp;

use super::{
    engine_view::EngineView,
    observe::Observed,
    pod,
    spec::{self, Cluster},
    standby, status, switchover,
};
use crate::{
    controllers::{control::Managers, shared::Shared},
    core::{
        instances::{
            cause::{Cause, Problem},
            protocol::Report,
            state::{Check, Claim, Instance, Membership, Pod, Record, State},
        },
        model::id::ClusterKey,
    },
    engine::cluster_state::ClusterState,
    v1alpha1::{
        MysqlSwitchover,
        mysql_cluster::instances::{names, status::RevisionStatus},
    },
};

/// Instance numbers start above this in a cluster with `spec.podSelector`. The selected pods may belong to a
/// StatefulSet with the cluster's name, whose pod names would collide with those of the instances.
const AFTER_STATEFUL_SET: u32 = 100;
/// Maximum number of instances that are considered, so that forged claims cannot exhaust the operator.
const INSTANCES_MAX: usize = 64;

/// Asks all instance managers for their reports concurrently. Skips the terminating pod of a removed instance, which
/// can stay on a dead node.
pub(super) async fn reports(managers: &Managers, cluster: &Cluster, observed: &Observed) -> BTreeMap<u32, Report> {
    let listed = |name: &String| cluster.status.instances.iter().any(|instance| instance.name == *name);
    let pods = observed.pods.iter().filter(|(_, pod)| !pod.state.deleting || listed(&pod.name));
    let pods = pods.filter_map(|(number, pod)| Some((*number, &pod.name, pod.state.address.as_ref()?)));
    let requests = pods.take(INSTANCES_MAX).map(|(number, pod, address)| async move {
        let report = managers.report(address).await;
        Some((
            number,
            report.inspect_err(|error| tracing::debug!(pod, error, "the instance manager did not respond")).ok()?,
        ))
    });
    let mut reports: BTreeMap<_, _> = join_all(requests).await.into_iter().flatten().collect();
    for clone in reports.values_mut().filter_map(|report| report.clone.as_mut()) {
        clone.donor = address_of(&clone.donor, observed).unwrap_or_else(|| clone.donor.clone());
    }
    reports
}

/// Queries the engine for its current state. Returns `None` if no engine runs for the cluster.
pub(super) async fn of_engine(shared: &Shared, key: &ClusterKey) -> Result<Option<Arc<ClusterState>>, String> {
    let Some(handle) = shared.registry.handle(key) else { return Ok(None) };
    // A cluster without pods has no probe results. The reconciliation must continue, to create the pods.
    let state = handle.query().await.filter(|state| state.view.is_some() || state.snapshot.servers.is_empty());
    state.map(Some).ok_or_else(|| "the cluster's task has not probed the servers".to_owned())
}

/// Returns the IP address and port of the instance that has the DNS name `donor`. A clone uses that name if the donor
/// has an IPv6 address.
fn address_of(donor: &str, observed: &Observed) -> Option<String> {
    let (name, _) = donor.split_once('.')?;
    Some(observed.pods.values().find(|pod| pod.name == name)?.state.address.as_ref()?.to_string())
}

/// Returns the pod of an instance. A deleted PersistentVolume is reported instead of any other problem of the pod.
fn pod_state(observed: &Observed, number: u32) -> Option<Pod> {
    let pod = observed.pods.get(&number)?.state.clone();
    let lost = observed.claims.get(&number).filter(|claim| claim.state.lost);
    let lost = lost.map(|_| Problem::new(Cause::DataLost, "the PersistentVolume of its claim was deleted"));
    Some(Pod { problem: lost.or(pod.problem), ..pod })
}

/// The inputs of the planner's state.
pub(super) struct Sources<'a> {
    pub(super) cluster: &'a Cluster,
    pub(super) target: &'a Result<RevisionStatus, Problem>,
    pub(super) observed: &'a Observed,
    pub(super) reports: &'a BTreeMap<u32, Report>,
    pub(super) view: Option<&'a EngineView>,
    pub(super) switchovers: &'a [MysqlSwitchover],
    /// UIDs of the claims that cannot be expanded.
    pub(super) fixed_size: &'a BTreeSet<String>,
    pub(super) now: Timestamp,
}

impl Sources<'_> {
    pub(super) fn state(&self) -> State {
        let (cluster, observed) = (self.cluster, self.observed);
        let paused = self.view.is_some_and(|view| view.state.policy.paused) || cluster.validate().is_err();
        let check_name = self.target.as_ref().ok().map(|target| pod::check_name(cluster, target));
        let check = observed.checks.iter().find(|check| Some(&check.name) == check_name.as_ref());
        let terminating =
            observed.pods.values().filter(|pod| pod.state.deleting).filter_map(|pod| pod.state.address.as_ref());
        let first = if cluster.object.spec.pod_selector.is_some() { AFTER_STATEFUL_SET } else { 0 };
        let numbers = observed.claims.keys().chain(observed.pods.keys()).copied();
        let state = State {
            name: cluster.key.name.clone(),
            spec: cluster.for_planner(self.target.as_ref().map(spec::revision).map_err(Problem::clone), paused),
            role: standby::stored::role(cluster, self.view),
            revisions: cluster
                .rollout
                .revisions
                .iter()
                .map(|stored| (stored.name.clone(), spec::revision(stored)))
                .collect(),
            check: check.map_or(Check::Absent, |check| check.state.clone()),
            instances: self.instances(),
            last_number: numbers.chain([cluster.rollout.last_number]).fold(first, u32::max),
            retained: observed
                .claims
                .values()
                .filter(|it| it.state.retained.is_some() && !it.state.claim.deleting)
                .count(),
            retired: Vec::new(),
            had_primary: cluster.status.primary.is_some() || cluster.status.epoch > Some(0),
            has_membership: cluster.status.semi_sync.is_some(),
            switchover: switchover::state(cluster, self.switchovers, self.now),
            engine: self.view.map(|view| view.engine(&terminating.collect(), &cluster.status.quarantined)),
        };
        state.without_earlier_copy(cluster.status.standby.as_ref().and_then(|status| status.retired_through))
    }

    /// Returns the instances in the status, and one for each claim that an earlier `MysqlCluster` left behind.
    fn instances(&self) -> Vec<Instance> {
        let name = &self.cluster.key.name;
        let usable =
            self.observed.claims.iter().filter(|(_, it)| it.state.retained.is_none() && !it.state.claim.deleting);
        let found = Record { membership: Membership::Pending, revision: None, version: None };
        let mut records: BTreeMap<_, _> =
            usable.take(INSTANCES_MAX).map(|(number, _)| (*number, (found.clone(), None))).collect();
        let stored = self.cluster.status.instances.iter();
        records.extend(
            stored.filter_map(|stored| Some((names::number(name, &stored.name)?, status::record(stored, self.now)))),
        );
        let instance = |(number, (record, last_fault))| {
            let pod = pod_state(self.observed, number);
            let address = pod.as_ref().and_then(|pod| pod.address.as_ref());
            let server = |view: &EngineView| {
                view.server(self.cluster.server_id(number), address, &self.cluster.status.quarantined)
            };
            let claim = self.observed.claims.get(&number);
            let claim = claim.map(|it| Claim {
                expandable: it.state.claim.expandable && !self.fixed_size.contains(&it.uid),
                ..it.state.claim.clone()
            });
            let (server, report) = (self.view.and_then(server), self.reports.get(&number).cloned());
            Instance { number, record, last_fault, claim, pod, report, server }
        };
        records.into_iter().map(instance).collect()
    }
}

#[cfg(test)]
pub(super) mod tests {
    use serde_json::json;

    use super::*;
    use crate::{
        controllers::instances::{observe::Found, spec::tests::cluster},
        core::instances::{
            protocol::Phase,
            role::Role,
            state::{Engine, Primary, Server, Switchover},
        },
    };

    /// Returns a running member with data, without its pod and its claim. Number 1 is the writable primary.
    pub(in super::super) fn member(number: u32) -> Instance {
        let primary = number == 1;
        Instance {
            number,
            record: Record { membership: Membership::Member, revision: None, version: Some("8.4.2".parse().unwrap()) },
            last_fault: None,
            claim: None,
            pod: None,
            report: Some(Report { phase: Phase::Running, has_data: true, writable: primary, ..Report::default() }),
            server: Some(Server { primary, responds: true, caught_up: !primary, ..Server::default() }),
        }
    }

    /// Returns the state of the cluster `shop`, whose engine sees a writable primary.
    pub(in super::super) fn writable_state(instances: Vec<Instance>) -> State {
        let shop = cluster(&json!({}));
        let primary = Primary {
            version: "8.4.2".parse().unwrap(),
            writable: true,
            wait_count: 1,
            acking: 1,
            may_run_alone: false,
        };
        State {
            name: shop.key.name.clone(),
            spec: shop.for_planner(Ok(spec::revision(&shop.target(None).unwrap())), false),
            role: Role::Primary,
            revisions: BTreeMap::new(),
            check: Check::Absent,
            last_number: instances.iter().map(|instance| instance.number).max().unwrap_or_default(),
            instances,
            retained: 0,
            retired: Vec::new(),
            had_primary: true,
            has_membership: true,
            switchover: Switchover::Idle,
            engine: Some(Engine { primary: Some(primary), ..Engine::default() }),
        }
    }

    #[test]
    fn donor_that_was_requested_by_name_is_known_by_its_ipv6_address() {
        let address = Some("[2001:db8::2]:3306".parse().unwrap());
        let state = Pod { hash: String::new(), deleting: false, ended: false, address, problem: None };
        let pods = [(2, Found { name: "shop-2".to_owned(), uid: String::new(), state })].into();
        let observed = Observed { pods, ..Observed::default() };
        assert_eq!(address_of("shop-2.shop-instances.prod.svc:3306", &observed).as_deref(), Some("[2001:db8::2]:3306"));
        assert_eq!(address_of("192.0.2.2:3306", &observed), None);
    }
}
