//! Turns the instances of a cluster into servers for the engine.
//!
//! The status decides which pods are servers, not their labels. Only the operator writes it, and one write can admit
//! several instances at once.

use std::collections::BTreeMap;

use k8s_openapi::{
    api::core::v1::Pod,
    apimachinery::pkg::apis::meta::v1::{LabelSelector, LabelSelectorRequirement},
};
use kube::ResourceExt;

use crate::{
    api::{
        LABEL_CLUSTER, MysqlCluster,
        mysql_cluster::instances::{
            names::LABEL_INSTANCE,
            status::{InstanceStatus, Membership},
        },
    },
    controllers::cluster::{
        dereference::{Places, PodServer, servers_of},
        status::Problem,
    },
    core::model::{
        id::ServerAddr,
        policy::{InstanceRole, PromotionRule, RuleMatch},
    },
};

/// Reason of the `Ready` condition while the first instances are created or started.
pub(crate) const CREATING: &str = "Creating";
/// Reason of the `Ready` condition while `spec.instances.stopped` is true.
pub(crate) const STOPPED: &str = "Stopped";
/// Value of `status.instances[].role` for the primary.
pub(super) const PRIMARY: &str = "Primary";

/// Returns the selector of the cluster's instance pods, or `None` if it has no instances.
pub(crate) fn selector(cluster: &MysqlCluster) -> Option<LabelSelector> {
    let exists =
        LabelSelectorRequirement { key: LABEL_INSTANCE.to_owned(), operator: "Exists".to_owned(), values: None };
    cluster.spec.instances.as_ref().map(|_| LabelSelector {
        match_labels: Some([(LABEL_CLUSTER.to_owned(), cluster.name_any())].into()),
        match_expressions: Some(vec![exists]),
    })
}

fn members(cluster: &MysqlCluster) -> impl Iterator<Item = &InstanceStatus> {
    let all = cluster.status.iter().flat_map(|status| &status.instances);
    all.filter(|instance| instance.membership != Membership::Pending && instance.version.is_some())
}

/// Returns the servers among the instance pods.
pub(crate) fn servers<'a>(
    cluster: &MysqlCluster,
    pods: impl IntoIterator<Item = &'a Pod>,
    places: &Places,
) -> BTreeMap<ServerAddr, PodServer> {
    let server = |pod: &Pod| {
        let instance = members(cluster).find(|instance| instance.name == pod.name_any())?;
        let (addr, mut server) = servers_of([pod], places, cluster.spec.port).pop_first()?;
        (server.facts.instance, server.facts.promotion) = match instance.membership {
            Membership::Member => (Some(InstanceRole::Member), None),
            _ => (Some(InstanceRole::JoiningOrLeaving), Some(PromotionRule::MustNot)),
        };
        Some((addr, server))
    };
    pods.into_iter().filter_map(server).collect()
}

/// Returns why the engine must not run, if the cluster has only instances and none of them is a member.
pub(crate) fn without_servers(cluster: &MysqlCluster) -> Option<Problem> {
    if !cluster.spec.has_only_instances() || members(cluster).next().is_some() {
        return None;
    }
    let (category, message) = match cluster.spec.instances.as_ref().is_some_and(|spec| spec.stopped) {
        true => (STOPPED, "the servers are shut down, because spec.instances.stopped is true"),
        false => (CREATING, "Baton is creating or starting the servers; see status.instances"),
    };
    Some(problem(cluster).unwrap_or_else(|| Problem { category: category.to_owned(), message: message.to_owned() }))
}

/// Returns the problem that keeps the instances from matching the spec.
pub(crate) fn problem(cluster: &MysqlCluster) -> Option<Problem> {
    let problem = cluster.status.as_ref()?.rollout.as_ref()?.problem.as_ref()?;
    Some(Problem { category: problem.reason.clone(), message: problem.message.clone() })
}

/// Returns the promotion rule for instances that stand beside other servers. A failover prefers the side that has the
/// primary, because clients may not reach the other one.
pub(crate) fn adoption_rule(cluster: &MysqlCluster) -> Option<(RuleMatch, PromotionRule)> {
    cluster.spec.instances.as_ref().filter(|_| !cluster.spec.has_only_instances())?;
    let moved = members(cluster).any(|instance| instance.role.as_deref() == Some(PRIMARY));
    let labels = super::objects::labels(&cluster.name_any());
    Some((
        RuleMatch { labels, ..RuleMatch::default() },
        if moved { PromotionRule::Prefer } else { PromotionRule::PreferNot },
    ))
}
