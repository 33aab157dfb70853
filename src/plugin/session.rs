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
use kube::{Api, Client, Resource, api::PostParams};
use serde::{Serialize, de::DeserializeOwned};

use super::Fault;
use crate::{
    core::printable,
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
    Resource<DynamicType = (), Scope = NamespaceResourceScope> + Clone + Debug + Serialize + DeserializeOwned
{
}

impl<K: Resource<DynamicType = (), Scope = NamespaceResourceScope> + Clone + Debug + Serialize + DeserializeOwned> Kind
    for K
{
}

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

    /// Prints the result, which may have several lines.
    pub(super) fn say(&mut self, text: &str) -> io::Result<()> {
        print(&mut self.terminal.out, text)
    }

    /// Prints one line on standard error.
    pub(super) fn note(&mut self, text: &str) -> io::Result<()> {
        self.notes(&printable::line(text.trim_end()))
    }

    /// Prints several lines on standard error.
    pub(super) fn notes(&mut self, text: &str) -> io::Result<()> {
        print(&mut self.terminal.notes, text)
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

/// All output goes through here. Line feeds in values were escaped when the values were read.
fn print(to: &mut dyn Write, text: &str) -> io::Result<()> {
    writeln!(to, "{}", printable::lines(text.trim_end()))
}
