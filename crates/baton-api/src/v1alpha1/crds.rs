//! Generates the CustomResourceDefinitions as YAML, for `kubectl apply` (`crds/`) and for the Helm chart.
//!
//! The derived schemas are normalized so that the API server accepts them without warnings.
//! A test checks that the files in the repository match this output.

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube::CustomResourceExt;
use serde::Serialize;
use serde_json::{Map, Value};

use super::{
    MysqlBackup, MysqlBackupSchedule, MysqlCluster, MysqlDatabase, MysqlFailover, MysqlFleet, MysqlOperation,
    MysqlRegistration, MysqlSwitchover, MysqlUser, mysql_cluster::instances::defaults::DEPENDENT,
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
pub fn definitions() -> Result<Vec<CustomResourceDefinition>, RenderError> {
    let mut cluster = serde_json::to_value(MysqlCluster::crd())?;
    if let Some(spec) = cluster.pointer_mut(SPEC) {
        remove_dependent_defaults(spec);
    }
    let all = [
        serde_json::from_value(cluster)?,
        MysqlFailover::crd(),
        MysqlSwitchover::crd(),
        MysqlOperation::crd(),
        MysqlFleet::crd(),
        MysqlRegistration::crd(),
        MysqlUser::crd(),
        MysqlDatabase::crd(),
        MysqlBackup::crd(),
        MysqlBackupSchedule::crd(),
    ];
    let normalised = all.into_iter().map(|crd| {
        let mut crd = serde_json::to_value(crd)?;
        if let Some(schema) = crd.pointer_mut("/spec/versions/0/schema/openAPIV3Schema") {
            normalize(schema);
        }
        Ok(serde_json::from_value(crd)?)
    });
    normalised.collect()
}

/// Removes the defaults that depend on other fields from the schema of `spec`.
fn remove_dependent_defaults(spec: &mut Value) {
    for (section, field) in DEPENDENT {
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

/// Returns all CRDs as one multi-document YAML stream, for `kubectl apply -f -`.
pub fn render() -> Result<String, RenderError> {
    let texts: Result<Vec<_>, _> = definitions()?.iter().map(yaml).collect();
    Ok(texts?.iter().map(|text| format!("---\n{text}")).collect())
}

/// Serializes an object as YAML.
pub fn yaml(object: &impl Serialize) -> Result<String, RenderError> {
    serde_saphyr::to_string(object).map_err(|error| RenderError::Yaml(error.to_string()))
}
