//! Converts the repository in a spec to its settings, and gives a pod access to it.

use k8s_openapi::api::core::v1::{PersistentVolumeClaimVolumeSource, PodSpec, Secret, Volume};
use kube::{Api, ResourceExt, core::ObjectMeta};

use crate::{
    backup::{
        plan::Target,
        repository::Settings,
        store::{Location, SECRET_KEYS},
    },
    core::instances::protocol::Password,
    k8s::{
        jobs::pod::mount,
        secrets::{SecretError, fetch},
    },
    v1alpha1::{
        MysqlCluster,
        mysql_cluster::backup::{Repository, RestoreTarget},
    },
};

/// Mount path of a repository on a volume.
const FOLDER: &str = "/repository";
/// Key of the encryption Secret.
pub(crate) const IDENTITY: &str = "identity";
/// Maximum size of the values that are read from one Secret, in bytes.
const SECRET_MAX: usize = 256 * 1024;

/// Returns the repository's settings, with the content of its Secrets. The operator sends them to the pods, which do
/// not mount these Secrets. A change therefore takes effect within seconds, and a missing Secret shows in a condition.
pub(crate) async fn settings(secrets: &Api<Secret>, spec: &Repository) -> Result<Settings, SecretError> {
    let (location, prefix, secret_name) = match (spec.s3.clone(), spec.gcs.clone(), spec.azure.clone()) {
        (Some(it), ..) => {
            (Location::S3 { bucket: it.bucket, endpoint: it.endpoint, region: it.region }, it.prefix, it.secret_name)
        }
        (_, Some(it), _) => (Location::Gcs(it.bucket), it.prefix, it.secret_name),
        (.., Some(it)) => (Location::Azure { account: it.account, container: it.container }, it.prefix, it.secret_name),
        _ => (Location::Directory(FOLDER.into()), spec.volume.as_ref().and_then(|it| it.prefix.clone()), None),
    };
    let endpoint = spec.gcs.clone().and_then(|it| it.endpoint).or_else(|| spec.azure.clone()?.endpoint);
    let location = location.routed(endpoint, spec.proxy_url.clone());
    let mut settings = Settings { location, prefix: prefix.unwrap_or_default(), credentials: None, identity: None };
    if let Some(name) = secret_name {
        let secret = fetch(secrets, &name).await?.only(&SECRET_KEYS, SECRET_MAX)?;
        settings.credentials = Some(secret.texts().map(|(key, value)| (key, Password(value))).collect());
    }
    if let Some(encryption) = &spec.encryption {
        let key = fetch(secrets, &encryption.secret_name).await?.only(&[IDENTITY], SECRET_MAX)?.bytes(IDENTITY)?;
        settings.identity = Some(Password(String::from_utf8_lossy(&key).into_owned()));
    }
    Ok(settings)
}

/// Converts the point-in-time target of a restore. A target without any field means the end of the archive.
pub(crate) fn target(to: &RestoreTarget) -> Result<Target, String> {
    match (&to.time, &to.before_gtid, &to.backup) {
        (None, None, None) => Ok(Target::Latest),
        (Some(time), None, None) => time.parse().map(Target::Time).map_err(|error| format!("{error}")),
        (None, Some(gtid), None) => gtid.parse().map(Target::Before).map_err(|error| format!("{error}")),
        (None, None, Some(backup)) => Ok(Target::Backup(backup.clone())),
        _ => Err("it can have only one of time, beforeGtid and backup".to_owned()),
    }
}

/// Gives a pod the ServiceAccount for the repository, and mounts a repository volume in the first container.
pub(crate) fn add_access(spec: &Repository, writable: bool, metadata: &mut ObjectMeta, pod: &mut PodSpec) {
    // Azure's Workload Identity webhook injects credentials only into pods with this label.
    if spec.azure.as_ref().is_some_and(|azure| azure.secret_name.is_none()) {
        metadata.labels.get_or_insert_default().insert("azure.workload.identity/use".to_owned(), "true".to_owned());
    }
    pod.service_account_name = spec.service_account_name.clone().or(pod.service_account_name.take());
    let Some(volume) = &spec.volume else { return };
    let claim = PersistentVolumeClaimVolumeSource { claim_name: volume.claim_name.clone(), read_only: None };
    let name = "repository";
    if pod
        .volumes
        .iter()
        .flatten()
        .any(|volume| volume.name == name && volume.persistent_volume_claim.as_ref() == Some(&claim))
    {
        return;
    }
    pod.volumes.get_or_insert_default().push(Volume {
        name: name.to_owned(),
        persistent_volume_claim: Some(claim),
        ..Volume::default()
    });
    if let Some(container) = pod.containers.first_mut() {
        container.volume_mounts.get_or_insert_default().push(mount(name, FOLDER, writable));
    }
}

/// Returns the name of a cluster's directory in the repository, which is called its history. A recreated cluster gets
/// another directory, so that it cannot damage the backups of the earlier cluster.
pub(crate) fn history_id(cluster: &MysqlCluster) -> String {
    format!("{}-{}", cluster.name_any(), cluster.uid().unwrap_or_default().chars().take(8).collect::<String>())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn every_pod_that_uses_azure_without_a_secret_gets_the_identity() {
        let spec =
            json!({ "azure": { "account": "company", "container": "backups" }, "serviceAccountName": "backups" });
        let (mut metadata, mut pod) = Default::default();
        add_access(&serde_json::from_value(spec).unwrap(), false, &mut metadata, &mut pod);
        assert_eq!(
            json!([metadata.labels, pod.service_account_name]),
            json!([{ "azure.workload.identity/use": "true" }, "backups"])
        );
    }
}
