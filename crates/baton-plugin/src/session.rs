//! The I/O context of a plugin command: a Kubernetes client and the user's terminal.

use std::{
    fmt::Debug,
    future::Future,
    io::{self, Write},
    path::PathBuf,
    sync::LazyLock,
    time::Duration,
};

use baton_client::{
    client::load,
    deadline::{CallError, within},
};
use baton_core::report::printable;
use futures::future::BoxFuture;
use jiff::Timestamp;
use k8s_openapi::{NamespaceResourceScope, api::authentication::v1::SelfSubjectReview};
use kube::{
    Api, Client, Resource,
    api::{PatchParams, PostParams},
};
use serde::{Serialize, de::DeserializeOwned};

use super::PluginError;

/// Timeout of one API request. It is longer than the operator's, because users may be on a slow VPN and waiting does no
/// harm here.
const TIMEOUT: Duration = Duration::from_secs(20);

/// Field manager for all objects that the plugin creates or patches.
const MANAGER: &str = "kubectl-baton";
pub(super) static POST: LazyLock<PostParams> =
    LazyLock::new(|| PostParams { field_manager: Some(MANAGER.to_owned()), ..PostParams::default() });
pub(super) static PATCH: LazyLock<PatchParams> = LazyLock::new(|| PatchParams::apply(MANAGER));

/// Runs an API request with the plugin's timeout. `what` completes the error message "cannot ...".
pub(super) async fn api_call<T>(
    what: &'static str,
    call: impl Future<Output = kube::Result<T>>,
) -> Result<T, CallError> {
    within(TIMEOUT, what, call).await
}

/// A namespaced Kubernetes resource type.
pub(super) trait Kind:
    Resource<DynamicType = (), Scope = NamespaceResourceScope> + Clone + Debug + Serialize + DeserializeOwned
{
}

impl<K: Resource<DynamicType = (), Scope = NamespaceResourceScope> + Clone + Debug + Serialize + DeserializeOwned> Kind
    for K
{
}

/// The values of `--kubeconfig`, `--context` and `--namespace`.
#[derive(Debug, Clone, Default)]
pub struct Target {
    /// Path of a kubeconfig file that overrides the default one.
    pub kubeconfig: Option<PathBuf>,
    /// Context that overrides the current one.
    pub context: Option<String>,
    /// Namespace that overrides the context's.
    pub namespace: Option<String>,
}

/// A Kubernetes client and the namespace that a command works in.
#[derive(derive_more::Debug, Clone)]
pub struct Access {
    /// Client for the API server.
    #[debug(skip)]
    pub client: Client,
    /// Namespace of the resources.
    pub namespace: String,
}

impl Access {
    /// Creates a client from the user's kubeconfig, or from the ServiceAccount when running in a pod.
    ///
    /// # Errors
    /// [`PluginError::Kubeconfig`] if the configuration cannot be loaded or used.
    pub async fn new(target: Target) -> Result<Self, PluginError> {
        let config = match (target.kubeconfig.as_deref(), target.context.as_deref()) {
            (None, None) => load::infer().await,
            (path, context) => load::from_kubeconfig(path, context).await,
        };
        let config = config.map_err(|error| PluginError::Kubeconfig(error.to_string()))?;
        let namespace = target.namespace.unwrap_or_else(|| config.default_namespace.clone());
        let client = Client::try_from(config).map_err(|error| PluginError::Kubeconfig(error.to_string()))?;
        Ok(Self { client, namespace })
    }

    pub(super) fn api<K: Kind>(&self) -> Api<K> {
        Api::namespaced(self.client.clone(), &self.namespace)
    }
}

/// The user's terminal and clock. Tests replace each part.
#[derive(derive_more::Debug)]
pub struct Terminal {
    /// Standard output, for the command's result.
    #[debug(skip)]
    pub out: Box<dyn Write>,
    /// Standard error, for hints, warnings and progress messages.
    #[debug(skip)]
    pub notes: Box<dyn Write>,
    /// Returns the current time.
    pub now: fn() -> Timestamp,
    /// Returns a future that completes when the user presses Ctrl-C.
    pub interrupted: fn() -> BoxFuture<'static, ()>,
    /// Asks a yes/no question. Returns `None` if the session is not interactive.
    pub confirm: fn(&str) -> Option<bool>,
    /// Name of the local operating system user.
    pub user: String,
}

/// API access and terminal of one command.
#[derive(Debug)]
pub struct Session {
    /// Kubernetes client and namespace.
    pub access: Access,
    /// The user's terminal.
    pub terminal: Terminal,
}

impl Session {
    pub(super) fn now(&self) -> Timestamp {
        (self.terminal.now)()
    }

    /// Prints the command's result, which may have several lines, on standard output.
    pub(super) fn print(&mut self, text: &str) -> io::Result<()> {
        print(&mut self.terminal.out, text).or_else(unless_closed)
    }

    /// Prints one line on standard error.
    pub(super) fn note(&mut self, text: &str) -> io::Result<()> {
        self.notes(&printable::line(text.trim_end()))
    }

    /// Prints several lines on standard error.
    pub(super) fn notes(&mut self, text: &str) -> io::Result<()> {
        print(&mut self.terminal.notes, text).or_else(unless_closed)
    }

    /// Returns the Kubernetes user name from a `SelfSubjectReview`, or the local user name if that fails.
    pub(super) async fn user(&self) -> String {
        let api: Api<SelfSubjectReview> = Api::all(self.access.client.clone());
        let (params, review) = (PostParams::default(), SelfSubjectReview::default());
        let answer = api_call("look up the user name", api.create(&params, &review)).await.ok();
        let name = answer.and_then(|review| review.status?.user_info?.username);
        name.filter(|name| !name.is_empty()).unwrap_or_else(|| self.terminal.user.clone())
    }
}

/// A command continues after its reader has closed the pipe, so that the exit code tells its outcome.
fn unless_closed(error: io::Error) -> io::Result<()> {
    if error.kind() == io::ErrorKind::BrokenPipe { Ok(()) } else { Err(error) }
}

/// Writes `text` with control characters other than line feeds escaped. All output of the plugin goes through this
/// function. Line feeds inside values were already escaped when the values were read.
pub(super) fn print(to: &mut dyn Write, text: &str) -> io::Result<()> {
    writeln!(to, "{}", printable::lines(text.trim_end()))
}
