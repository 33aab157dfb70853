//! What a command works with: the API server on one side, people on the other.

use std::{
    fmt::{self, Debug},
    future::Future,
    io::{self, Write},
    path::PathBuf,
    time::Duration,
};

use futures::future::BoxFuture;
use jiff::Timestamp;
use k8s_openapi::{NamespaceResourceScope, api::authentication::v1::SelfSubjectReview};
use kube::{
    Api, Client, Resource, ResourceExt,
    api::{ListParams, PostParams},
};
use serde::de::DeserializeOwned;

use super::Fault;
use crate::{
    api::{MysqlCluster, MysqlFailover, MysqlRegistration},
    k8s::{
        client::load,
        deadline::{CallError, within},
    },
};

/// Longest wait for one answer. Longer than the operator's: people have VPNs, and lose nothing meanwhile.
const PATIENCE: Duration = Duration::from_secs(20);

/// Field manager of everything that is made or changed here.
pub(super) const MANAGER: &str = "kubectl-baton";

/// Waits for `call`; `what` completes "cannot ...".
pub(super) async fn ask<T>(what: &'static str, call: impl Future<Output = kube::Result<T>>) -> Result<T, CallError> {
    within(PATIENCE, what, call).await
}

/// A resource that lives in a namespace.
pub(super) trait Kind:
    Resource<DynamicType = (), Scope = NamespaceResourceScope> + Clone + Debug + DeserializeOwned
{
}

impl<K: Resource<DynamicType = (), Scope = NamespaceResourceScope> + Clone + Debug + DeserializeOwned> Kind for K {}

/// Which cluster of Kubernetes and which namespace, as kubectl's options say it.
#[derive(Debug, Clone, Default)]
pub struct Target {
    /// A kubeconfig instead of the usual one.
    pub kubeconfig: Option<PathBuf>,
    /// A context instead of the current one.
    pub context: Option<String>,
    /// A namespace instead of the context's.
    pub namespace: Option<String>,
}

/// The way to the API server.
#[derive(Clone)]
pub struct Access {
    /// Speaks with it.
    pub client: Client,
    /// Where resources are looked for.
    pub namespace: String,
}

impl Debug for Access {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Access").field("namespace", &self.namespace).finish_non_exhaustive()
    }
}

impl Access {
    /// As the user's kubeconfig says; within a pod as its ServiceAccount.
    ///
    /// # Errors
    /// [`Fault::Kubeconfig`].
    pub async fn new(target: Target) -> Result<Self, Fault> {
        let config = match (target.kubeconfig.as_deref(), target.context.as_deref()) {
            (None, None) => load::infer().await,
            (path, context) => load::from_kubeconfig(path, context).await,
        };
        let config = config.map_err(|error| Fault::Kubeconfig(error.to_string()))?;
        let namespace = target.namespace.unwrap_or_else(|| config.default_namespace.clone());
        let client = Client::try_from(config).map_err(|error| Fault::Kubeconfig(error.to_string()))?;
        Ok(Self { client, namespace })
    }

    pub(super) fn api<K: Kind>(&self) -> Api<K> {
        Api::namespaced(self.client.clone(), &self.namespace)
    }

    pub(super) async fn find<K: Kind>(&self, name: &str) -> Result<Option<K>, Fault> {
        Ok(ask("read the resource", self.api::<K>().get_opt(name)).await?)
    }

    pub(super) async fn get<K: Kind>(&self, name: &str) -> Result<K, Fault> {
        let missing = || Fault::Missing {
            kind: K::kind(&()).into_owned(),
            name: name.to_owned(),
            namespace: self.namespace.clone(),
        };
        self.find(name).await?.ok_or_else(missing)
    }

    pub(super) async fn all<K: Kind>(&self) -> Result<Vec<K>, Fault> {
        let params = ListParams::default();
        Ok(ask("list the resources", self.api::<K>().list(&params)).await?.items)
    }

    /// A cluster with what is registered of it: that a server is left alone counts wherever it is said.
    pub(super) async fn cluster(&self, name: &str) -> Result<MysqlCluster, Fault> {
        let mut cluster: MysqlCluster = self.get(name).await?;
        // Who may not read registrations is told the rest.
        let registrations: Vec<MysqlRegistration> = self.all().await.unwrap_or_default();
        let registered = registrations.into_iter().filter(|one| one.name_any() == name);
        cluster.spec.maintenance.extend(registered.flat_map(|one| one.spec.rests()));
        Ok(cluster)
    }

    /// The records of a cluster.
    pub(super) async fn records(&self, cluster: &str) -> Result<Vec<MysqlFailover>, Fault> {
        let mut all: Vec<MysqlFailover> = self.all().await?;
        all.retain(|record| record.spec.cluster_name == cluster);
        Ok(all)
    }
}

/// The way to people.
pub struct Terminal {
    /// Takes what was asked for.
    pub out: Box<dyn Write>,
    /// Takes everything else that is worth saying.
    pub notes: Box<dyn Write>,
    /// The time.
    pub now: fn() -> Timestamp,
    /// Ends when the user wants no more.
    pub interrupted: fn() -> BoxFuture<'static, ()>,
    /// Puts a question; `None`: nobody is there to answer.
    pub confirm: fn(&str) -> Option<bool>,
    /// The name of the user on this machine.
    pub user: String,
}

impl Debug for Terminal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Terminal").field("user", &self.user).finish_non_exhaustive()
    }
}

/// Both.
#[derive(Debug)]
pub struct Session {
    /// The way to the API server.
    pub access: Access,
    /// The way to people.
    pub terminal: Terminal,
}

impl Session {
    pub(super) fn now(&self) -> Timestamp {
        (self.terminal.now)()
    }

    /// Says what was asked for.
    pub(super) fn say(&mut self, text: &str) -> io::Result<()> {
        writeln!(self.terminal.out, "{}", text.trim_end())
    }

    /// Says what else is worth it.
    pub(super) fn note(&mut self, text: &str) -> io::Result<()> {
        writeln!(self.terminal.notes, "{}", text.trim_end())
    }

    /// Who the API server says the user is, else the name on this machine.
    pub(super) async fn user(&self) -> String {
        let api: Api<SelfSubjectReview> = Api::all(self.access.client.clone());
        let (params, review) = (PostParams::default(), SelfSubjectReview::default());
        let answer = ask("ask who the user is", api.create(&params, &review)).await.ok();
        let name = answer.and_then(|review| review.status?.user_info?.username);
        name.filter(|name| !name.is_empty()).unwrap_or_else(|| self.terminal.user.clone())
    }
}
