//! Recognizes objects that a backup tool such as Velero has restored. They have lost their owners and their status.

use baton_api::v1alpha1::LABEL_CLUSTER;
use kube::ResourceExt;

/// Label that Velero puts on every object that it restores.
pub const LABEL_RESTORE: &str = "velero.io/restore-name";
/// Label with which Velero leaves an object out of its backups.
pub const LABEL_EXCLUDE: &str = "velero.io/exclude-from-backup";

/// Returns why a request must not be executed: without its status, one that finished long ago looks new.
pub fn refusal(request: &impl ResourceExt) -> Option<String> {
    let message = "this request was restored from a backup, and is not repeated; create a new one if you want it";
    request.labels().contains_key(LABEL_RESTORE).then(|| message.to_owned())
}

/// Checks whether an object of `cluster` has been restored, and has no owner yet.
pub fn is_orphan(object: &impl ResourceExt, cluster: &str) -> bool {
    let labels = object.labels();
    let own = labels.get(LABEL_CLUSTER).is_some_and(|name| name == cluster);
    own && labels.contains_key(LABEL_RESTORE) && object.owner_references().is_empty()
}
