//! Reads resources from the API server. By default every string in them is escaped for the terminal as it is read, so that no
//! command can print a value that starts a line of its own.

use baton_api::v1alpha1::{
    LABEL_CLUSTER, MysqlCluster, MysqlFailover, MysqlRegistration, mysql_cluster::instances::names::LABEL_INSTANCE,
};
use baton_client::{deadline::CallError, render::pods::PodNames};
use baton_core::report::printable;
use futures::{StreamExt, stream};
use k8s_openapi::api::core::v1::Pod;
use kube::{
    Api, ResourceExt,
    api::ListParams,
    core::{ApiResource, DynamicObject, Selector},
};
use serde::{Serialize, de::DeserializeOwned};
use serde_json::{Value, json};

use super::{
    Output, PluginError,
    session::{Access, Kind, Session, api_call},
};

/// Maximum number of concurrent requests for the pods of several clusters.
const POD_LISTS_MAX: usize = 16;

/// Reads the resources of one namespace.
#[derive(Debug, Clone, Copy)]
pub(super) struct Reader<'a> {
    access: &'a Access,
    /// Whether to return strings as stored, without escaping.
    exact: bool,
}

impl Access {
    /// Returns a reader for resources that will be printed as `output`. It escapes strings unless the format is JSON or
    /// YAML.
    pub(super) fn reader(&self, output: Output) -> Reader<'_> {
        Reader { access: self, exact: matches!(output, Output::Json | Output::Yaml) }
    }

    /// Returns a reader that does not escape strings, for resources that are written back or saved to a file.
    pub(super) fn exact(&self) -> Reader<'_> {
        Reader { access: self, exact: true }
    }

    pub(super) async fn find<K: Kind>(&self, name: &str) -> Result<Option<K>, PluginError> {
        let found = find(self.untyped::<K>(), name).await?;
        found.map(|found| self.reader(Output::Text).parse(&found)).transpose()
    }

    pub(super) async fn get<K: Kind>(&self, name: &str) -> Result<K, PluginError> {
        self.reader(Output::Text).get(name).await
    }

    pub(super) fn untyped<K: Kind>(&self) -> Api<DynamicObject> {
        Api::namespaced_with(self.client.clone(), &self.namespace, &ApiResource::erase::<K>(&()))
    }

    /// Reads an object without parsing it, so it gains no default and keeps the fields of newer releases.
    pub(super) async fn stored<K: Kind>(&self, name: &str) -> Result<DynamicObject, PluginError> {
        let found = find(self.untyped::<K>(), name).await?;
        let kind = K::kind(&()).into_owned();
        found.ok_or_else(|| PluginError::Missing { kind, name: name.to_owned(), namespace: self.namespace.clone() })
    }

    pub(super) async fn all_stored<K: Kind>(&self) -> Result<Vec<DynamicObject>, PluginError> {
        Ok(list(self.untyped::<K>(), ListParams::default()).await?)
    }

    /// Lists the objects whose `spec.clusterName` is `cluster`.
    pub(super) async fn stored_of<K: Kind>(&self, cluster: &str) -> Result<Vec<DynamicObject>, PluginError> {
        list_of(self.untyped::<K>(), cluster).await
    }

    /// Lists the clusters of all namespaces.
    pub(super) async fn clusters_everywhere(&self) -> Result<Vec<DynamicObject>, PluginError> {
        let api = Api::all_with(self.client.clone(), &ApiResource::erase::<MysqlCluster>(&()));
        Ok(api_call("list the MysqlClusters", api.list(&ListParams::default())).await?.items)
    }

    pub(super) async fn records(&self, cluster: &str) -> Result<Vec<MysqlFailover>, PluginError> {
        self.reader(Output::Text).of_cluster(cluster).await
    }

    /// Returns the names of a cluster's instances and of the pods that its `podSelector` selects. Names are only a
    /// convenience, so after a failed request only the instances in the status are named.
    pub(super) async fn pod_names(&self, cluster: &MysqlCluster) -> PodNames {
        let selected = cluster.spec.pod_selector.clone().and_then(|selector| Selector::try_from(selector).ok());
        let selected = selected.map(|selector| ListParams::default().labels_from(&selector));
        let own = format!("{LABEL_CLUSTER}={},{LABEL_INSTANCE}", cluster.name_any());
        let own = cluster.spec.instances.as_ref().map(|_| ListParams::default().labels(&own));
        let namespace = cluster.metadata.namespace.as_deref().unwrap_or(&self.namespace);
        let api = Api::<Pod>::namespaced(self.client.clone(), namespace);
        let mut pods = Vec::new();
        for params in selected.into_iter().chain(own) {
            let found = api_call("list the MySQL pods", api.list(&params)).await;
            pods.extend(found.map(|found| found.items).unwrap_or_default());
        }
        // A pod can match both selectors.
        pods.sort_by_key(Pod::name_any);
        pods.dedup_by_key(|pod| pod.name_any());
        PodNames::from_pods(&pods, cluster.spec.port).with_instances(cluster)
    }

    /// Returns the pod names of the cluster `name`, or none if it cannot be read.
    pub(super) async fn pod_names_of(&self, name: &str) -> PodNames {
        match self.get(name).await {
            Ok(cluster) => self.pod_names(&cluster).await,
            Err(_) => PodNames::default(),
        }
    }

    /// Returns the pod names of each cluster, in the same order.
    pub(super) async fn pod_names_of_each(&self, clusters: &[MysqlCluster]) -> Vec<PodNames> {
        stream::iter(clusters).map(|cluster| self.pod_names(cluster)).buffered(POD_LISTS_MAX).collect().await
    }
}

impl Reader<'_> {
    pub(super) async fn get<K: Kind>(self, name: &str) -> Result<K, PluginError> {
        self.parse(&self.access.stored::<K>(name).await?)
    }

    /// Lists the objects that can be parsed.
    pub(super) async fn readable<K: Kind>(self) -> Result<Vec<K>, PluginError> {
        Ok(self.access.all_stored::<K>().await?.iter().flat_map(|it| self.parse(it)).collect())
    }

    pub(super) fn parse<K: Kind>(self, stored: &DynamicObject) -> Result<K, PluginError> {
        let name = format!("{} {}/{}", K::kind(&()), stored.namespace().unwrap_or_default(), stored.name_any());
        let unreadable = |error| PluginError::Format(format!("{name}: {error}; correct it, or upgrade the plugin"));
        self.prepare(serde_json::from_value(json!(stored)).map_err(unreadable)?)
    }

    /// Reads a cluster, and adds the downtimes and maintenance windows of its `MysqlRegistration` to
    /// `spec.maintenance`.
    pub(super) async fn cluster(self, name: &str) -> Result<MysqlCluster, PluginError> {
        let mut cluster: MysqlCluster = self.get(name).await?;
        // A user who may not read registrations still gets the cluster.
        let registrations: Vec<MysqlRegistration> = self.readable().await.unwrap_or_default();
        let registered = registrations.into_iter().filter(|one| one.name_any() == name);
        cluster.spec.maintenance.extend(registered.flat_map(|one| one.spec.rests()));
        Ok(cluster)
    }

    /// Lists the objects whose `spec.clusterName` is `cluster`.
    pub(super) async fn of_cluster<K: Kind>(self, cluster: &str) -> Result<Vec<K>, PluginError> {
        self.access.stored_of::<K>(cluster).await?.iter().map(|it| self.parse(it)).collect()
    }

    /// Escapes the strings in the resource `read` for the terminal, unless this reader returns them as stored.
    pub(super) fn prepare<T: Serialize + DeserializeOwned>(self, read: T) -> Result<T, PluginError> {
        if self.exact {
            return Ok(read);
        }
        let fault = |error: serde_json::Error| PluginError::Format(error.to_string());
        let value = serde_json::to_value(&read).map_err(fault)?;
        let safe = escaped(&value);
        if safe == value { Ok(read) } else { serde_json::from_value(safe).map_err(fault) }
    }
}

impl Session {
    /// Parses the clusters, and prints an error for each one that is left out.
    pub(super) fn parse_each(&mut self, stored: &[DynamicObject], output: Output) -> Vec<MysqlCluster> {
        let parse = |it| self.access.reader(output).parse(it).map_err(|error| self.note(&format!("error: {error}")));
        stored.iter().flat_map(parse).collect()
    }
}

// The requests are not generic, so that they are compiled once for all kinds.
async fn find(api: Api<DynamicObject>, name: &str) -> Result<Option<DynamicObject>, PluginError> {
    Ok(api_call("read the resource", api.get_opt(name)).await?)
}

async fn list(api: Api<DynamicObject>, params: ListParams) -> Result<Vec<DynamicObject>, CallError> {
    Ok(api_call("list the resources", api.list(&params)).await?.items)
}

async fn list_of(api: Api<DynamicObject>, cluster: &str) -> Result<Vec<DynamicObject>, PluginError> {
    let mut found = match list(api.clone(), ListParams::default().fields(&format!("spec.clusterName={cluster}"))).await
    {
        // Kubernetes 1.30 cannot select custom resources by a field.
        Err(CallError::Api { error: kube::Error::Api(status), .. }) if status.code == 400 => {
            list(api, ListParams::default()).await?
        }
        found => found?,
    };
    found.retain(|it| it.data["spec"]["clusterName"] == cluster);
    Ok(found)
}

fn escaped(value: &Value) -> Value {
    match value {
        Value::String(text) => Value::String(printable::line(text)),
        Value::Array(items) => items.iter().map(escaped).collect(),
        Value::Object(fields) => fields.iter().map(|(name, field)| (printable::line(name), escaped(field))).collect(),
        Value::Null | Value::Bool(_) | Value::Number(_) => value.clone(),
    }
}

#[cfg(test)]
mod tests;
