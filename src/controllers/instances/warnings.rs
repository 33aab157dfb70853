//! Finds values in `spec.instances` and `spec.backup` that are valid, but probably not what their author meant.
//! Performs no IO.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::api::core::v1::{Container, PodTemplateSpec};
use serde::{Deserialize, de::IgnoredAny};

use super::{options, spec::Cluster, template};
use crate::v1alpha1::{
    mysql_cluster::instances::{Resources, names::CONTAINER},
    quantity::Quantity,
};

/// The annotation in which `kubectl apply` keeps the manifest.
const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";
/// Maximum number of warnings.
const WARNINGS_MAX: usize = 8;

/// Returns the warnings about a cluster.
pub(super) fn of(cluster: &Cluster) -> Vec<String> {
    let (spec, backup) = (&cluster.spec, cluster.object.spec.backup.as_ref());
    let images = [("instances", Some(&spec.image)), ("backup", backup.and_then(|it| it.image.as_ref()))];
    let images = images.into_iter().filter_map(|(section, name)| image(section, name?));
    let resources = [("instances", spec.resources.as_ref()), ("backup", backup.and_then(|it| it.resources.as_ref()))];
    let resources =
        resources.into_iter().flat_map(|(section, all)| all.map(|all| amounts(section, all)).unwrap_or_default());
    let sizes = [
        ("backup.maxRate", backup.and_then(|it| it.max_rate.as_ref())),
        ("backup.scratch.size", backup.and_then(|it| it.scratch.size.as_ref())),
    ];
    let sizes = sizes.into_iter().filter_map(|(field, size)| bytes(field, size?));
    let empty = without_value(cluster).into_iter().map(|name| {
        format!(r#"spec.instances.config.{name} has no value and is ignored; write "ON" for a flag, or "" for an empty text"#)
    });
    let rounded = spec.config.iter().filter(|(_, value)| options::may_be_rounded(value)).map(|(name, _)| {
        format!("spec.instances.config.{name} is too large for Kubernetes to store exactly; put it in quotes")
    });
    let unused = !cluster.spec.init_sql.is_empty() && !cluster.object.spec.has_only_instances();
    let unused =
        unused.then(|| "spec.instances.initSql has no effect, because the instances clone existing servers".to_owned());
    let ignored = template_container(cluster).as_ref().map(template::ignored).unwrap_or_default();
    images
        .chain(unused)
        .chain(ignored)
        .chain(resources)
        .chain(sizes)
        .chain(empty)
        .chain(rounded)
        .take(WARNINGS_MAX)
        .collect()
}

/// Returns the container `mysql` of the newest revision's PodTemplate.
fn template_container(cluster: &Cluster) -> Option<Container> {
    let template: PodTemplateSpec =
        serde_json::from_str(cluster.rollout.revisions.last()?.pod_template.as_ref()?).ok()?;
    template.spec?.containers.into_iter().find(|container| container.name == CONTAINER)
}

/// Warns about an image whose tag can move to another release series.
fn image(section: &str, name: &str) -> Option<String> {
    let tag = name.rsplit('/').next()?.split_once(':').map_or("latest", |(_, tag)| tag);
    let moves = ["latest", "lts", "innovation", "oracle"].contains(&tag.split('-').next()?);
    (moves && !name.contains('@')).then(|| {
        format!(
            "spec.{section}.image {name} names no version, so a new pod can get another one, and MySQL cannot be \
             downgraded; use a tag such as 8.4"
        )
    })
}

fn amounts(section: &str, resources: &Resources) -> Vec<String> {
    let mut warnings = Vec::new();
    for (kind, all) in [("requests", &resources.requests), ("limits", &resources.limits)] {
        let sizes = all.iter().filter(|(name, _)| ["memory", "ephemeral-storage"].contains(&name.as_str()));
        warnings.extend(sizes.filter_map(|(name, size)| bytes(&format!("{section}.resources.{kind}.{name}"), size)));
    }
    warnings
}

/// Warns about a size below 1 MB, which comes from the suffix `m` or from a missing suffix.
fn bytes(field: &str, size: &Quantity) -> Option<String> {
    size.amount().filter(|bytes| (1..1_000_000).contains(bytes))?;
    Some(match size.0.strip_suffix('m') {
        Some(number) => format!("spec.{field} is {size}, which means thousandths of a byte; write {number}Mi"),
        None => format!("spec.{field} is {size}, which is less than 1 MB; use the suffix Mi or Gi"),
    })
}

/// Returns the options that were written without a value. `kubectl apply` removes them from the object, but not from
/// its copy of the manifest.
fn without_value(cluster: &Cluster) -> BTreeSet<String> {
    #[derive(Deserialize)]
    struct Manifest {
        spec: Spec,
    }
    #[derive(Deserialize)]
    struct Spec {
        instances: Instances,
    }
    #[derive(Deserialize)]
    struct Instances {
        config: BTreeMap<String, Option<IgnoredAny>>,
    }
    let config = &cluster.spec.config;
    let manifest = cluster.annotation(LAST_APPLIED).and_then(|text| serde_json::from_str::<Manifest>(text).ok());
    let applied = manifest.into_iter().flat_map(|manifest| manifest.spec.instances.config);
    let dropped = applied.filter(|(name, value)| value.is_none() && !config.contains_key(name)).map(|(name, _)| name);
    dropped.chain(config.iter().filter(|(_, value)| value.is_null()).map(|(name, _)| name.clone())).collect()
}

#[cfg(test)]
mod tests {
    use kube::ResourceExt;
    use serde_json::{Value, json};

    use super::{super::spec::tests::cluster, *};

    #[test]
    fn likely_mistakes_get_a_warning_that_says_what_to_write() {
        for (more, advice) in [
            (json!({ "image": "mysql:latest" }), "use a tag such as 8.4"),
            (json!({ "image": "registry:5000/mysql" }), "use a tag such as 8.4"),
            (json!({ "resources": { "limits": { "memory": "512m" } } }), "write 512Mi"),
            (json!({ "resources": { "requests": { "memory": 2 } } }), "use the suffix Mi or Gi"),
            (json!({ "config": { "max_join_size": 10_000_000_000_000_000_000_u64 } }), "put it in quotes"),
        ] {
            let warnings = of(&cluster(&more));
            assert!(warnings.len() == 1 && warnings[0].ends_with(advice), "{more}: {warnings:?}");
        }
        let resources = json!({ "limits": { "cpu": "500m", "memory": "1Gi" } });
        let config = json!({ "max_binlog_cache_size": 1.844_674_407_370_955_2e19 });
        for image in ["mysql:8.4", "mysql@sha256:0", "registry:5000/mysql:8.4-oracle"] {
            assert_eq!(of(&cluster(&json!({ "image": image, "resources": resources, "config": config }))), [""; 0]);
        }
    }

    #[test]
    fn ignored_settings_of_the_template_are_reported() {
        let warnings = |mysql: Value| {
            let (mut cluster, template) = (cluster(&json!({})), json!({ "spec": { "containers": [mysql] } }));
            let revision = cluster.target(Some(&serde_json::from_value(template).unwrap())).unwrap();
            cluster.rollout.revisions.push(revision);
            of(&cluster)
        };
        assert_eq!(warnings(json!({ "name": "mysql", "image": "unused", "resources": {} })), [""; 0]);
        let mounts = json!([{ "name": "options", "mountPath": "/etc/mysql/conf.d" }]);
        let resources = json!({ "limits": { "memory": "1Gi" } });
        let found =
            warnings(json!({ "name": "mysql", "args": ["--a"], "volumeMounts": mounts, "resources": resources }));
        assert!(found.len() == 3 && found[2].ends_with("use spec.instances.resources"), "{found:?}");
    }

    #[test]
    fn option_without_a_value_is_reported_even_if_kubectl_has_removed_it() {
        let mut cluster = cluster(&json!({ "config": { "set_later": 1 } }));
        cluster.spec.config.insert("stored".to_owned(), Value::Null);
        let manifest =
            json!({ "spec": { "instances": { "config": { "removed": null, "set_later": null, "a": [1] } } } });
        cluster.object.annotations_mut().insert(LAST_APPLIED.to_owned(), manifest.to_string());
        assert_eq!(Vec::from_iter(without_value(&cluster)), ["removed", "stored"]);
        assert_eq!(json!(cluster.target(None).unwrap().config), json!({ "set_later": "1" }));
    }
}
