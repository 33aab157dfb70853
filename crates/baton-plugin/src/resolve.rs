//! Resolves command-line arguments to a cluster, a failover record or servers.

use baton_api::v1alpha1::{Expected, MysqlCluster, MysqlFailover, mysql_cluster::Instances};
use baton_client::{records, render::pods::PodNames};
use kube::ResourceExt;

use super::{Access, PluginError};

/// The object that a `CLUSTER|RECORD` argument refers to.
#[derive(Debug)]
pub(super) enum Named {
    /// Name of a `MysqlCluster`.
    Cluster(String),
    /// A `MysqlFailover`.
    Record(Box<MysqlFailover>),
}

/// Finds the cluster or MysqlFailover record named `text`. If both exist, the prefix `myc/` or `myf/` is required.
pub(super) async fn find(access: &Access, text: &str) -> Result<Named, PluginError> {
    if let Some(name) = text.strip_prefix("myc/") {
        return access.get::<MysqlCluster>(name).await.map(|_| Named::Cluster(name.to_owned()));
    }
    if let Some(name) = text.strip_prefix("myf/") {
        return match access.find(name).await? {
            Some(record) => Ok(Named::Record(Box::new(record))),
            None => by_other_name(access, name, "MysqlFailover").await,
        };
    }
    let (cluster, record) = (access.find::<MysqlCluster>(text).await?, access.find(text).await?);
    match (cluster, record) {
        (Some(_), None) => Ok(Named::Cluster(text.to_owned())),
        (None, Some(record)) => Ok(Named::Record(Box::new(record))),
        (Some(_), Some(_)) => Err(PluginError::Usage(format!(
            "a MysqlCluster and a MysqlFailover are both named {text}; use myc/{text} or myf/{text}"
        ))),
        (None, None) => by_other_name(access, text, "MysqlCluster or MysqlFailover").await,
    }
}

/// Finds the record `shop-epoch-7` as `shop-7`, and the reverse. `kind` is what the error reports as missing.
async fn by_other_name(access: &Access, name: &str, kind: &str) -> Result<Named, PluginError> {
    let found = records::find(&access.reader(crate::Output::Text).readable::<MysqlFailover>().await?, name).cloned();
    let missing = || PluginError::Missing { kind: kind.into(), name: name.into(), namespace: access.namespace.clone() };
    Ok(Named::Record(Box::new(found.ok_or_else(missing)?)))
}

/// Resolves the flag `--from`.
pub(super) fn expected(
    cluster: &MysqlCluster,
    pods: &PodNames,
    from: Option<&str>,
) -> Result<Option<Expected>, PluginError> {
    from.map(|from| server(cluster, pods, from).map(Expected::with_primary)).transpose()
}

/// Returns the addresses in `status.servers` that match `text`, which is a pod name, `host:port` or a host. If the
/// status lists no servers yet, `text` is not checked.
pub(super) fn servers(cluster: &MysqlCluster, pods: &PodNames, text: &str) -> Result<Vec<String>, PluginError> {
    let wanted = pods.resolve(text);
    let known = cluster.status.as_ref().map_or(&[][..], |status| &status.servers);
    let host = |address: &str| address.rsplit_once(':').map(|(host, _)| host.trim_matches(['[', ']']).to_owned());
    let matches = |address: &str| {
        address.eq_ignore_ascii_case(wanted) || host(address).is_some_and(|host| host.eq_ignore_ascii_case(wanted))
    };
    let found: Vec<_> = known.iter().map(|server| server.address.clone()).filter(|address| matches(address)).collect();
    if known.is_empty() {
        return Ok(vec![wanted.to_owned()]);
    }
    if found.is_empty() {
        let all: Vec<_> = known.iter().map(|server| pods.label(&server.address)).collect();
        return Err(PluginError::Usage(format!(
            "{text} is not a server of {}; use one of {}",
            cluster.name_any(),
            all.join(", ")
        )));
    }
    Ok(found)
}

/// Resolves `text` to exactly one server. Fails if it matches none or several.
pub(super) fn server(cluster: &MysqlCluster, pods: &PodNames, text: &str) -> Result<String, PluginError> {
    match servers(cluster, pods, text)?.as_slice() {
        [one] => Ok(one.clone()),
        several => {
            Err(PluginError::Usage(format!("{text} matches several servers; use one of {}", several.join(", "))))
        }
    }
}

/// Returns `spec.instances`, for a command that works only on the servers that Baton runs.
pub(super) fn instances(cluster: &MysqlCluster) -> Result<&Instances, PluginError> {
    cluster.spec.instances.as_ref().ok_or_else(|| {
        let name = cluster.name_any();
        PluginError::Usage(format!("{name} has no spec.instances; this command works only on servers that Baton runs"))
    })
}

/// Checks that the cluster has instances, and that they are not stopped.
pub(super) fn running_instances(cluster: &MysqlCluster) -> Result<(), PluginError> {
    if instances(cluster)?.stopped {
        let name = cluster.name_any();
        return Err(PluginError::Usage(format!("{name} is stopped; set spec.instances.stopped to false to start it")));
    }
    Ok(())
}
