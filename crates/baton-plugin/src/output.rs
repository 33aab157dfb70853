//! Output formats (`-o`), and the serialization of resources for the machine-readable ones.

use baton_core::report::printable;
use kube::ResourceExt;
use serde_json::{Value, json};

use super::{PluginError, session::Kind};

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
pub(super) fn name<K: Kind>(object: &K) -> String {
    format!("{}.{}/{}", K::kind(&()).to_lowercase(), K::group(&()), object.name_any())
}

/// Converts an object to JSON without `metadata.managedFields`.
pub(super) fn value<K: Kind>(object: &K) -> Result<Value, PluginError> {
    let mut object = object.clone();
    object.meta_mut().managed_fields = None;
    let mut value = serde_json::to_value(object).map_err(|error| PluginError::Format(error.to_string()))?;
    if let Some(fields) = value.as_object_mut() {
        // The items of a list response lack `apiVersion` and `kind`.
        fields.insert("apiVersion".to_owned(), json!(K::api_version(&())));
        fields.insert("kind".to_owned(), json!(K::kind(&())));
    }
    Ok(value)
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
pub(super) fn object<K: Kind>(object: &K, output: Output) -> Result<Option<String>, PluginError> {
    match output {
        Output::Text | Output::Wide => Ok(None),
        Output::Name => Ok(Some(name(object))),
        Output::Json | Output::Yaml => text(&value(object)?, output).map(Some),
    }
}

/// Formats several objects as a `List`, or as one name per line. Returns `None` for the text formats, which the caller
/// renders.
pub(super) fn objects<K: Kind>(objects: &[K], output: Output) -> Result<Option<String>, PluginError> {
    match output {
        Output::Text | Output::Wide => Ok(None),
        Output::Name => Ok(Some(objects.iter().map(name).collect::<Vec<_>>().join("\n"))),
        Output::Json | Output::Yaml => {
            let items = objects.iter().map(value).collect::<Result<Vec<_>, _>>()?;
            text(&json!({ "apiVersion": "v1", "kind": "List", "items": items }), output).map(Some)
        }
    }
}
