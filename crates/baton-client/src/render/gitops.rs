//! Detects whether Argo CD or Flux manages a `MysqlCluster`, and may therefore revert a manual change to its spec.

use baton_api::v1alpha1::MysqlCluster;
use kube::ResourceExt;
use serde_json::Value;

/// Field manager names of the Argo CD and Flux controllers, each with the product name.
const APPLIERS: [(&str, &str); 4] = [
    ("argocd-controller", "Argo CD"),
    ("argocd-application-controller", "Argo CD"),
    ("kustomize-controller", "Flux"),
    ("helm-controller", "Flux"),
];
/// Labels and annotations that Argo CD and Flux set on the objects they manage, each with the product name.
const MARKS: [(&str, &str); 4] = [
    ("argocd.argoproj.io/tracking-id", "Argo CD"),
    ("argocd.argoproj.io/instance", "Argo CD"),
    ("kustomize.toolkit.fluxcd.io/name", "Flux"),
    ("helm.toolkit.fluxcd.io/name", "Flux"),
];

/// Returns a warning if Argo CD or Flux may revert a change to `field` of `spec`. `cluster` must be the object from
/// before the change, because the change takes over the field's ownership.
pub fn hint(cluster: &MysqlCluster, field: &str) -> Option<String> {
    let name = cluster.name_any();
    let owns = |fields: &Value| fields.get("f:spec").is_some_and(|spec| spec.get(format!("f:{field}")).is_some());
    let entries = cluster.metadata.managed_fields.iter().flatten();
    let owner = entries.filter(|entry| entry.fields_v1.as_ref().is_some_and(|fields| owns(&fields.0)));
    let applier = |manager: &str| APPLIERS.iter().find(|(name, _)| *name == manager).map(|(_, tool)| *tool);
    if let Some(tool) = owner.filter_map(|entry| applier(entry.manager.as_deref()?)).next() {
        return Some(format!(
            "{tool} owns spec.{field} of {name} and will revert this change; make the change in Git too"
        ));
    }
    let marked = |mark: &str| cluster.labels().contains_key(mark) || cluster.annotations().contains_key(mark);
    let (_, tool) = MARKS.iter().find(|(mark, _)| marked(mark))?;
    Some(format!("{tool} manages {name} and will revert this change if the manifest in Git sets spec.{field}"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn cluster(metadata: &Value) -> MysqlCluster {
        let spec = json!({ "credentials": { "secretName": "s" }, "servers": [{ "host": "db-1" }] });
        let object = json!({ "apiVersion": "mysql.baton.dev/v1alpha1", "kind": "MysqlCluster", "metadata": metadata, "spec": spec });
        serde_json::from_value(object).unwrap()
    }

    #[test]
    fn warns_that_the_gitops_field_manager_will_revert_the_change() {
        let managed = |manager: &str, fields: Value| {
            let entry =
                json!({ "manager": manager, "operation": "Apply", "fieldsType": "FieldsV1", "fieldsV1": fields });
            cluster(
                &json!({ "name": "shop", "managedFields": [entry], "labels": { "kustomize.toolkit.fluxcd.io/name": "db" } }),
            )
        };
        let paused = json!({ "f:spec": { "f:paused": {} } });
        let warning = hint(&managed("kustomize-controller", paused.clone()), "paused").unwrap();
        assert_eq!(warning, "Flux owns spec.paused of shop and will revert this change; make the change in Git too");
        let other = hint(&managed("kustomize-controller", paused.clone()), "maintenance").unwrap();
        assert!(other.contains("if the manifest in Git sets"), "{other}");
        let ours = hint(&managed("kubectl-edit", paused), "paused").unwrap();
        assert!(ours.contains("if the manifest in Git sets"), "{ours}");
    }

    #[test]
    fn warning_requires_a_gitops_label_or_annotation() {
        let argo = cluster(&json!({ "name": "shop", "annotations": { "argocd.argoproj.io/tracking-id": "a:b" } }));
        assert!(hint(&argo, "paused").unwrap().starts_with("Argo CD manages shop"));
        let helm = cluster(&json!({ "name": "shop", "labels": { "app.kubernetes.io/instance": "shop" } }));
        assert_eq!(hint(&helm, "paused"), None);
    }
}
