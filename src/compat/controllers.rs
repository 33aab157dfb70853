//! The released signatures of [`crate::controllers`].

use std::{collections::BTreeMap, sync::Arc};

use k8s_openapi::api::core::v1::Secret;
use kube::{Api, Client};
use tokio::sync::{broadcast, mpsc, watch};

use super::convert;
use crate::{
    api::{MysqlCluster, MysqlClusterSpec, MysqlRegistrationSpec},
    controllers::{
        cluster::{
            change::ClusterChange,
            claims::Claims,
            dereference::{Places, PodServer, Secrets},
            mysql_cluster::Controller,
            reconcile::{Channels, Reconciler},
        },
        model,
        quarantine::export_job::{self, ExportSettings},
    },
    core::model::id::{ClusterKey, ServerAddr},
    k8s::{recovery_switch::RecoverySwitchReceiver, secrets::SecretError},
};

/// The type of a hook in the released field `Desired::hooks`.
pub(crate) type ReleasedHook = crate::api::mysql_cluster::Hook;

/// The latest watched version of every `MysqlCluster`.
pub type Known = BTreeMap<ClusterKey, Arc<MysqlCluster>>;

/// Channels and shared state of one reconciler.
#[derive(Debug)]
pub struct Inputs {
    /// Latest version of the `MysqlCluster`.
    pub object: watch::Receiver<Arc<MysqlCluster>>,
    /// Zone and region of each node.
    pub places: watch::Receiver<Places>,
    /// Global switch for automatic recoveries.
    pub acts: RecoverySwitchReceiver,
    /// Spec of the cluster's `MysqlRegistration`.
    pub registered: watch::Receiver<Arc<MysqlRegistrationSpec>>,
    /// Clusters whose Secrets must be read again immediately.
    pub reread: broadcast::Receiver<ClusterKey>,
    /// Ownership of names, servers and routes, shared by all reconcilers.
    pub claims: Claims,
    /// Channel to the engine.
    pub changes: mpsc::Sender<ClusterChange>,
}

/// Returns a channel with the converted values of `source`. A task forwards them until either end closes.
fn forward<A, B>(mut source: watch::Receiver<A>, map: fn(&A) -> B) -> watch::Receiver<B>
where
    A: Send + Sync + 'static,
    B: Send + Sync + 'static,
{
    let (sender, receiver) = watch::channel(map(&source.borrow_and_update()));
    let task = async move {
        while tokio::select! { changed = source.changed() => changed.is_ok(), () = sender.closed() => false } {
            sender.send_replace(map(&source.borrow_and_update()));
        }
    };
    // The released functions need no runtime.
    match tokio::runtime::Handle::try_current() {
        Ok(runtime) => drop(runtime.spawn(task)),
        Err(_) => drop(std::thread::spawn(|| {
            tokio::runtime::Builder::new_current_thread().build().map(|it| it.block_on(task))
        })),
    }
    receiver
}

impl Reconciler {
    /// Creates the reconciler of one cluster.
    #[must_use]
    pub fn new(client: &Client, key: ClusterKey, inputs: Inputs) -> Self {
        let Inputs { object, places, acts, registered, reread, claims, changes } = inputs;
        let object = forward(object, |cluster| Arc::new(convert(&**cluster)));
        Self::with_channels(client, key, Channels { object, places, acts, registered, reread, claims, changes })
    }
}

impl Controller {
    /// Returns a receiver of all clusters with their latest status, including the rejected ones.
    #[must_use]
    pub fn known(&self) -> watch::Receiver<Known> {
        forward(self.clusters(), |all| all.iter().map(|(key, it)| (key.clone(), Arc::new(convert(&**it)))).collect())
    }
}

impl Secrets {
    /// Reads all Secrets that `spec` names, concurrently.
    ///
    /// # Errors
    /// The [`SecretError`] of the first Secret that cannot be read.
    pub async fn read(api: &Api<Secret>, spec: &MysqlClusterSpec) -> Result<Self, SecretError> {
        Box::pin(Self::load(api, &convert(spec))).await
    }

    /// Checks whether these are the Secrets that `spec` names.
    #[must_use]
    pub fn are_of(&self, spec: &MysqlClusterSpec) -> bool {
        self.belong_to(&convert(spec))
    }
}

/// Returns the namespace and name of a `MysqlCluster`.
#[must_use]
pub fn key_of(cluster: &MysqlCluster) -> ClusterKey {
    model::key_of(&convert(cluster))
}

/// Returns the settings of the export Jobs, or `None` without `spec.failover.export`.
#[must_use]
pub fn export_settings(spec: &MysqlClusterSpec, pods: &BTreeMap<ServerAddr, PodServer>) -> Option<ExportSettings> {
    export_job::settings_of(&convert(spec), pods)
}

/// Derives a cluster's recovery history from its `MysqlFailover` records.
pub mod history {
    #[doc(hidden)]
    pub use self::is_unacknowledged as unnoted;
    pub use baton_client::records::history::*;

    pub use crate::controllers::failover::garbage_collection::acknowledge;
}

/// Converts a `MysqlCluster` and its resolved references to the engine's desired state.
pub mod validate {
    use std::collections::{BTreeMap, BTreeSet};

    #[doc(hidden)]
    pub use self::{listed_addresses as told, primary_service_config as wish};
    use super::{ClusterKey, MysqlCluster, MysqlClusterSpec, PodServer, Secrets, ServerAddr, convert};
    pub use crate::controllers::cluster::validation::*;
    use crate::{
        controllers::{cluster::validation, routing::services::ServiceConfig},
        core::model::policy::ServerFacts,
    };

    /// Returns the desired state of a cluster.
    ///
    /// # Errors
    /// [`Invalid`].
    pub fn validate(
        cluster: &MysqlCluster,
        secrets: &Secrets,
        pods: &BTreeMap<ServerAddr, PodServer>,
        now: jiff::Timestamp,
    ) -> Result<Desired, Invalid> {
        validation::validate(&convert(cluster), secrets, pods, now)
    }

    /// Returns the listed servers, or those of the selected pods.
    ///
    /// # Errors
    /// [`Invalid`].
    pub fn servers(
        spec: &MysqlClusterSpec,
        pods: &BTreeMap<ServerAddr, PodServer>,
    ) -> Result<BTreeMap<ServerAddr, ServerFacts>, Invalid> {
        validation::servers(&convert(spec), pods)
    }

    /// Returns the name of the cluster in hooks and in the HTTP API.
    #[must_use]
    pub fn cluster_name(cluster: &MysqlCluster) -> String {
        validation::cluster_name(&convert(cluster))
    }

    /// Returns the server addresses that the cluster lists.
    #[must_use]
    pub fn listed_addresses(cluster: &MysqlCluster) -> Vec<ServerAddr> {
        validation::listed_addresses(&convert(cluster))
    }

    /// Returns the settings of the primary Service, if the cluster has one.
    #[must_use]
    pub fn primary_service_config(spec: &MysqlClusterSpec) -> Option<ServiceConfig> {
        validation::primary_service_config(&convert(spec))
    }

    /// Returns the routes that the cluster must own.
    #[must_use]
    pub fn routes(cluster: &ClusterKey, spec: &MysqlClusterSpec) -> BTreeSet<String> {
        validation::routes(cluster, &convert(spec))
    }
}

/// Builds the Jobs that run a cluster's hooks.
pub mod hooks {
    pub use baton_client::records::translate::{event_of, read_event};
    use k8s_openapi::api::core::v1::PodTemplateSpec;

    #[doc(hidden)]
    pub use self::{
        HookInvocation as Occasion, job_may_have_expired as outlived, unsafe_shell_reference as unsafe_line,
    };
    use super::{BTreeMap, Client, ClusterKey, convert, model::routes::HookSettings};
    pub use crate::controllers::hooks::job::{HookInvocation, job_may_have_expired};
    use crate::{
        api::mysql_cluster::Hook,
        controllers::hooks::{job, spec},
        core::failover::hook::HookSpec,
        k8s::{deadline::CallError, jobs::Task},
    };

    /// Converts `spec.hooks` to the core's hook settings.
    #[must_use]
    pub fn wanted(hooks: &[Hook]) -> Vec<HookSpec> {
        spec::wanted(&HookSettings { list: hooks.iter().map(convert).collect(), variables: BTreeMap::new() })
    }

    /// Returns an error message if a SQL or HTTP hook refers to an unknown variable.
    #[must_use]
    pub fn problem(hook: &Hook) -> Option<String> {
        spec::unknown_variable(&convert(hook), &BTreeMap::new())
    }

    /// Returns the reason why a hook must never be run if its `sh -c` script uses `$(NAME)` where `"$NAME"` is meant.
    #[must_use]
    pub fn unsafe_shell_reference(hook: &Hook) -> Option<String> {
        spec::unsafe_shell_reference(&convert(hook))
    }

    /// Reads the PodTemplate that the hook's `podTemplateName` names, if any.
    ///
    /// # Errors
    /// [`CallError`].
    pub async fn template(
        client: &Client,
        key: &ClusterKey,
        hook: &Hook,
    ) -> Result<Option<PodTemplateSpec>, CallError> {
        job::template(client, key, &convert(hook)).await
    }

    impl HookInvocation<'_> {
        /// Builds the Job that runs `hook`. `template` is the pod that `podTemplateName` names.
        #[must_use]
        pub fn task(
            &self,
            hook: &Hook,
            event_vars: &[(&'static str, String)],
            template: Option<PodTemplateSpec>,
        ) -> Task<'_> {
            self.build(&convert(hook), event_vars, template)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn forwarded_channel_follows_its_source_and_closes_with_it_in_and_outside_a_runtime() {
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        for inside in [true, false] {
            let _context = inside.then(|| runtime.enter());
            let (sender, source) = watch::channel(1);
            let mut doubled = forward(source, |number| number * 2);
            assert_eq!(*doubled.borrow(), 2);
            sender.send_replace(2);
            drop(sender);
            runtime.block_on(doubled.changed()).unwrap();
            assert_eq!(*doubled.borrow(), 4);
            assert!(runtime.block_on(doubled.changed()).is_err());
        }
    }
}
