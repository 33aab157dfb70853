//! Trims the metadata of a cached custom resource to what the operator reads.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ManagedFieldsEntry;
use kube::core::ObjectMeta;
use serde_json::{Map, Value};

use crate::{k8s::restored::LABEL_RESTORE, v1alpha1::FINALIZER_RECOVERY};

/// Key prefixes of the labels and annotations that the operator reads: its own, and the marks of GitOps tools.
const PREFIXES: [&str; 4] =
    ["mysql.baton.dev/", "argocd.argoproj.io/", "kustomize.toolkit.fluxcd.io/", "helm.toolkit.fluxcd.io/"];
/// Maximum number of entries kept of each map and list in a cached object's metadata.
const ENTRIES_MAX: usize = 32;
/// Maximum number of `managedFields` entries kept of a cached object.
const MANAGERS_MAX: usize = 8;
/// Maximum number of characters kept of an annotation's value.
const VALUE_LEN_MAX: usize = 2048;
/// Longest key that Kubernetes allows for a label or an annotation, with the `f:` of `managedFields`.
const KEY_LEN_MAX: usize = 319;

/// Stands for the finalizers of other controllers when there are too many to keep. Kubernetes refuses this name.
const OMITTED: &str = "(omitted)";
/// Annotation of a cached object that exceeds a limit. Kubernetes refuses this key, so no stored object has it.
const EXCESS: &str = "(excess)";

/// Records in a cached object which limit it exceeds.
pub(crate) fn set_excess(meta: &mut ObjectMeta, message: String) {
    meta.annotations.get_or_insert_default().insert(EXCESS.to_owned(), message);
}

/// Returns a message that names the size limit that a cached pod or fleet exceeds. Such an object is incomplete and
/// must not be used.
pub(crate) fn excess(meta: &ObjectMeta) -> Option<&str> {
    meta.annotations.as_ref()?.get(EXCESS).map(String::as_str)
}

/// Checks whether the cache has dropped some of the object's finalizers. If so, the object must be read again before
/// its finalizers are patched.
pub(crate) fn lacks_finalizers(meta: &ObjectMeta) -> bool {
    meta.finalizers.iter().flatten().any(|name| name == OMITTED)
}

pub(crate) fn trim(meta: &mut ObjectMeta) {
    meta.labels = meta.labels.take().map(known_entries);
    meta.annotations = meta.annotations.take().map(known_entries);
    meta.owner_references = None;
    let managers = meta.managed_fields.take().into_iter().flatten().filter_map(field_manager);
    meta.managed_fields = Some(managers.take(MANAGERS_MAX).collect::<Vec<_>>()).filter(|kept| !kept.is_empty());
    if let Some(finalizers) = meta.finalizers.as_mut().filter(|finalizers| finalizers.len() > ENTRIES_MAX) {
        let own = finalizers.iter().any(|name| name == FINALIZER_RECOVERY).then_some(FINALIZER_RECOVERY);
        *finalizers = own.into_iter().chain([OMITTED]).map(str::to_owned).collect();
    }
}

fn is_known(key: &str) -> bool {
    key == LABEL_RESTORE || PREFIXES.iter().any(|prefix| key.starts_with(prefix))
}

fn known_entries(all: BTreeMap<String, String>) -> BTreeMap<String, String> {
    let known = all.into_iter().filter(|(key, _)| is_known(key)).take(ENTRIES_MAX);
    known.map(|(key, value)| (key, value.chars().take(VALUE_LEN_MAX).collect())).collect()
}

/// Reduces a `managedFields` entry to the top-level spec fields and the known annotations that its manager owns.
/// Returns `None` if it owns neither.
fn field_manager(mut entry: ManagedFieldsEntry) -> Option<ManagedFieldsEntry> {
    let fields = &mut entry.fields_v1.as_mut()?.0;
    let spec = keys(fields.get("f:spec"), |_| true).map(|spec| ("f:spec".to_owned(), spec));
    let annotations = keys(fields.pointer("/f:metadata/f:annotations"), is_known);
    let annotations = annotations.map(|keys| Value::Object(Map::from_iter([("f:annotations".to_owned(), keys)])));
    let kept: Map<_, _> = spec.into_iter().chain(annotations.map(|owned| ("f:metadata".to_owned(), owned))).collect();
    if kept.is_empty() {
        return None;
    }
    *fields = Value::Object(kept);
    entry.api_version = entry.api_version.filter(|version| version.len() <= KEY_LEN_MAX);
    Some(entry)
}

/// Returns the keys of a `fieldsV1` set that `wanted` accepts, without their children, or `None` if there are none.
fn keys(fields: Option<&Value>, wanted: fn(&str) -> bool) -> Option<Value> {
    let keys = fields?.as_object()?.keys();
    let keys = keys.filter(|key| key.len() <= KEY_LEN_MAX && key.strip_prefix("f:").is_some_and(wanted));
    let kept: Map<_, _> = keys.take(ENTRIES_MAX).map(|key| (key.clone(), Value::Object(Map::new()))).collect();
    (!kept.is_empty()).then_some(Value::Object(kept))
}
