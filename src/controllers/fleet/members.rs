//! Creates, updates and deletes the `MysqlCluster` objects of one fleet.

use std::{
    collections::{BTreeMap, BTreeSet},
    hash::{BuildHasher, RandomState},
};

use baton_client::render::health::{Health, Level};
use jiff::Timestamp;
use kube::{
    Api, Client, Resource, ResourceExt,
    api::{DeleteParams, Patch, PatchParams, Preconditions},
    core::ObjectMeta,
};
use serde::Deserialize;
use serde_json::{
    Map, Value, json,
    value::{RawValue, to_raw_value},
};

use crate::{
    controllers::model::off::{off_value, switched_off},
    core::{
        fleet::{Listed, Seed},
        model::id::ClusterKey,
        report::reason::Reason,
    },
    k8s::{
        cache,
        deadline::{CallError, LIST, call, within},
    },
    v1alpha1::{GROUP, LABEL_FLEET, MysqlCluster, MysqlClusterStatus, VERSION},
};

/// Field manager for the fields that a fleet sets. Fields that users add to a cluster keep their own manager.
const MANAGER: &str = "baton-fleet";
/// Field manager for the switches that a fleet turns off in a cluster whose manifest it cannot apply.
const OFF_MANAGER: &str = "baton-fleet-off";
/// Label of a cluster in which [`OFF_MANAGER`] owns fields.
const LABEL_OFF: &str = "mysql.baton.dev/turned-off";
/// Spec fields that a template must not set, because the inventory determines them.
const INVENTORY_FIELDS: [&str; 4] = ["clusterName", "domain", "servers", "podSelector"];

/// The reasons for rejecting a cluster that only a change of the template can remove.
const REJECTIONS: [&str; 2] = ["InvalidSpec", "DuplicateRoute"];

/// Summary of an existing `MysqlCluster` in the fleet's namespace.
#[derive(Debug, Clone)]
pub(crate) struct Member {
    /// The object has this fleet's label. Either the fleet created it, or a user labeled it for adoption.
    pub ours: bool,
    /// The `Ready` condition is true.
    pub ready: bool,
    /// The `Reconciling` condition is true, as during a failover. The object must not be deleted then, because the
    /// failover would be left unfinished.
    pub recovering: bool,
    /// The reason of the worst finding about the cluster's health, apart from warnings.
    pub(super) unprotected: Option<String>,
    /// The message with which the operator has rejected the object.
    pub(super) rejection: Option<String>,
    /// Whether deleting the object would delete routes to a primary that may take writes.
    pub(super) routes_writes: bool,
    /// The switches that are off in the spec.
    off: BTreeSet<&'static str>,
    /// The object has [`LABEL_OFF`].
    is_turned_off: bool,
    generation: Option<i64>,
    /// UID and `resourceVersion` at the time of the read.
    pub(super) read: (Option<String>, Option<String>),
}

/// The fields of a `MysqlCluster` that a fleet reads.
#[derive(Debug, Clone, Deserialize, Resource)]
#[resource(inherit = MysqlCluster)]
struct Summary {
    #[serde(deserialize_with = "cache::lean_metadata")]
    metadata: ObjectMeta,
    #[serde(default)]
    spec: SpecSummary,
    #[serde(default)]
    status: Value,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct SpecSummary {
    paused: Value,
    failover: Value,
    domain: Value,
    other_domains: Value,
    queries: Value,
    routing: Value,
}

/// The manifest of one cluster, as text.
pub(super) struct Manifest {
    /// `None` if the cluster already has this manifest.
    text: Option<Box<RawValue>>,
    /// Hash of the manifest without its UID.
    hash: u64,
}

/// API access to the `MysqlCluster` objects of one fleet.
#[derive(Debug)]
pub(crate) struct Members {
    api: Api<Summary>,
    fleet: String,
    /// For each cluster, the hash of the last applied manifest and the resulting generation. Storing the manifests
    /// would duplicate the template for every cluster.
    applied: BTreeMap<String, (u64, Option<i64>)>,
    hasher: RandomState,
}

impl Members {
    /// Creates the client for the fleet `key`.
    pub(crate) fn new(client: &Client, key: &ClusterKey) -> Self {
        let api = Api::namespaced(client.clone(), &key.namespace);
        Self { api, fleet: key.name.clone(), applied: BTreeMap::new(), hasher: RandomState::new() }
    }

    /// Lists every `MysqlCluster` of the namespace by name, including those outside this fleet.
    pub(crate) async fn all(&self) -> Result<BTreeMap<String, Member>, CallError> {
        let member = |object: Summary| (object.name_any(), self.member(&object));
        Ok(within(LIST, "list the MysqlClusters", cache::list_as(&self.api, member)).await?.into_iter().collect())
    }

    fn member(&self, object: &Summary) -> Member {
        let conditions = object.status["conditions"].as_array();
        let field = |kind: &str, field: &str| conditions?.iter().find(|it| it["type"] == kind)?[field].as_str();
        let is_true = |kind: &str| field(kind, "status") == Some("True");
        let is_current = object.status["observedGeneration"].as_i64() == object.metadata.generation;
        let is_rejected = is_current && field("Stalled", "reason").is_some_and(|it| REJECTIONS.contains(&it));
        let status = MysqlClusterStatus::deserialize(&object.status).ok();
        let health = Health::of_status(status.as_ref(), object.metadata.generation, Timestamp::now());
        let worst = health.findings.iter().find(|finding| finding.risk.level() != Level::Warning);
        let SpecSummary { paused, failover, routing, .. } = &object.spec;
        let has_service = ["primaryService", "replicaService"].iter().any(|name| routing[name].is_string());
        let responds = object.status["servers"].as_array().into_iter().flatten().any(|it| it["state"] == "Answering");
        // A primary that rejects Baton, or that only Baton cannot reach, may still serve its clients.
        let takes_no_writes = field("Writable", "reason").is_some_and(|reason| {
            reason == "ReadOnly" || !responds && (reason == "NoPrimary" || Reason::Unreachable.is(reason))
        });
        Member {
            routes_writes: (has_service || routing["deleteWhenPruned"] == true) && !takes_no_writes,
            off: switched_off(&json!({ "paused": paused, "failover": failover })),
            is_turned_off: object.labels().contains_key(LABEL_OFF),
            unprotected: worst.map(|finding| finding.reason.to_owned()),
            rejection: field("Stalled", "message").filter(|_| is_rejected).map(str::to_owned),
            ours: object.labels().get(LABEL_FLEET) == Some(&self.fleet),
            ready: is_true("Ready"),
            recovering: is_true("Reconciling"),
            generation: object.metadata.generation,
            read: (object.uid(), object.resource_version()),
        }
    }

    /// Builds the manifest for [`Members::send`].
    pub(super) fn manifest(
        &self,
        name: &str,
        listed: &Listed,
        mut template: Map<String, Value>,
        existing: Option<&Member>,
    ) -> Manifest {
        let mut labels = template.remove("labels").filter(Value::is_object).unwrap_or_default();
        labels[LABEL_FLEET] = json!(self.fleet);
        let mut manifest = json!({
            "apiVersion": format!("{GROUP}/{VERSION}"),
            "kind": "MysqlCluster",
            "metadata": { "name": name, "labels": labels },
        });
        manifest["spec"] = spec(listed, template);
        for (index, seed) in listed.servers.iter().enumerate() {
            if let Some(address) = listed.replication_addresses.get(&seed.addr) {
                manifest["spec"]["servers"][index]["replicationAddress"] = json!(address);
            }
        }
        let hash = self.hasher.hash_one(&manifest);
        if existing.is_some_and(|existing| self.applied.get(name) == Some(&(hash, existing.generation))) {
            return Manifest { text: None, hash };
        }
        if let Some(uid) = existing.and_then(|existing| existing.read.0.as_ref()) {
            manifest["metadata"]["uid"] = json!(uid);
        }
        // Serializing a `Value` cannot fail.
        Manifest { text: Some(to_raw_value(&manifest).unwrap_or_default()), hash }
    }

    /// Creates or updates the `MysqlCluster` `name`. Returns `false` if nothing has changed and no request was sent. It
    /// holds only the text of the manifest while it waits.
    pub(super) async fn send(
        &mut self,
        name: &str,
        manifest: &Manifest,
        existing: Option<&Member>,
    ) -> Result<bool, CallError> {
        let Some(text) = &manifest.text else { return Ok(false) };
        // Force only for an object that was listed. If a user has created one since, the apply must not overwrite its
        // fields.
        let mut params = PatchParams::apply(MANAGER);
        params.force = existing.is_some();
        let applied = call("apply the MysqlCluster", self.api.patch(name, &params, &Patch::Apply(text))).await?;
        self.applied.insert(name.to_owned(), (manifest.hash, applied.metadata.generation));
        Ok(true)
    }

    /// Applies `manifest` to an existing cluster, but keeps the stored values of the fields that select its routes.
    /// Returns whether that succeeded. The chart's policy refuses a new route, which must not hold back a change of the
    /// servers.
    pub(super) async fn send_with_stored_routes(&mut self, name: &str, manifest: &Manifest) -> bool {
        self.applied.remove(name);
        let Ok(stored) = call("read the MysqlCluster", self.api.get(name)).await else { return false };
        let parsed = manifest.text.as_ref().and_then(|text| serde_json::from_str::<Value>(text.get()).ok());
        let mut kept = parsed.unwrap_or_default();
        let Some(spec) = kept.get_mut("spec").and_then(Value::as_object_mut) else { return false };
        let SpecSummary { domain, other_domains, queries, routing, .. } = stored.spec;
        let fields = [("domain", domain), ("otherDomains", other_domains), ("queries", queries), ("routing", routing)];
        for (field, value) in fields {
            spec.remove(field);
            spec.extend((!value.is_null()).then(|| (field.to_owned(), value)));
        }
        let params = PatchParams::apply(MANAGER).force();
        call("apply the MysqlCluster", self.api.patch(name, &params, &Patch::Apply(kept))).await.is_ok()
    }

    /// Turns `switches` off in a cluster whose manifest cannot be applied, and changes nothing else.
    pub(super) async fn turn_off(
        &self,
        name: &str,
        existing: &Member,
        switches: &BTreeSet<&'static str>,
    ) -> Result<(), CallError> {
        if switches.is_subset(&existing.off) {
            return Ok(());
        }
        let mut fields = json!({ "metadata": { "labels": { LABEL_OFF: "true" } } });
        // An apply removes the fields that it no longer lists, which would turn them on.
        for switch in switches.iter().chain(existing.off.iter().filter(|_| existing.is_turned_off)) {
            let field = switch.split('/').skip(1).fold(&mut fields["spec"], |parent, name| &mut parent[name]);
            *field = off_value(switch);
        }
        self.apply_switches(name, existing, fields).await
    }

    /// Gives up the fields of [`Members::turn_off`], once the cluster's manifest has been applied again.
    pub(super) async fn release(&self, name: &str, existing: &Member) -> Result<(), CallError> {
        if existing.is_turned_off { self.apply_switches(name, existing, json!({})).await } else { Ok(()) }
    }

    async fn apply_switches(&self, name: &str, existing: &Member, mut fields: Value) -> Result<(), CallError> {
        (fields["apiVersion"], fields["kind"]) = (json!(format!("{GROUP}/{VERSION}")), json!("MysqlCluster"));
        (fields["metadata"]["name"], fields["metadata"]["uid"]) = (json!(name), json!(existing.read.0));
        let params = PatchParams::apply(OFF_MANAGER).force();
        call("apply the MysqlCluster", self.api.patch(name, &params, &Patch::Apply(fields))).await.map(drop)
    }

    /// Deletes a `MysqlCluster`, unless it has changed since it was read.
    pub(crate) async fn remove(&mut self, name: &str, existing: &Member) -> Result<(), CallError> {
        let (uid, resource_version) = existing.read.clone();
        let same = Preconditions { uid, resource_version };
        let params = DeleteParams { preconditions: Some(same), ..DeleteParams::default() };
        self.applied.remove(name);
        match call("delete the MysqlCluster", self.api.delete(name, &params)).await {
            Err(error) if !error.is_not_found() => Err(error),
            _ => Ok(()),
        }
    }
}

/// Returns the first field of `template` that only the inventory may determine.
pub(crate) fn inventory_field_in(template: &Map<String, Value>) -> Option<&'static str> {
    INVENTORY_FIELDS.into_iter().find(|field| template.contains_key(*field))
}

/// Returns the problem of a template in which YAML 1.1 turned a word into a boolean. The API server does not check templates.
pub(crate) fn yaml_boolean_problem(template: &Map<String, Value>) -> Option<&'static str> {
    let mut hooks = template.get("hooks").and_then(Value::as_array).into_iter().flatten();
    if hooks.any(|hook| hook.get("true").is_some()) {
        return Some("template.hooks: YAML read an unquoted on as true; write events instead of on");
    }
    let canary = template.get("detection")?.get("writeCanary")?;
    let problem =
        "template.detection.writeCanary: YAML read an unquoted On or Off as a boolean; write Enabled or Disabled";
    canary.is_boolean().then_some(problem)
}

fn spec(listed: &Listed, mut spec: Map<String, Value>) -> Value {
    let server = |seed: &Seed| {
        let more = [("zone", &seed.zone), ("region", &seed.region), ("promotion", &seed.promotion)];
        let more = more.into_iter().filter_map(|(name, value)| Some((name.to_owned(), json!(value.as_ref()?))));
        let place = [("host", json!(seed.addr.host())), ("port", json!(seed.addr.port()))];
        Value::Object(place.map(|(name, value)| (name.to_owned(), value)).into_iter().chain(more).collect())
    };
    spec.insert("clusterName".to_owned(), json!(listed.name));
    spec.insert("servers".to_owned(), listed.servers.iter().map(server).collect());
    if let Some(domain) = &listed.domain {
        spec.insert("domain".to_owned(), json!(domain));
    }
    Value::Object(spec)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::{core::fleet::Inventory, testing::api_server::ApiServer};

    fn listed(port: &str) -> Listed {
        let row = [("name", "Shop"), ("host", "10.0.0.1"), ("port", port), ("promotion", "MustNot")];
        let row: BTreeMap<_, _> = row.map(|(column, value)| (column.to_owned(), value.to_owned())).into();
        Inventory::read(vec![row]).clusters["shop"].clone()
    }

    impl Members {
        async fn apply(
            &mut self,
            name: &str,
            listed: &Listed,
            template: &Map<String, Value>,
            existing: Option<&Member>,
        ) -> Result<bool, CallError> {
            let manifest = self.manifest(name, listed, template.clone(), existing);
            self.send(name, &manifest, existing).await
        }
    }

    #[tokio::test]
    async fn cluster_is_applied_again_only_after_a_change() {
        let server = ApiServer::new();
        let key = ClusterKey { namespace: "default".to_owned(), name: "all".to_owned() };
        let mut members = Members::new(&server.client(), &key);
        let template = json!({ "credentials": { "secretName": "s" } }).as_object().unwrap().clone();
        assert!(members.apply("shop", &listed("3306"), &template, None).await.unwrap());
        let applied = server.object("mysqlclusters", "default", "shop").unwrap();
        assert_eq!(applied["spec"]["servers"], json!([{ "host": "10.0.0.1", "port": 3306, "promotion": "MustNot" }]));
        assert_eq!(
            (&applied["spec"]["clusterName"], &applied["metadata"]["labels"][LABEL_FLEET]),
            (&json!("Shop"), &json!("all"))
        );

        let all = members.all().await.unwrap();
        assert!(all["shop"].ours && !all["shop"].ready);
        assert!(!members.apply("shop", &listed("3306"), &template, all.get("shop")).await.unwrap());
        let mut changed = all["shop"].clone();
        changed.generation = changed.generation.map_or(Some(1), |generation| Some(generation + 1));
        assert!(members.apply("shop", &listed("3306"), &template, Some(&changed)).await.unwrap());
        assert!(members.apply("shop", &listed("3307"), &template, all.get("shop")).await.unwrap());

        let all = members.all().await.unwrap();
        members.remove("shop", &all["shop"]).await.unwrap();
        assert!(members.all().await.unwrap().is_empty());
    }

    #[test]
    fn words_that_yaml_read_as_booleans_are_explained() {
        let problem = |template: Value| yaml_boolean_problem(template.as_object().unwrap());
        assert!(problem(json!({ "hooks": [{ "true": ["PostFailover"] }] })).unwrap().contains("write events"));
        assert!(problem(json!({ "detection": { "writeCanary": false } })).unwrap().contains("Enabled or Disabled"));
        assert_eq!(problem(json!({ "hooks": [{ "on": [] }], "detection": { "writeCanary": "On" } })), None);
    }

    #[test]
    fn template_must_not_set_fields_that_come_from_the_inventory() {
        let template = json!({ "servers": [] });
        assert_eq!(inventory_field_in(template.as_object().unwrap()), Some("servers"));
    }
}
