//! Output formats (`-o`), and the serialization of resources for the machine-readable ones.

use baton_api::v1alpha1::MysqlCluster;
use baton_core::report::printable;
use kube::{Resource, core::DynamicObject};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::PluginError;

/// Output format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Output {
    /// Human-readable text.
    #[default]
    Text,
    /// Human-readable text with additional columns.
    Wide,
    /// The resource as JSON.
    Json,
    /// The resource as YAML.
    Yaml,
    /// `kind.group/name`.
    Name,
}

impl Output {
    /// Checks whether the format is human-readable text.
    pub(super) fn is_text(self) -> bool {
        matches!(self, Self::Text | Self::Wide)
    }
}

/// Returns the object's name as `-o name` prints it, for example `mysqlcluster.mysql.baton.dev/shop`.
pub(super) fn name(object: &impl Serialize) -> String {
    let object = json!(object);
    let text = |path| object.pointer(path).and_then(Value::as_str).unwrap_or_default();
    format!("{}.{}/{}", text("/kind").to_lowercase(), MysqlCluster::group(&()), text("/metadata/name"))
}

/// Converts an object to JSON without `metadata.managedFields`.
pub(super) fn value(object: &impl Serialize) -> Value {
    let mut value = json!(object);
    value["metadata"].as_object_mut().and_then(|metadata| metadata.remove("managedFields"));
    value
}

/// Returns a cluster for printing. YAML has only the stored fields, so that applying it pins no computed default. JSON
/// also has the defaults, because released programs read their keys.
pub(super) fn cluster(stored: &DynamicObject, output: Output) -> Value {
    let mut value = json!(stored);
    if let (Output::Json, Ok(parsed)) = (output, MysqlCluster::deserialize(&value)) {
        add_missing(&mut value, &json!(parsed));
    }
    value
}

fn add_missing(to: &mut Value, from: &Value) {
    let (Value::Object(to), Value::Object(from)) = (to, from) else { return };
    from.iter().for_each(|(name, field)| add_missing(to.entry(name).or_insert_with(|| field.clone()), field));
}

/// Serializes a value as YAML.
pub(super) fn yaml(value: &Value) -> Result<String, PluginError> {
    serde_saphyr::to_string(value).map_err(|error| PluginError::Format(error.to_string()))
}

/// Serializes a value as JSON or YAML, with terminal control characters escaped.
pub(super) fn text(value: &Value, output: Output) -> Result<String, PluginError> {
    // The YAML writer does not escape tabs and bidirectional controls. In that case fall back to JSON, which can escape
    // them and is valid YAML.
    match (output == Output::Yaml).then(|| yaml(value)).transpose()? {
        Some(yaml) if printable::is_plain(&yaml) => Ok(yaml),
        _ => Ok(printable::json(&format!("{value:#}"))),
    }
}

/// Formats one object. Returns `None` for the text formats, which the caller renders.
pub(super) fn object<K: Serialize>(object: &K, output: Output) -> Result<Option<String>, PluginError> {
    match output {
        Output::Text | Output::Wide => Ok(None),
        Output::Name => Ok(Some(name(object))),
        Output::Json | Output::Yaml => text(&value(object), output).map(Some),
    }
}

/// Formats several objects as a `List`, or as one name per line. Returns `None` for the text formats, which the caller
/// renders.
pub(super) fn objects<K: Serialize>(objects: &[K], output: Output) -> Result<Option<String>, PluginError> {
    match output {
        Output::Text | Output::Wide => Ok(None),
        Output::Name => Ok(Some(objects.iter().map(name).collect::<Vec<_>>().join("\n"))),
        Output::Json | Output::Yaml => {
            let items = objects.iter().map(value).collect::<Vec<_>>();
            text(&json!({ "apiVersion": "v1", "kind": "List", "items": items }), output).map(Some)
        }
    }
}
