//! Manages the Secret and the Deployment of the binary log archiver, sends it its assignment, and reads its report.

use k8s_openapi::{
    ByteString,
    api::{
        apps::v1::Deployment,
        core::v1::{Pod, Secret},
    },
};
use kube::{
    Api, Client, ResourceExt,
    api::{DeleteParams, PostParams},
};
use serde_json::json;

use super::{
    Problem,
    pods::{self, ARCHIVER, Builder, LABEL_COMPONENT},
};
use crate::{
    backup::protocol::{ASSIGN, ArchiveReport, Assignment},
    controllers::{
        control::{Managers, issuer::new_identity},
        instances::observe::pod_problem,
        model::digest,
    },
    core::{instances::protocol::CONTROL_PORT, model::id::ServerAddr},
    k8s::{
        apply::apply,
        cache::list_selected,
        deadline::{CallError, call},
        restored::is_orphan,
    },
    v1alpha1::{LABEL_CLUSTER, MysqlCluster, mysql_cluster::backup::archiver_name},
};

/// Annotation on the Deployment: a hash of the spec that Baton has applied.
const ANNOTATION_HASH: &str = "mysql.baton.dev/spec-hash";
/// Reason of the `Archiving` condition while the operator cannot get the archiver's report.
pub(super) const UNAVAILABLE: &str = "ArchiverUnavailable";

impl From<CallError> for Problem {
    fn from(error: CallError) -> Self {
        Self::new(UNAVAILABLE, error)
    }
}

fn conflict(kind: &str, name: &str) -> Problem {
    Problem::new("NameConflict", format!("{kind} {name} exists and does not belong to this cluster; delete it"))
}

/// Creates or updates the Secret and the Deployment. Returns the TLS identity with which the operator calls the
/// archiver and the backup pods.
pub(super) async fn ensure(client: &Client, builder: &Builder<'_>) -> Result<Managers, Problem> {
    let identity = Box::pin(identity(client, builder.cluster)).await?;
    let api: Api<Deployment> = pods::api(client, builder.cluster);
    let mut wanted = builder.archiver();
    let (name, hash) = (wanted.name_any(), digest(&json!(wanted.spec)));
    let found = Box::pin(call("read the archiver's Deployment", api.get_opt(&name))).await?;
    let restored = found.as_ref().is_some_and(|found| is_orphan(found, &builder.cluster.name_any()));
    if !restored && found.as_ref().is_some_and(|found| !pods::is_owned(found, builder.cluster)) {
        return Err(conflict("Deployment", &name));
    }
    if restored || found.is_none_or(|found| found.annotations().get(ANNOTATION_HASH) != Some(&hash)) {
        wanted.annotations_mut().insert(ANNOTATION_HASH.to_owned(), hash);
        Box::pin(apply(&api, &name, "apply the archiver's Deployment", &wanted)).await?;
    }
    Ok(identity)
}

async fn identity(client: &Client, cluster: &MysqlCluster) -> Result<Managers, Problem> {
    let api: Api<Secret> = pods::api(client, cluster);
    let name = pods::secret_name(&cluster.name_any());
    let secret = match call("read the archiver's Secret", api.get_opt(&name)).await? {
        Some(found) if pods::is_owned(&found, cluster) || is_orphan(&found, &cluster.name_any()) => found,
        Some(_) => return Err(conflict("Secret", &name)),
        None => {
            let content = new_identity().map_err(|error| Problem::new(UNAVAILABLE, error))?;
            let data = Some(content.into_iter().map(|(key, value)| (key, ByteString(value.into()))).collect());
            let metadata = pods::metadata(name.clone(), &cluster.name_any(), cluster);
            let secret = Secret { metadata, data, ..Secret::default() };
            call("create the archiver's Secret", api.create(&PostParams::default(), &secret)).await?
        }
    };
    let value = |key: &str| secret.data.as_ref().and_then(|data| data.get(key)).map_or(&[][..], |it| &it.0);
    Managers::new(value("ca.crt"), value("tls.crt"), value("tls.key"))
        .map_err(|error| Problem::new(UNAVAILABLE, format!("Secret {name} is unusable ({error}); delete it")))
}

/// Deletes the Deployment of a cluster that no longer has a repository.
pub(super) async fn remove(client: &Client, cluster: &MysqlCluster) -> Result<(), CallError> {
    let api: Api<Deployment> = pods::api(client, cluster);
    let name = archiver_name(&cluster.name_any());
    let found = Box::pin(call("read the archiver's Deployment", api.get_opt(&name))).await?;
    if found.is_some_and(|found| pods::is_owned(&found, cluster)) {
        Box::pin(call("delete the archiver's Deployment", api.delete(&name, &DeleteParams::default()))).await?;
    }
    Ok(())
}

/// Returns the control address of a pod that is running.
pub(super) fn address(pod: &Pod) -> Option<ServerAddr> {
    let status = pod.status.as_ref().filter(|status| status.phase.as_deref() == Some("Running"))?;
    ServerAddr::new(status.pod_ip.as_ref()?, CONTROL_PORT).ok().filter(|_| pod.metadata.deletion_timestamp.is_none())
}

/// Sends the assignment to the archiver, and returns its report. `known` caches the address of its pod.
pub(super) async fn exchange(
    client: &Client,
    cluster: &MysqlCluster,
    identity: &Managers,
    known: &mut Option<ServerAddr>,
    assignment: &Assignment,
) -> Result<ArchiveReport, Problem> {
    let address = match known.take() {
        Some(address) => address,
        None => find(client, cluster).await?,
    };
    let report = identity.post(&address, ASSIGN, assignment).await.map_err(|error| {
        tracing::debug!(%address, error, "the archiver did not respond");
        Problem::new(
            UNAVAILABLE,
            "the archiver does not respond; check that the operator can reach port 33070 of its pod",
        )
    })?;
    *known = Some(address);
    Ok(report)
}

async fn find(client: &Client, cluster: &MysqlCluster) -> Result<ServerAddr, Problem> {
    let api: Api<Pod> = pods::api(client, cluster);
    let selector = format!("{LABEL_CLUSTER}={},{LABEL_COMPONENT}={ARCHIVER}", cluster.name_any());
    let keep = |pod: Pod| (pod.creation_timestamp(), address(&pod), pod_problem(&pod));
    let mut pods = call("list the archiver's pods", list_selected(&api, &selector, keep)).await?;
    pods.sort_by(|a, b| b.0.cmp(&a.0));
    pods.iter().find_map(|(_, address, _)| address.clone()).ok_or_else(|| {
        let why = pods.into_iter().find_map(|(.., problem)| problem);
        let why = why.map_or_else(|| "check its Events".to_owned(), |problem| problem.message);
        Problem::new(
            UNAVAILABLE,
            format!("Deployment {} has no running pod: {why}", archiver_name(&cluster.name_any())),
        )
    })
}
