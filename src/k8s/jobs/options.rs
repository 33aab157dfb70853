//! Administrator settings for the pods of all Jobs: labels, annotations, user and resources. Service meshes, quotas and
//! OpenShift's security context constraints require them.

use std::collections::BTreeMap;

pub(crate) use k8s_openapi::api::core::v1::{PodSecurityContext, ResourceRequirements};
use k8s_openapi::{
    api::core::v1::{Affinity, PodSpec, Toleration},
    apimachinery::pkg::apis::meta::v1::ObjectMeta,
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::{Map, Value};

/// Lowest uid in the range from which OpenShift assigns a block to each namespace.
pub(crate) const OPENSHIFT_UID_MIN: u32 = 1_000_000_000;

/// Labels or annotations.
pub(crate) type Metadata = BTreeMap<String, String>;

/// Settings for Job pods. The default changes nothing.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct PodOptions {
    /// Labels of every Job pod. The labels of Baton and of a hook's PodTemplate take precedence.
    pub labels: Metadata,
    /// Annotations of every Job pod. The annotations of a hook's PodTemplate take precedence.
    pub annotations: Metadata,
    /// Replaces the default security context, including its uid and groups. `runAsNonRoot` and `seccompProfile` keep
    /// their defaults unless set here. Does not apply to a hook's PodTemplate.
    pub security_context: Option<PodSecurityContext>,
    /// Requests and limits that are merged over those of the containers that run Baton's image.
    pub resources: Option<ResourceRequirements>,
    /// Requests and limits of the containers of `job` hooks.
    pub hook_resources: Option<ResourceRequirements>,
    /// The nodes on which Job pods may run.
    pub placement: Placement,
    /// Number of waiting Jobs of each kind in a namespace.
    pub waiting: u8,
}

/// The scheduling fields of a pod.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Placement {
    node_selector: Option<Metadata>,
    tolerations: Option<Vec<Toleration>>,
    affinity: Option<Affinity>,
    priority_class_name: Option<String>,
}

impl Placement {
    /// Sets the fields that `pod` leaves open.
    pub(super) fn apply(&self, pod: &mut PodSpec) {
        let Self { node_selector, tolerations, affinity, priority_class_name } = self.clone();
        pod.node_selector = pod.node_selector.take().or(node_selector);
        pod.tolerations = pod.tolerations.take().or(tolerations);
        pod.affinity = pod.affinity.take().or(affinity);
        pod.priority_class_name = pod.priority_class_name.take().or(priority_class_name);
    }
}

// The Kubernetes types lack `Eq` only because their generator never derives it. These contain no floating-point field.
impl Eq for PodOptions {}

impl PodOptions {
    /// Leaves the uid and groups of Job pods to OpenShift if `operator_uid` was assigned by it and no security context
    /// is configured. The operator's own uid cannot be copied, because each namespace has a different range.
    pub(crate) fn for_operator_uid(mut self, operator_uid: Option<u32>) -> Self {
        if operator_uid.is_some_and(|uid| uid >= OPENSHIFT_UID_MIN) {
            self.security_context.get_or_insert_default();
        }
        self
    }

    /// Adds the labels and annotations that `metadata` does not have yet.
    pub(crate) fn add_metadata(&self, metadata: &mut ObjectMeta) {
        for (present, added) in [(&mut metadata.labels, &self.labels), (&mut metadata.annotations, &self.annotations)] {
            for (key, value) in added {
                present.get_or_insert_default().entry(key.clone()).or_insert_with(|| value.clone());
            }
        }
    }

    /// Applies the security context and `resources` to a pod that Baton has defined.
    pub(super) fn configure(&self, mut pod: PodSpec, resources: Option<&ResourceRequirements>) -> PodSpec {
        if let Some(mut context) = self.security_context.clone() {
            let default = pod.security_context.take().unwrap_or_default();
            context.run_as_non_root = context.run_as_non_root.or(default.run_as_non_root);
            context.seccomp_profile = context.seccomp_profile.or(default.seccomp_profile);
            pod.security_context = Some(context);
        }
        if let Some((container, added)) = pod.containers.first_mut().zip(resources) {
            let present = container.resources.get_or_insert_default();
            for (present, added) in [(&mut present.requests, &added.requests), (&mut present.limits, &added.limits)] {
                if let Some(added) = added {
                    present.get_or_insert_default().extend(added.clone());
                }
            }
        }
        pod
    }
}

/// Parses the JSON object of a flag.
///
/// # Errors
/// Returns a message if the text is not a JSON object of the type, or has an unknown top-level field.
pub(crate) fn parse<T: DeserializeOwned + Serialize>(text: &str) -> Result<T, String> {
    let given: Map<String, Value> =
        serde_json::from_str(text).map_err(|error| format!("expected a JSON object: {error}"))?;
    let parsed: T = serde_json::from_str(text).map_err(|error| error.to_string())?;
    // The Kubernetes types ignore unknown fields, which would hide a misspelled name.
    let known = serde_json::to_value(&parsed).map_err(|error| error.to_string())?;
    match given.iter().find(|(key, value)| !value.is_null() && known.get(key.as_str()).is_none()) {
        Some((key, _)) => Err(format!("unknown field {key}")),
        None => Ok(parsed),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::k8s::jobs::pod::restricted_pod_context;

    #[test]
    fn jobs_get_no_fixed_uid_when_openshift_assigned_the_uid_of_the_operator() {
        let user = |options: PodOptions, uid| {
            let pod = PodSpec { security_context: Some(restricted_pod_context()), ..PodSpec::default() };
            let context = options.for_operator_uid(uid).configure(pod, None).security_context.unwrap();
            assert_eq!(
                (context.run_as_non_root, &context.seccomp_profile),
                (Some(true), &restricted_pod_context().seccomp_profile)
            );
            (context.run_as_user, context.run_as_group, context.fs_group)
        };
        assert_eq!(user(PodOptions::default(), Some(1_000_680_000)), (None, None, None));
        for uid in [None, Some(0), Some(65_532)] {
            assert_eq!(user(PodOptions::default(), uid), (Some(65_532), Some(65_532), Some(65_532)));
        }
        let fixed = PodOptions { security_context: parse(r#"{"runAsUser": 7}"#).ok(), ..PodOptions::default() };
        assert_eq!(user(fixed, Some(1_000_680_000)), (Some(7), None, None));
    }

    #[test]
    fn placement_fills_only_the_fields_that_a_pod_leaves_open() {
        let placement: Placement = parse(r#"{"tolerations": [{"key": "db"}], "priorityClassName": "high"}"#).unwrap();
        let mut pod = PodSpec { priority_class_name: Some("own".to_owned()), ..PodSpec::default() };
        placement.apply(&mut pod);
        assert_eq!((pod.tolerations, pod.priority_class_name.as_deref()), (placement.tolerations, Some("own")));
    }

    #[test]
    fn invalid_flag_values_are_rejected() {
        assert_eq!(parse::<PodSecurityContext>(r#"{"runAsuser": 7}"#).unwrap_err(), "unknown field runAsuser");
        assert!(parse::<Metadata>("a=b").unwrap_err().starts_with("expected a JSON object"));
        assert!(parse::<Metadata>(r#"{"inject": false}"#).unwrap_err().contains("expected a string"));
    }
}
