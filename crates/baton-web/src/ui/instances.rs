//! The part of a cluster's page about the servers that Baton runs: the rollout, the instances, the standby and retained claims.

use askama::Template;
use baton_api::v1alpha1::{
    MysqlCluster,
    mysql_cluster::instances::status::{InstanceStatus, ProblemStatus, RolloutStatus},
};
use baton_client::render::instances;
use jiff::Timestamp;

use super::{
    Part,
    text::{self, to_html},
};

/// ID of the part.
const ID: &str = "instances";

#[derive(Template)]
#[template(path = "instances.html")]
struct Instances<'a> {
    rollout: &'a RolloutStatus,
    progress: Option<&'a str>,
    counts: String,
    services: String,
    side: Option<(String, Vec<(&'static str, String)>)>,
    instances: &'a [InstanceStatus],
    now: Timestamp,
}

impl Instances<'_> {
    fn state(&self, instance: &InstanceStatus) -> String {
        instances::state(instance)
    }

    /// Describes a problem and its duration, as HTML.
    fn problem(&self, problem: &ProblemStatus) -> String {
        to_html(&format!("{} for {}: {}", problem.reason, text::ago(Some(problem.since.0), self.now), problem.message))
    }
}

/// Returns the current step of the rollout, unless a problem keeps it from advancing.
pub(super) fn progress(cluster: &MysqlCluster) -> Option<&str> {
    instances::rollout(cluster).filter(|rollout| rollout.problem.is_none())?.progress.as_deref()
}

pub(super) fn part(cluster: &MysqlCluster, now: Timestamp) -> Part {
    let Some(rollout) = instances::rollout(cluster) else { return Part::hidden(ID) };
    let (counts, services) = (instances::counts(rollout), instances::services(cluster));
    Part::new(
        ID,
        &Instances {
            rollout,
            progress: progress(cluster),
            counts,
            services,
            side: instances::side(cluster),
            instances: instances::all(cluster),
            now,
        },
    )
}
