//! Reads the Secrets that a `MysqlCluster` names. This is the only step before validation that calls the API server.

use futures::future::try_join3;
use k8s_openapi::api::core::v1::Secret;
use kube::Api;

use crate::{
    k8s::secrets::{Loaded, SecretError, fetch},
    v1alpha1::MysqlClusterSpec,
};

pub(crate) use crate::controllers::model::pods::{Place, Places, PodServer, servers_of};

/// The keys of the credentials Secret.
const ACCOUNT_KEYS: [&str; 4] = ["username", "password", "replication-username", "replication-password"];
/// Maximum total size of the keys in the credentials Secret, in bytes.
const ACCOUNTS_MAX: usize = 16 * 1024;
/// Maximum size of `ca.crt`, and of `tls.crt` and `tls.key` together, in bytes. A bundle of all public certificate
/// authorities fits.
const PEM_MAX: usize = 256 * 1024;

/// The Secrets of a cluster.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Secrets {
    /// Secret that `credentials.secretName` names.
    pub credentials: Loaded,
    /// Secret that `tls.caSecretName` names.
    pub ca: Option<Loaded>,
    /// Secret that `tls.clientSecretName` names.
    pub client: Option<Loaded>,
}

impl Secrets {
    /// Reads all Secrets that `spec` names, concurrently.
    ///
    /// # Errors
    /// The [`SecretError`] of the first Secret that cannot be read.
    pub(crate) async fn load(api: &Api<Secret>, spec: &MysqlClusterSpec) -> Result<Self, SecretError> {
        let optional = |name: Option<String>, keys: &'static [&'static str]| async move {
            match name {
                Some(name) => fetch(api, &name).await?.only(keys, PEM_MAX).map(Some),
                None => Ok(None),
            }
        };
        let credentials = async { fetch(api, &spec.credentials.secret_name).await?.only(&ACCOUNT_KEYS, ACCOUNTS_MAX) };
        let ca = optional(spec.tls.ca_secret_name.clone(), &["ca.crt"]);
        let client = optional(spec.tls.client_secret_name.clone(), &["tls.crt", "tls.key"]);
        let (credentials, ca, client) = try_join3(credentials, ca, client).await?;
        Ok(Self { credentials, ca, client })
    }

    /// Checks whether these are the Secrets that `spec` names.
    pub(crate) fn belong_to(&self, spec: &MysqlClusterSpec) -> bool {
        let name = |loaded: &Option<Loaded>| loaded.as_ref().map(|loaded| loaded.name().to_owned());
        self.credentials.name() == spec.credentials.secret_name
            && name(&self.ca) == spec.tls.ca_secret_name
            && name(&self.client) == spec.tls.client_secret_name
    }
}
