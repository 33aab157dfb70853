//! The defaults that depend on other fields, above all on whether a cluster has only `spec.instances`.
//!
//! The API server fills in schema defaults whatever else the spec says. The fields in `DEPENDENT` therefore have no
//! default in the schema, and get theirs when the spec is parsed.

use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error};
use serde_json::Value;

use super::names;
use crate::v1alpha1::mysql_cluster::{DurabilityMode, Mode, MysqlCluster, MysqlClusterSpec, SemiSyncStatus, TlsMode};

/// Section and field of each setting whose default depends on other fields.
pub const DEPENDENT: [(&str, &str); 6] = [
    ("durability", "mode"),
    ("detection", "tier"),
    ("detection", "replicationSettings"),
    ("failover", "readOnlyPrimary"),
    ("failover", "rebuild"),
    ("failover", "intermediate"),
];

impl MysqlClusterSpec {
    /// Checks whether Baton runs all servers of the cluster: the spec has `instances`, and neither `servers` nor
    /// `podSelector`.
    pub fn has_only_instances(&self) -> bool {
        self.instances.is_some() && self.servers.is_empty() && self.pod_selector.is_none()
    }

    /// Returns the durability mode in effect. `Auto` changes no server while automatic failover is off.
    pub fn durability_mode(&self) -> DurabilityMode {
        match (self.durability.mode, self.failover.mode) {
            (DurabilityMode::Auto, Mode::DetectOnly) => DurabilityMode::AsFound,
            (mode, _) => mode,
        }
    }
}

impl MysqlCluster {
    /// Checks whether existing servers have settings that Baton must restore before the cluster is deleted.
    pub fn has_changed_servers(&self) -> bool {
        let semi_sync = self.status.as_ref().and_then(|status| status.semi_sync.as_ref());
        semi_sync.is_some_and(SemiSyncStatus::has_changes) && !self.spec.has_only_instances()
    }

    /// Fills in the generated Secrets and the default Services of a cluster that has only instances. The result is for
    /// reading, and must not be written back.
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

/// Returns the defaults of the fields in [`DEPENDENT`], in that order.
fn defaults(spec: &Value) -> [&'static str; DEPENDENT.len()] {
    let has = |field: &str| !spec[field].is_null();
    let mode = if spec["failover"]["mode"] == "DetectOnly" { "DetectOnly" } else { "Automatic" };
    if has("instances") && !has("servers") && !has("podSelector") {
        let durability = match spec["instances"]["count"].as_u64() {
            Some(1) => "AsFound",
            Some(2) => "Auto",
            _ => "SemiSync",
        };
        let rejoins = spec["failover"]["oldPrimary"].as_str().is_none_or(|handling| handling == "Rejoin");
        return [durability, "Fast", "Enforce", "Automatic", if rejoins { "Clone" } else { "Never" }, mode];
    }
    let is_off = mode == "DetectOnly";
    let settings = if is_off || spec["durability"]["mode"] == "AsFound" { "Report" } else { "Enforce" };
    ["Auto", "Standard", settings, if is_off { mode } else { "AfterRestart" }, "Never", mode]
}

/// Adds the defaults of [`DEPENDENT`] to a spec.
fn fill_in(spec: &mut Value) {
    if !spec.is_object() {
        return;
    }
    for ((section, field), default) in DEPENDENT.into_iter().zip(defaults(spec)) {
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
        DEPENDENT.iter().map(|(section, field)| spec[section][field].clone()).collect()
    }

    fn instances(count: u32) -> Value {
        json!({ "count": count, "image": "mysql:8.4", "storage": { "size": "1Gi" } })
    }

    #[test]
    fn instances_alone_get_the_lossless_defaults() {
        assert_eq!(
            dependent(json!({ "instances": instances(3) })),
            ["SemiSync", "Fast", "Enforce", "Automatic", "Clone", "Automatic"]
        );
        assert_eq!(dependent(json!({ "instances": instances(1) }))[0], "AsFound");
        assert_eq!(dependent(json!({ "instances": instances(2) }))[0], "Auto");
    }

    #[test]
    fn existing_servers_keep_their_defaults_beside_instances() {
        let expected = ["Auto", "Standard", "Enforce", "AfterRestart", "Never", "Automatic"];
        let mut spec = json!({ "servers": [{ "host": "db-1" }], "credentials": { "secretName": "shop" } });
        assert_eq!(dependent(spec.clone()), expected);
        spec["instances"] = instances(3);
        assert_eq!(dependent(spec), expected);
    }

    #[test]
    fn explicit_values_are_kept() {
        let spec = json!({ "instances": instances(3), "detection": { "tier": "Standard" },
            "durability": { "mode": "AsFound" }, "failover": { "oldPrimary": "Fence" } });
        assert_eq!(dependent(spec), ["AsFound", "Standard", "Enforce", "Automatic", "Never", "Automatic"]);
    }

    #[test]
    fn detect_only_turns_every_unasked_change_off() {
        let spec = json!({ "servers": [{ "host": "db-1" }], "failover": { "mode": "DetectOnly" } });
        let mode = serde_json::from_value::<MysqlClusterSpec>(spec.clone()).unwrap().durability_mode();
        assert_eq!(mode, DurabilityMode::AsFound);
        assert_eq!(dependent(spec)[2..], ["Report", "DetectOnly", "Never", "DetectOnly"]);
    }
}
