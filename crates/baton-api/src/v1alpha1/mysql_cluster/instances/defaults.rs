//! The defaults of a cluster that has only `spec.instances`, and no existing servers.
//!
//! The API server fills in schema defaults whatever else the spec says. The fields in `DEPENDENT` therefore have no
//! default in the schema, and get theirs when the spec is parsed.

use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error};
use serde_json::Value;

use super::names;
use crate::v1alpha1::mysql_cluster::{MysqlCluster, MysqlClusterSpec, TlsMode};

/// Section, field and default of each setting whose default differs for a cluster that has only instances.
pub(crate) const DEPENDENT: [(&str, &str, &str); 5] = [
    ("durability", "mode", "SemiSync"),
    ("detection", "tier", "Fast"),
    ("detection", "replicationSettings", "Enforce"),
    ("failover", "readOnlyPrimary", "Automatic"),
    ("failover", "rebuild", "Clone"),
];

impl MysqlClusterSpec {
    /// Checks whether Baton runs all servers of the cluster: the spec has `instances`, and neither `servers` nor
    /// `podSelector`.
    #[must_use]
    pub fn has_only_instances(&self) -> bool {
        self.instances.is_some() && self.servers.is_empty() && self.pod_selector.is_none()
    }
}

impl MysqlCluster {
    /// Fills in the generated Secrets and the default Services of a cluster that has only instances. The result is for
    /// reading, and must not be written back.
    #[must_use]
    pub fn with_generated_names(mut self) -> Self {
        let (name, spec) = (self.metadata.name.as_deref().unwrap_or_default(), &mut self.spec);
        if !spec.has_only_instances() {
            return self;
        }
        if spec.credentials.is_unset() {
            spec.credentials.secret_name = names::operator_secret(name);
        }
        if matches!(spec.tls.mode, TlsMode::Preferred | TlsMode::Required) && spec.tls.ca_secret_name.is_none() {
            // `VerifyIdentity` would make replicas connect by name, and so make failovers depend on the cluster DNS.
            (spec.tls.mode, spec.tls.ca_secret_name) = (TlsMode::VerifyCA, Some(names::server_secret(name)));
        }
        let routing = spec.routing.get_or_insert_default();
        routing.primary_service.get_or_insert_with(|| name.to_owned());
        routing.replica_service.get_or_insert_with(|| names::replica_service(name));
        self
    }
}

/// Adds the defaults of [`DEPENDENT`] to a spec that has only instances.
fn fill_in(spec: &mut Value) {
    let has = |field: &str| spec.get(field).is_some_and(|value| !value.is_null());
    if !has("instances") || has("servers") || has("podSelector") {
        return;
    }
    let single = spec["instances"]["count"] == 1;
    let rejoins = spec["failover"]["oldPrimary"].as_str().is_none_or(|handling| handling == "Rejoin");
    let applies = |field: &str| !(field == "mode" && single || field == "rebuild" && !rejoins);
    for (section, field, default) in DEPENDENT.into_iter().filter(|(_, field, _)| applies(field)) {
        let section = &mut spec[section];
        if (section.is_object() || section.is_null()) && section[field].is_null() {
            section[field] = default.into();
        }
    }
}

// `#[serde(remote = "Self")]` turns the derived implementations into inherent functions, which these call.
impl<'de> Deserialize<'de> for MysqlClusterSpec {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut spec = Value::deserialize(deserializer)?;
        fill_in(&mut spec);
        Self::deserialize(spec).map_err(D::Error::custom)
    }
}

impl Serialize for MysqlClusterSpec {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        Self::serialize(self, serializer)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn dependent(spec: Value) -> Vec<Value> {
        let spec = json!(serde_json::from_value::<MysqlClusterSpec>(spec).unwrap());
        DEPENDENT.iter().map(|(section, field, _)| spec[section][field].clone()).collect()
    }

    fn instances(count: u32) -> Value {
        json!({ "count": count, "image": "mysql:8.4", "storage": { "size": "1Gi" } })
    }

    #[test]
    fn instances_alone_get_the_lossless_defaults() {
        assert_eq!(
            dependent(json!({ "instances": instances(3) })),
            ["SemiSync", "Fast", "Enforce", "Automatic", "Clone"]
        );
        assert_eq!(dependent(json!({ "instances": instances(1) }))[0], "AsFound");
    }

    #[test]
    fn existing_servers_keep_their_defaults_beside_instances() {
        let released = ["AsFound", "Standard", "Report", "DetectOnly", "Never"];
        let mut spec = json!({ "servers": [{ "host": "db-1" }], "credentials": { "secretName": "shop" } });
        assert_eq!(dependent(spec.clone()), released);
        spec["instances"] = instances(3);
        assert_eq!(dependent(spec), released);
    }

    #[test]
    fn explicit_values_are_kept() {
        let spec = json!({ "instances": instances(3), "detection": { "tier": "Standard" },
            "durability": { "mode": "AsFound" }, "failover": { "oldPrimary": "Fence" } });
        assert_eq!(dependent(spec), ["AsFound", "Standard", "Enforce", "Automatic", "Never"]);
    }
}
