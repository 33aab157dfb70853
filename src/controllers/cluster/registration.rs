//! Applies the settings that are stored outside a `MysqlCluster` to its desired state.

use std::sync::Arc;

use crate::{
    controllers::cluster::validation::{Desired, promotion_rule},
    core::model::id::ServerAddr,
    k8s::recovery_switch::Recoveries,
    v1alpha1::MysqlRegistrationSpec,
};

/// Merges a cluster's registration and the global recovery switch into its desired state.
///
/// Servers with a registered downtime or maintenance are put under maintenance, and registered promotion rules are
/// added. If recoveries are disabled globally, the cluster is paused.
pub(crate) fn merge_registration(
    mut desired: Desired,
    registered: &MysqlRegistrationSpec,
    recoveries: &Recoveries,
) -> Desired {
    if let Recoveries::Disabled(reason) = recoveries {
        (desired.policy.paused, desired.policy.all_paused) = (true, Some(reason.clone()));
    }
    let addr = |server: &str| server.parse::<ServerAddr>().ok();
    desired.policy.maintenance.extend(maintained_servers(registered));
    let rules = registered.candidates.iter().filter_map(|one| Some((addr(&one.server)?, promotion_rule(one.rule))));
    desired.policy.promotion.registered = rules.collect();
    desired.registered = Arc::new(registered.clone());
    desired
}

/// Returns the servers with a registered downtime or maintenance.
pub(super) fn maintained_servers(registered: &MysqlRegistrationSpec) -> impl Iterator<Item = ServerAddr> {
    registered.downtimes.iter().chain(&registered.maintenance).filter_map(|entry| entry.server.parse().ok())
}
