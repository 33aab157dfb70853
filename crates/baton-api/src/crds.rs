//! Generates the CustomResourceDefinitions as YAML, for `kubectl apply` (`crds/`) and for the Helm chart.
//!
//! The derived schemas are normalized so that the API server accepts them without warnings, and the rules of
//! [`super::unsupported`] are added. A test checks that the files in the repository match this output.

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube::{CustomResourceExt, ResourceExt};
use schemars::{JsonSchema, generate::SchemaSettings};
use serde::Serialize;
use serde_json::{Map, Value, json};

use super::{
    MysqlBackup, MysqlBackupSchedule, MysqlCluster, MysqlDatabase, MysqlFailover, MysqlFleet, MysqlOperation,
    MysqlRegistration, MysqlSwitchover, MysqlUser,
    additions::{BackupAdditions, EndpointAddition, InstanceAdditions, RestoreAdditions, TestAdditions, UserAdditions},
    mysql_cluster::{instances::defaults::DEPENDENT, standby::SourceAdditions},
    unsupported::UNSUPPORTED,
};

/// Failure to serialize a CRD or another object. Indicates a bug in Baton.
#[derive(Debug, thiserror::Error)]
pub enum RenderError {
    /// Conversion to or from JSON failed.
    #[error("failed to serialize the object as JSON")]
    Json(#[from] serde_json::Error),
    /// Serialization to YAML failed.
    #[error("failed to serialize the object as YAML: {0}")]
    Yaml(String),
}

/// Schema formats that the API server recognizes. It warns about unknown formats.
const FORMATS: [&str; 4] = ["date-time", "int32", "int64", "double"];

/// Place of the schema of `spec` in a CRD.
const SPEC: &str = "/spec/versions/0/schema/openAPIV3Schema/properties/spec";

/// Returns all CRDs with normalized schemas, ready to apply.
///
/// # Errors
/// [`RenderError`] if serialization fails.
pub fn definitions() -> Result<Vec<CustomResourceDefinition>, RenderError> {
    let mut cluster = serde_json::to_value(MysqlCluster::crd())?;
    if let Some(spec) = cluster.pointer_mut(SPEC) {
        add_fields::<InstanceAdditions>(&mut spec["properties"]["instances"]);
        add_backup_fields(spec);
        add_source_fields(spec);
        add_proxy_rule(spec);
        reject_unsupported(spec);
        remove_dependent_defaults(spec);
    }
    let mut user = serde_json::to_value(MysqlUser::crd())?;
    user.pointer_mut(SPEC).into_iter().for_each(add_fields::<UserAdditions>);
    let mut backup = serde_json::to_value(MysqlBackup::crd())?;
    backup.pointer_mut(SPEC).into_iter().for_each(add_fields::<TestAdditions>);
    let others = [
        MysqlFailover::crd(),
        MysqlSwitchover::crd(),
        MysqlOperation::crd(),
        MysqlFleet::crd(),
        MysqlRegistration::crd(),
        serde_json::from_value(user)?,
        MysqlDatabase::crd(),
        serde_json::from_value(backup)?,
        MysqlBackupSchedule::crd(),
    ];
    let others = others.map(serde_json::to_value);
    let all = [cluster].into_iter().chain(others.into_iter().collect::<Result<Vec<_>, _>>()?);
    let normalised = all.map(|mut crd| {
        if let Some(schema) = crd.pointer_mut("/spec/versions/0/schema/openAPIV3Schema") {
            normalize(schema);
        }
        Ok(serde_json::from_value(crd)?)
    });
    normalised.collect()
}

/// Adds the fields of `T` to the schema of an object.
fn add_fields<T: JsonSchema>(schema: &mut Value) {
    let settings = SchemaSettings::openapi3().with(|settings| settings.inline_subschemas = true);
    let settings = settings.with_transform(kube::core::schema::StructuralSchemaRewriter);
    let mut added = settings.into_generator().into_root_schema_for::<T>().to_value();
    if let (Value::Object(fields), Value::Object(added)) = (&mut schema["properties"], added["properties"].take()) {
        fields.extend(added);
    }
}

/// Adds the further fields of `backup` and `restore` to the schema of `spec`.
fn add_backup_fields(spec: &mut Value) {
    add_fields::<BackupAdditions>(&mut spec["properties"]["backup"]);
    add_fields::<RestoreAdditions>(&mut spec["properties"]["restore"]);
    for (section, store) in [("backup", "gcs"), ("backup", "azure"), ("restore", "gcs"), ("restore", "azure")] {
        add_fields::<EndpointAddition>(&mut spec["properties"][section]["properties"][store]);
    }
    let rule = "!has(self.backup) || !has(self.backup.autoRestore) || !self.backup.autoRestore || has(self.instances)";
    if let Some(rules) = spec["x-kubernetes-validations"].as_array_mut() {
        rules.push(json!({ "rule": rule, "message": "backup.autoRestore requires instances" }));
    }
}

/// Adds `standby` and `import` to the schema of `spec`.
fn add_source_fields(spec: &mut Value) {
    add_fields::<SourceAdditions>(spec);
    for store in ["gcs", "azure"] {
        add_fields::<EndpointAddition>(
            &mut spec["properties"]["standby"]["properties"]["repository"]["properties"][store],
        );
    }
    let rules = [
        (
            "!has(self.standby) && !has(self.__import__) || has(self.instances) && !has(self.servers) && !has(self.podSelector)",
            "standby and import require instances, and neither servers nor podSelector",
        ),
        (
            "!has(self.__import__) || !has(self.standby) && !has(self.restore)",
            "import cannot be combined with standby or restore",
        ),
    ];
    if let Some(present) = spec["x-kubernetes-validations"].as_array_mut() {
        present.extend(rules.map(|(rule, message)| json!({ "rule": rule, "message": message })));
    }
}

/// Adds the rule that the proxy needs a Service to the schema of `spec`.
fn add_proxy_rule(spec: &mut Value) {
    let rule = "!has(self.routing) || !has(self.routing.proxy) || has(self.routing.primaryService) || \
                has(self.instances) && !has(self.servers) && !has(self.podSelector)";
    if let Some(rules) = spec["x-kubernetes-validations"].as_array_mut() {
        rules.push(json!({ "rule": rule, "message": "routing.proxy requires routing.primaryService" }));
    }
}

/// Adds the rules of [`UNSUPPORTED`] to the schema of `spec`.
fn reject_unsupported(spec: &mut Value) {
    let rules = UNSUPPORTED.iter().map(|refused| json!({ "rule": refused.rule, "message": refused.message }));
    if let Some(present) = spec.get_mut("x-kubernetes-validations").and_then(Value::as_array_mut) {
        present.extend(rules);
    }
}

/// Removes the defaults that depend on `spec.instances` from the schema of `spec`.
fn remove_dependent_defaults(spec: &mut Value) {
    for (section, field, _) in DEPENDENT {
        for (path, key) in [("default".to_owned(), field), (format!("properties/{field}"), "default")] {
            if let Some(Value::Object(object)) = spec.pointer_mut(&format!("/properties/{section}/{path}")) {
                object.remove(key);
            }
        }
    }
}

/// Recursively removes `nullable` and Rust-specific number formats such as `uint32` from a derived schema, and explains its
/// patterns.
///
/// Baton treats null like an absent field, and a stored null would break the CEL rules that use `has()`. CEL cannot read a
/// value without a type, so that can stay nullable.
fn normalize(schema: &mut Value) {
    match schema {
        Value::Object(object) => normalize_object(object),
        Value::Array(items) => items.iter_mut().for_each(normalize),
        _ => {}
    }
}

fn normalize_object(object: &mut Map<String, Value>) {
    let untyped = object.contains_key("x-kubernetes-preserve-unknown-fields") && !object.contains_key("type");
    if object.get("nullable").is_some_and(Value::is_boolean) && !untyped {
        object.remove("nullable");
    }
    if object.get("format").and_then(Value::as_str).is_some_and(|format| !FORMATS.contains(&format)) {
        object.remove("format");
    }
    object.values_mut().for_each(normalize);
    super::patterns::explain(object);
}

/// A generated file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct File {
    /// Path relative to the repository root.
    pub path: String,
    /// File content.
    pub text: String,
}

/// Returns all generated files: `crds/*.yaml` and the CRD templates of the Helm chart.
///
/// # Errors
/// [`RenderError`] if serialization fails.
pub fn generate() -> Result<Vec<File>, RenderError> {
    let mut files = Vec::new();
    for crd in definitions()? {
        let name = format!("{}.yaml", crd.name_any());
        let text = yaml(&crd)?;
        files.push(File { path: format!("crds/{name}"), text: format!("{HEADER}{text}") });
        files.push(File { path: format!("charts/baton/templates/crds/{name}"), text: template(&text) });
    }
    Ok(files)
}

/// Returns all CRDs as one multi-document YAML stream, for `kubectl apply -f -`.
///
/// # Errors
/// [`RenderError`] if serialization fails.
pub fn render() -> Result<String, RenderError> {
    let texts: Result<Vec<_>, _> = definitions()?.iter().map(yaml).collect();
    Ok(texts?.iter().map(|text| format!("---\n{text}")).collect())
}

/// First line of every generated file.
const HEADER: &str = "# Generated by `baton crds`; the fields are explained by `kubectl explain`.\n";

/// Serializes an object as YAML.
///
/// # Errors
/// [`RenderError`] if serialization fails.
pub fn yaml(object: &impl Serialize) -> Result<String, RenderError> {
    serde_saphyr::to_string(object).map_err(|error| RenderError::Yaml(error.to_string()))
}

/// Wraps a CRD in a Helm template, so that `helm upgrade` updates it. The chart value `crds.install` enables the
/// template, and `crds.keep` makes the CRD survive `helm uninstall`.
fn template(text: &str) -> String {
    let keep = "  {{- if .Values.crds.keep }}\n  annotations:\n    helm.sh/resource-policy: keep\n  {{- end }}\n";
    let escaped = text.replace("{{", "{{ \"{{\" }}");
    let annotated = escaped.replacen("metadata:\n", &format!("metadata:\n{keep}"), 1);
    format!("{HEADER}{{{{- if .Values.crds.install }}}}\n{annotated}{{{{- end }}}}\n")
}
