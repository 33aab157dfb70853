//! Generation of YAML manifests for `kubectl apply`. Fields that have their schema default are omitted.

use std::collections::BTreeMap;

use baton_api::v1alpha1::{
    MysqlCluster, MysqlClusterSpec, MysqlFleet, MysqlFleetSpec,
    crds::{self, RenderError},
    mysql_fleet::{INTERVAL, Prune, Seed, Source},
};
use baton_core::report::printable;
use k8s_openapi::{
    api::core::v1::Secret, apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition,
    apimachinery::pkg::apis::meta::v1::ObjectMeta,
};
use serde_json::{Map, Value, json};

use super::{Options, Refused};

/// Base name of the Secret with Baton's MySQL account. An import prefixes it with the name of the cluster or fleet.
pub const SECRET: &str = "baton-mysql";
/// Maximum number of seeds, from the `MysqlFleet` schema.
const SEEDS_MAX: usize = 1024;

/// A generated Kubernetes object.
#[derive(Debug, Clone)]
pub enum Object {
    /// The Secret with the MySQL account.
    Secret(Box<Secret>),
    /// A single cluster.
    Cluster(Box<MysqlCluster>),
    /// A fleet that lists all clusters.
    Fleet(Box<MysqlFleet>),
}

/// Returns the name of the Secret that the clusters refer to.
pub fn secret_name(options: &Options) -> String {
    options.secret.clone().unwrap_or_else(|| SECRET.to_owned())
}

/// Returns the name of the Secret for the cluster or fleet `owner`. The name includes the owner, so that imports of
/// different files do not overwrite each other's Secret.
pub(super) fn secret_name_for(owner: Option<&str>, options: &Options) -> String {
    owner.filter(|_| options.secret.is_none()).map_or_else(|| secret_name(options), |owner| format!("{owner}-{SECRET}"))
}

/// Builds the Secret with the given name and keys. Returns `None` if the options name an existing Secret.
pub(super) fn named_secret(name: &str, keys: &[(&str, String)], options: &Options) -> Option<Object> {
    let metadata =
        ObjectMeta { name: Some(name.to_owned()), namespace: options.namespace.clone(), ..ObjectMeta::default() };
    let keys: BTreeMap<_, _> = keys.iter().map(|(key, value)| ((*key).to_owned(), value.clone())).collect();
    let secret = Secret { metadata, string_data: Some(keys), ..Secret::default() };
    options.secret.is_none().then(|| Object::Secret(Box::new(secret)))
}

/// Builds one `MysqlCluster` for each spec.
pub fn clusters(specs: Vec<(String, MysqlClusterSpec)>, options: &Options) -> Vec<Object> {
    let object = |(name, spec): (String, MysqlClusterSpec)| {
        let mut cluster = MysqlCluster::new(&name, spec);
        cluster.metadata.namespace.clone_from(&options.namespace);
        Object::Cluster(Box::new(cluster))
    };
    specs.into_iter().map(object).collect()
}

/// Builds one `MysqlFleet` that lists all clusters.
///
/// # Errors
/// [`Refused`] if the clusters do not fit a fleet: their specs differ but a fleet has one template, a server has a
/// zone, region or label that a seed cannot hold, or there are too many servers.
pub fn fleet(name: &str, specs: &[(String, MysqlClusterSpec)], options: &Options) -> Result<Object, Refused> {
    let count: usize = specs.iter().map(|(_, spec)| spec.servers.len()).sum();
    if count > SEEDS_MAX {
        return Err(
            format!("there are {count} servers; the limit for a fleet's seeds is {SEEDS_MAX}: omit --fleet").into()
        );
    }
    let schema = schemas().map_err(|error| error.to_string())?.remove("MysqlCluster").unwrap_or_default();
    let mut templates = specs.iter().map(|(_, spec)| {
        let mut alike = spec.clone();
        alike.cluster_name = None;
        alike.servers.clear();
        template(&schema, &alike).map_err(|error| Refused::from(error.to_string()))
    });
    let first = templates.next().transpose()?.unwrap_or_default();
    for (other, (cluster, _)) in templates.zip(specs.iter().skip(1)) {
        if let Some(field) = differs(&first, &other?) {
            return Err(format!(
                "spec.{field} of {cluster} differs from the first cluster's, but a fleet has one template; omit --fleet"
            )
            .into());
        }
    }
    let mut servers = specs.iter().flat_map(|(_, spec)| &spec.servers);
    if servers.any(|server| server.zone.is_some() || server.region.is_some() || !server.labels.is_empty()) {
        return Err(
            "the file's patterns assign zones, regions or labels, which a fleet's seeds cannot hold; omit --fleet"
                .to_owned()
                .into(),
        );
    }
    let seeds = specs.iter().flat_map(|(object, spec)| {
        let name = spec.cluster_name.as_ref().unwrap_or(object);
        spec.servers.iter().map(|server| Seed {
            name: name.clone(),
            host: server.host.clone(),
            port: server.port,
            domain: None,
        })
    });
    let source = Source { sql: None, http: None, seeds: Some(seeds.collect()) };
    let spec = MysqlFleetSpec { source, interval: INTERVAL, template: first, prune: Prune::default() };
    let mut fleet = MysqlFleet::new(name, spec);
    fleet.metadata.namespace.clone_from(&options.namespace);
    Ok(Object::Fleet(Box::new(fleet)))
}

/// Returns the first field in which the fleet templates of two clusters differ.
fn differs<'a>(one: &'a Map<String, Value>, other: &'a Map<String, Value>) -> Option<&'a str> {
    one.keys().chain(other.keys()).find(|field| one.get(*field) != other.get(*field)).map(String::as_str)
}

fn template(schema: &Value, spec: &MysqlClusterSpec) -> Result<Map<String, Value>, serde_json::Error> {
    let mut value = serde_json::to_value(spec)?;
    if let Some(schema) = schema.pointer("/properties/spec") {
        strip_defaults(schema, &mut value);
    }
    Ok(value.as_object().cloned().unwrap_or_default())
}

/// Returns the schemas of Baton's CRDs, keyed by kind.
fn schemas() -> Result<BTreeMap<String, Value>, RenderError> {
    let of = |crd: CustomResourceDefinition| {
        let versions = serde_json::to_value(crd.spec.versions)?;
        Ok((crd.spec.names.kind, versions.pointer("/0/schema/openAPIV3Schema").cloned().unwrap_or_default()))
    };
    let mut schemas: BTreeMap<_, _> = crds::definitions()?.into_iter().map(of).collect::<Result<_, RenderError>>()?;
    if let Some(spec) = schemas.get_mut("MysqlCluster").and_then(|schema| schema.pointer_mut("/properties/spec")) {
        add_defaults(spec, &json!(MysqlClusterSpec::default()));
    }
    Ok(schemas)
}

/// Adds the values in `defaults` to the enums of `schema` that have no default, because the operator applies theirs.
fn add_defaults(schema: &mut Value, defaults: &Value) {
    for (name, default) in defaults.as_object().into_iter().flatten() {
        match schema.pointer_mut(&format!("/properties/{name}")) {
            Some(Value::Object(field)) if field.contains_key("enum") => {
                field.entry("default").or_insert_with(|| default.clone());
            }
            Some(section) => add_defaults(section, default),
            None => {}
        }
    }
}

/// Removes the fields of `value` that equal their default in `schema`. Failover modes are always kept, so that the
/// manifest shows whether Baton acts automatically.
fn strip_defaults(schema: &Value, value: &mut Value) {
    match value {
        Value::Object(fields) => fields.retain(|name, value| {
            let Some(schema) = schema.get("properties").and_then(|fields| fields.get(name)) else { return true };
            strip_defaults(schema, value);
            let acts = schema["enum"] == json!(["Automatic", "DetectOnly"]);
            let default = schema.get("default").filter(|_| !acts);
            default.is_none_or(|default| *value != json!({}) && value != default)
        }),
        Value::Array(items) => {
            if let Some(schema) = schema.get("items") {
                items.iter_mut().for_each(|item| strip_defaults(schema, item));
            }
        }
        _ => {}
    }
}

/// Converts the objects to JSON values, without the fields that have their default.
///
/// # Errors
/// [`RenderError`] if serialization fails, which would be a bug in Baton.
pub fn values(objects: &[Object]) -> Result<Vec<Value>, RenderError> {
    let schemas = schemas()?;
    let value = |object: &Object| {
        let (kind, mut value) = match object {
            Object::Secret(secret) => ("Secret", serde_json::to_value(secret)?),
            Object::Cluster(cluster) => ("MysqlCluster", serde_json::to_value(cluster)?),
            Object::Fleet(fleet) => ("MysqlFleet", serde_json::to_value(fleet)?),
        };
        if let Some(schema) = schemas.get(kind) {
            strip_defaults(schema, &mut value);
        }
        Ok(value)
    };
    objects.iter().map(value).collect()
}

/// Renders the objects as a multi-document YAML stream.
///
/// # Errors
/// [`RenderError`] if serialization fails, which would be a bug in Baton.
pub fn yaml(objects: &[Object]) -> Result<String, RenderError> {
    let document = |value: &Value| {
        let yaml = crds::yaml(value)?;
        // The YAML writer leaves tabs and bidirectional controls as they are. JSON can escape them, and is valid YAML.
        let json = || printable::json(&format!("{value:#}\n"));
        Ok(format!("---\n{}", if printable::is_plain(&yaml) { yaml } else { json() }))
    };
    values(objects)?.iter().map(document).collect()
}
