//! Resources as programs read them (`-o`).

use kube::ResourceExt;
use serde_json::{Value, json};

use super::{Fault, session::Kind};
use crate::core::printable;

/// How something is printed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Output {
    /// For people.
    #[default]
    Text,
    /// For people with a wide screen.
    Wide,
    /// The resource as JSON.
    Json,
    /// The resource as YAML.
    Yaml,
    /// `kind.group/name`.
    Name,
}

impl Output {
    /// Whether people read it.
    pub(super) fn is_text(self) -> bool {
        matches!(self, Self::Text | Self::Wide)
    }
}

/// `mysqlcluster.mysql.baton.dev/shop`.
pub(super) fn name<K: Kind>(object: &K) -> String {
    format!("{}.{}/{}", K::kind(&()).to_lowercase(), K::group(&()), object.name_any())
}

/// One object as it is stored, without what only the API server needs.
pub(super) fn value<K: Kind>(object: &K) -> Result<Value, Fault> {
    let mut object = object.clone();
    object.meta_mut().managed_fields = None;
    let mut value = serde_json::to_value(object).map_err(|error| Fault::Format(error.to_string()))?;
    if let Some(fields) = value.as_object_mut() {
        // Items of a list come without.
        fields.insert("apiVersion".to_owned(), json!(K::api_version(&())));
        fields.insert("kind".to_owned(), json!(K::kind(&())));
    }
    Ok(value)
}

/// As YAML.
pub(super) fn yaml(value: &Value) -> Result<String, Fault> {
    serde_saphyr::to_string(value).map_err(|error| Fault::Format(error.to_string()))
}

/// A value as JSON or YAML, without characters that a terminal interprets.
pub(super) fn text(value: &Value, output: Output) -> Result<String, Fault> {
    // The YAML writer leaves tabs and bidirectional controls as they are. JSON can escape them, and is valid YAML.
    match (output == Output::Yaml).then(|| yaml(value)).transpose()? {
        Some(yaml) if printable::is_plain(&yaml) => Ok(yaml),
        _ => Ok(printable::json(&format!("{value:#}"))),
    }
}

/// One object; `None`: people read it.
pub(super) fn object<K: Kind>(object: &K, output: Output) -> Result<Option<String>, Fault> {
    match output {
        Output::Text | Output::Wide => Ok(None),
        Output::Name => Ok(Some(name(object))),
        Output::Json | Output::Yaml => text(&value(object)?, output).map(Some),
    }
}

/// Several; `None`: people read them.
pub(super) fn objects<K: Kind>(objects: &[K], output: Output) -> Result<Option<String>, Fault> {
    match output {
        Output::Text | Output::Wide => Ok(None),
        Output::Name => Ok(Some(objects.iter().map(name).collect::<Vec<_>>().join("\n"))),
        Output::Json | Output::Yaml => {
            let items = objects.iter().map(value).collect::<Result<Vec<_>, _>>()?;
            text(&json!({ "apiVersion": "v1", "kind": "List", "items": items }), output).map(Some)
        }
    }
}
