//! Combines a user's PodTemplate with Baton's own parts of a pod. Performs no IO.

use k8s_openapi::{
    DeepMerge,
    api::core::v1::{Container, PodSecurityContext, ResourceRequirements, SecurityContext, Volume, VolumeMount},
};

/// Adds Baton's volumes to the template's. A template must declare each volume that a sidecar mounts, so an `emptyDir`
/// with the name of one of Baton's volumes is a placeholder, which Baton replaces. The exception is `tmp`, for which
/// the template's volume is kept.
pub(super) fn add_volumes(given: &mut Vec<Volume>, own: impl IntoIterator<Item = Volume>) {
    for volume in own {
        match given.iter_mut().find(|it| it.name == volume.name) {
            Some(_) if volume.name == "tmp" => {}
            Some(placeholder) if placeholder.empty_dir.is_some() => *placeholder = volume,
            // If the template has another volume with this name, the API server rejects the pod and names the volume.
            _ => given.push(volume),
        }
    }
}

/// Adds Baton's volume mounts to the template's. A mount at `/tmp` in the template replaces Baton's.
pub(super) fn mounts(given: Vec<VolumeMount>, own: impl IntoIterator<Item = VolumeMount>) -> Vec<VolumeMount> {
    let is_tmp = |mount: &VolumeMount| mount.mount_path.trim_end_matches('/') == "/tmp";
    let has_tmp = given.iter().any(is_tmp);
    given.into_iter().chain(own.into_iter().filter(|mount| !has_tmp || !is_tmp(mount))).collect()
}

/// Returns the container's pull policy, unless it is the `Always` that the API server adds for a placeholder image.
pub(super) fn pull_policy(given: &Container) -> Option<String> {
    let name = given.image.as_deref().and_then(|image| image.rsplit('/').next()).unwrap_or_default();
    let defaults_to_always = name.split_once(':').is_none_or(|(_, tag)| tag == "latest");
    given.image_pull_policy.clone().filter(|policy| policy != "Always" || !defaults_to_always)
}

/// Describes each setting of the template's `mysql` container that has no effect, and what to use instead.
pub(super) fn ignored(given: &Container) -> Vec<String> {
    let config = "options belong in spec.instances.config";
    let mounts = |start: &str| given.volume_mounts.iter().flatten().any(|mount| mount.mount_path.starts_with(start));
    let has_resources = given.resources.as_ref().is_some_and(|it| *it != ResourceRequirements::default());
    let has_probe = [&given.liveness_probe, &given.readiness_probe, &given.startup_probe].iter().any(|it| it.is_some());
    let variables = ["MYSQL_ROOT_PASSWORD", "MYSQL_DATABASE", "MYSQL_USER", "MYSQL_PASSWORD"];
    let has_variable = given.env.iter().flatten().any(|variable| variables.contains(&variable.name.as_str()));
    [
        (given.command.is_some() || given.args.is_some(), "command and args", config),
        (mounts("/etc/mysql") || mounts("/etc/my.cnf"), "option files", config),
        (mounts("/docker-entrypoint-initdb.d"), "entrypoint scripts", "use spec.instances.initSql"),
        (has_variable, "variables such as MYSQL_USER", "use a MysqlUser and a MysqlDatabase"),
        (has_resources, "resources", "use spec.instances.resources"),
        (has_probe || given.lifecycle.is_some(), "probes and lifecycle hooks", "Baton supervises the server itself"),
    ]
    .into_iter()
    .filter(|(is_set, ..)| *is_set)
    .map(|(_, what, advice)| format!("the {what} of the PodTemplate's container mysql are ignored; {advice}"))
    .collect()
}

/// Overrides Baton's security context of the pod with the fields that the template sets.
pub(crate) fn pod_context(mut own: PodSecurityContext, given: Option<PodSecurityContext>) -> PodSecurityContext {
    // The API server fills in an empty security context in a PodTemplate.
    let Some(given) = given.filter(|context| *context != PodSecurityContext::default()) else { return own };
    // The template may change the user ID that owns the files, so the kubelet must check the ownership of all of them.
    own.fs_group_change_policy = None;
    own.run_as_non_root.take_if(|_| given.run_as_user == Some(0));
    own.merge_from(given);
    own
}

/// Overrides Baton's security context of the container with the fields that the template sets.
pub(super) fn context(mut own: SecurityContext, given: Option<SecurityContext>) -> SecurityContext {
    let Some(given) = given else { return own };
    // Kubernetes rejects `privileged` and `CAP_SYS_ADMIN` together with `allowPrivilegeEscalation: false`.
    let mut added = given.capabilities.iter().flat_map(|it| it.add.iter().flatten());
    let escalates = given.privileged == Some(true) || added.any(|name| name.ends_with("SYS_ADMIN"));
    own.allow_privilege_escalation.take_if(|_| escalates);
    own.run_as_non_root = (given.run_as_user == Some(0)).then_some(false);
    own.merge_from(given);
    own
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::{super::containers, *};

    #[test]
    fn privilege_escalation_stays_forbidden_unless_a_capability_contradicts_that() {
        for (capability, expected) in [("SYS_NICE", Some(false)), ("SYS_ADMIN", None), ("CAP_SYS_ADMIN", None)] {
            let given: SecurityContext =
                serde_json::from_value(json!({ "capabilities": { "add": [capability] } })).unwrap();
            assert_eq!(
                context(containers::context(), Some(given)).allow_privilege_escalation,
                expected,
                "{capability}"
            );
        }
    }
}
