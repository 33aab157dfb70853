//! The fields that the operator keeps of each kind, and the size limits that a schema cannot express.

use std::{collections::BTreeMap, io};

use k8s_openapi::api::core::v1::{Node, NodeCondition, NodeSpec, NodeStatus, Pod, PodSpec, PodStatus};
use kube::{
    Resource, ResourceExt,
    core::{DeserializeGuard, ObjectMeta, PartialObjectMeta, error_boundary::InvalidObject},
};
use serde::Serialize;
use serde_json::value::RawValue;

use super::{
    Trim, metadata,
    parse::{Parser, guard},
    shape::{self, Shape},
};
use crate::v1alpha1::{MysqlCluster, MysqlFailover, MysqlFleet, MysqlOperation, MysqlRegistration, MysqlSwitchover};

/// Maximum size of the spec of a `MysqlCluster`, and of the template of a `MysqlFleet`, in bytes of JSON.
const SPEC_MAX: usize = 256 * 1024;
/// Maximum size of `spec.podSelector`, and of the labels of a selected pod, in bytes of JSON.
const LABELS_MAX: usize = 16 * 1024;
/// Maximum size of the tags and pools of a `MysqlRegistration`, in bytes of JSON.
const TAGS_MAX: usize = 256 * 1024;

/// Writer that counts bytes and discards them.
struct Counter(usize);

impl io::Write for Counter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0 = self.0.saturating_add(bytes.len());
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Returns a message that names the limit if `value` is larger than `limit` bytes of JSON.
fn oversize(field: &str, value: &impl Serialize, limit: usize) -> Option<String> {
    let mut size = Counter(0);
    serde_json::to_writer(&mut size, value).ok()?;
    (size.0 > limit).then(|| format!("the size of {field} is {} bytes as JSON, but the limit is {limit} bytes", size.0))
}

/// An oversized cluster is treated like one that cannot be parsed: its last valid spec stays in force.
impl Trim for DeserializeGuard<MysqlCluster> {
    const PARSE: Parser<Self> = guard;

    fn trim(&mut self) {
        metadata::trim(self.meta_mut());
        let Ok(cluster) = &self.0 else { return };
        let selector = || oversize("spec.podSelector", &cluster.spec.pod_selector, LABELS_MAX);
        if let Some(error) = selector().or_else(|| oversize("spec", &cluster.spec, SPEC_MAX)) {
            self.0 = Err(InvalidObject { error, metadata: cluster.metadata.clone() });
        }
    }
}

/// Downtimes, maintenance and promotion rules affect failovers, so they count even if the tags are too large.
impl Trim for DeserializeGuard<MysqlRegistration> {
    const PARSE: Parser<Self> = guard;

    fn trim(&mut self) {
        metadata::trim(self.meta_mut());
        let Ok(registration) = &mut self.0 else { return };
        let spec = &mut registration.spec;
        if let Some(error) = oversize("spec.tags and spec.pools", &(&spec.tags, &spec.pools), TAGS_MAX) {
            (spec.tags, spec.pools) = Default::default();
            let (namespace, name) = (registration.namespace().unwrap_or_default(), registration.name_any());
            tracing::warn!(namespace, name, error, "ignoring the oversized tags and pools of a MysqlRegistration");
        }
    }
}

impl Trim for DeserializeGuard<MysqlFailover> {
    const PARSE: Parser<Self> = guard;

    fn trim(&mut self) {
        metadata::trim(self.meta_mut());
    }
}

impl Trim for DeserializeGuard<MysqlSwitchover> {
    const PARSE: Parser<Self> = guard;

    fn trim(&mut self) {
        metadata::trim(self.meta_mut());
    }
}

impl Trim for DeserializeGuard<MysqlOperation> {
    const PARSE: Parser<Self> = guard;

    fn trim(&mut self) {
        metadata::trim(self.meta_mut());
    }
}

/// Each field of the template is kept as a string of JSON.
impl Trim for MysqlFleet {
    const SHAPE: Shape = shape::FLEET;

    fn trim(&mut self) {
        metadata::trim(&mut self.metadata);
        let fields = self.spec.template.iter();
        let template: BTreeMap<_, &RawValue> =
            fields.filter_map(|(name, text)| Some((name, serde_json::from_str(text.as_str()?).ok()?))).collect();
        if let Some(error) = oversize("spec.template", &template, SPEC_MAX) {
            self.spec.template.clear();
            metadata::set_excess(&mut self.metadata, error);
        }
    }
}

impl Trim for DeserializeGuard<MysqlFleet> {
    const PARSE: Parser<Self> = guard;
    const SHAPE: Shape = shape::FLEET;

    fn trim(&mut self) {
        match &mut self.0 {
            Ok(fleet) => fleet.trim(),
            Err(invalid) => metadata::trim(&mut invalid.metadata),
        }
    }
}

/// Keeps only the pod fields that [`crate::controllers::cluster::dereference::servers_of`] reads.
impl Trim for Pod {
    fn trim(&mut self) {
        let field = format!("the labels of pod {}", self.name_any());
        let Self { metadata: mut all, spec, status } = std::mem::take(self);
        self.metadata = identity(&mut all);
        match oversize(&field, &all.labels, LABELS_MAX) {
            Some(error) => metadata::set_excess(&mut self.metadata, error),
            None => self.metadata.labels = all.labels,
        }
        self.spec = spec.map(|PodSpec { node_name, hostname, subdomain, .. }| PodSpec {
            node_name,
            hostname,
            subdomain,
            ..PodSpec::default()
        });
        self.status = status.map(|PodStatus { phase, pod_ip, .. }| PodStatus { phase, pod_ip, ..PodStatus::default() });
    }
}

/// Keeps only a node's zone and region labels.
impl Trim for PartialObjectMeta<Node> {
    /// Use large pages: there can be thousands of nodes, and users of a namespace cannot inflate them.
    const PAGE: u32 = 500;

    fn trim(&mut self) {
        let mut labels = self.metadata.labels.take().unwrap_or_default();
        labels.retain(|key, _| key.starts_with("topology.kubernetes.io/"));
        self.metadata = ObjectMeta { labels: Some(labels), ..identity(&mut self.metadata) };
    }
}

/// Keeps what decides whether a pod can run on the node.
impl Trim for Node {
    fn trim(&mut self) {
        self.metadata = ObjectMeta { labels: self.metadata.labels.take(), ..identity(&mut self.metadata) };
        self.spec = self.spec.take().map(|NodeSpec { taints, .. }| NodeSpec { taints, ..NodeSpec::default() });
        let conditions = self.status.take().and_then(|status| status.conditions).into_iter().flatten();
        let ready = conditions.filter(|condition| condition.type_ == "Ready");
        let ready =
            ready.map(|NodeCondition { type_, status, .. }| NodeCondition { type_, status, ..Default::default() });
        self.status = Some(NodeStatus { conditions: Some(ready.collect()), ..NodeStatus::default() });
    }
}

/// Takes the fields that identify an object and its version.
fn identity(meta: &mut ObjectMeta) -> ObjectMeta {
    ObjectMeta {
        name: meta.name.take(),
        namespace: meta.namespace.take(),
        uid: meta.uid.take(),
        resource_version: meta.resource_version.take(),
        deletion_timestamp: meta.deletion_timestamp.take(),
        ..ObjectMeta::default()
    }
}
