//! The released signatures of `baton-client`.

/// Patches for a user's changes to a `MysqlCluster` or `MysqlFailover`.
pub mod changes {
    #[doc(hidden)]
    pub use self::maintenance_entry as rest;
    pub use baton_client::changes::*;
    use baton_client::{changes as current, deadline::CallError};
    use serde_json::Value;

    use crate::{api::MysqlCluster, compat::convert};

    /// Builds a merge patch that sets `field` of the spec, and fails if the object has changed since `before`.
    #[must_use]
    pub fn spec(before: &MysqlCluster, field: &str, value: &Value, pause: Option<&str>) -> Value {
        current::spec(&convert(before), field, value, pause)
    }

    /// Sets `field` of a cluster's spec to the result of calling `value` on the current object. Retries on a conflict.
    ///
    /// # Errors
    /// [`CallError`].
    pub async fn change(
        client: &kube::Client,
        cluster: (&str, &str),
        field: &str,
        pause: Option<&str>,
        value: impl Fn(&MysqlCluster) -> Value,
    ) -> Result<(), CallError> {
        current::change(client, cluster, field, pause, move |before| value(&convert(before))).await
    }
}

/// Reads and writes a cluster's `MysqlRegistration`.
pub mod registrations {
    pub use baton_client::registrations::*;
    #[doc(hidden)]
    pub use {
        self::append_audit_entry as note, crate::controllers::cluster::registration::merge_registration as honouring,
    };
}

/// Renders clusters and recoveries as text, from their Kubernetes resources.
pub mod render {
    #[doc(inline)]
    pub use baton_client::render::{operation, times, tree};

    /// Builds a cluster's history of failovers and switchovers, and the timeline of one recovery.
    pub mod history {
        pub use baton_client::render::history::*;

        #[doc(hidden)]
        pub use self::{TimelineEntry as Moment, timeline_entries as moments};
    }

    /// Describes a failover, switchover or relocation of replicas from its MysqlFailover record.
    pub mod record {
        pub use baton_client::render::record::*;

        #[doc(hidden)]
        pub use self::{
            acknowledged_by as noted, candidate_prediction as foretold, candidate_result as judged,
            is_switchover as hands_over, phase_description as doing, switchover_result as handover,
        };
    }

    /// Text about the state of a cluster.
    pub mod cluster {
        use baton_client::render::cluster as current;
        pub use baton_client::render::cluster::*;
        use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;

        #[doc(hidden)]
        pub use self::{
            errant_summary as extra, global_pause as switched_off, quarantine_reason as kept_out,
            restriction_lines as holds,
        };
        use crate::{
            api::{MysqlCluster, MysqlFailover},
            compat::convert,
        };

        /// Returns the cluster's condition of the type `kind`.
        #[must_use]
        pub fn condition<'a>(cluster: &'a MysqlCluster, kind: &str) -> Option<&'a Condition> {
            cluster.status.as_ref()?.conditions.iter().find(|condition| condition.type_ == kind)
        }

        /// Returns whether a failover would succeed now.
        #[must_use]
        pub fn verdict(cluster: &MysqlCluster) -> Option<Verdict> {
            current::verdict(&convert(cluster))
        }

        /// Returns a message if automatic recoveries are disabled for all clusters.
        #[must_use]
        pub fn global_pause(cluster: &MysqlCluster) -> Option<String> {
            current::global_pause(&convert(cluster))
        }

        /// Describes each restriction of automatic failovers in one line.
        #[must_use]
        pub fn restriction_lines(
            cluster: &MysqlCluster,
            records: &[MysqlFailover],
            now: jiff::Timestamp,
        ) -> Vec<String> {
            current::restriction_lines(&convert(cluster), records, now)
        }
    }

    /// Warnings about GitOps tools.
    pub mod gitops {
        use crate::{api::MysqlCluster, compat::convert};

        /// Returns a warning if another tool may revert a change of `field`.
        #[must_use]
        pub fn hint(cluster: &MysqlCluster, field: &str) -> Option<String> {
            baton_client::render::gitops::hint(&convert(cluster), field)
        }
    }
}
