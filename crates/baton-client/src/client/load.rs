//! Loads the client configuration for the operator, its Jobs and the kubectl plugin, with kubectl's proxy rules.

use std::path::Path;

use kube::{
    Config,
    config::{Cluster, Context, ExecAuthCluster, InClusterError, KubeConfigOptions, Kubeconfig, KubeconfigError},
};
use rustls::pki_types::{CertificateDer, pem::PemObject};
use thiserror::Error;

use super::proxy::{Destination, select};

/// Reasons why no client configuration could be loaded.
#[derive(Debug, Error)]
pub enum LoadError {
    /// The kubeconfig is missing or invalid.
    #[error(transparent)]
    Kubeconfig(#[from] KubeconfigError),
    /// The proxy URL is invalid. The message omits the URL, because it can contain a password.
    #[error("the proxy URL is invalid: {0}; check proxy-url in the kubeconfig, HTTPS_PROXY and HTTP_PROXY")]
    Proxy(KubeconfigError),
    /// Neither a kubeconfig nor the ServiceAccount of a pod is usable.
    #[error("failed to load a Kubernetes configuration from the pod ({in_cluster}) or a kubeconfig ({kubeconfig})")]
    NotFound {
        /// The error of the in-cluster configuration.
        in_cluster: Box<InClusterError>,
        /// The error of the kubeconfig.
        kubeconfig: Box<KubeconfigError>,
    },
}

/// Loads the default kubeconfig, or else the in-cluster configuration. The in-cluster configuration never uses a proxy,
/// so that an `HTTPS_PROXY` meant for other traffic cannot cut the operator off from its API server.
pub async fn infer() -> Result<Config, LoadError> {
    let mut config = match from_kubeconfig(None, None).await {
        Err(LoadError::Kubeconfig(error)) => Config::incluster().map_err(|in_cluster| LoadError::NotFound {
            in_cluster: Box::new(in_cluster),
            kubeconfig: Box::new(error),
        })?,
        loaded => loaded?,
    };
    config.apply_debug_overrides();
    Ok(config)
}

/// Loads a context of a kubeconfig. The defaults are `KUBECONFIG` or `~/.kube/config`, and the current context.
pub async fn from_kubeconfig(path: Option<&Path>, context: Option<&str>) -> Result<Config, LoadError> {
    let file = path.map_or_else(read_default, Kubeconfig::read_from)?;
    let name = context.or(file.current_context.as_deref()).ok_or(KubeconfigError::CurrentContextNotSet)?;
    let context = file.contexts.iter().find(|one| one.name == name).and_then(|one| one.context.as_ref());
    let context = context.ok_or_else(|| KubeconfigError::LoadContext(name.to_owned()))?;
    let cluster = file.clusters.iter().find(|one| one.name == context.cluster).and_then(|one| one.cluster.as_ref());
    let cluster = cluster.ok_or_else(|| KubeconfigError::LoadClusterOfContext(context.cluster.clone()))?;
    let options = KubeConfigOptions { context: Some(name.to_owned()), ..KubeConfigOptions::default() };
    let mut config = match Config::from_custom_kubeconfig(file.clone(), &options).await {
        Err(KubeconfigError::ParseNoProxy(_) | KubeconfigError::ParseProxyUrl(_)) => assemble(&file, context, cluster)?,
        loaded => loaded?,
    };
    let url = &config.cluster_url;
    let tls = url.scheme_str() != Some("http");
    if !tls {
        // As in kubectl, a password is never sent in plain text.
        config.auth_info.password = None;
    }
    if config.default_namespace.is_empty() {
        config.default_namespace.push_str("default");
    }
    let to = Destination { tls, host: url.host().unwrap_or_default(), port: url.port_u16() };
    let proxy = select(to, cluster.proxy_url.as_deref(), |name| std::env::var(name).ok());
    let proxy = proxy.map(|url| url.parse()).transpose();
    config.proxy_url = proxy.map_err(|error| LoadError::Proxy(KubeconfigError::ParseProxyUrl(error)))?;
    Ok(config)
}

/// Skips the missing files in `KUBECONFIG`, as kubectl does, unless all are missing.
fn read_default() -> Result<Kubeconfig, KubeconfigError> {
    let paths = std::env::var_os("KUBECONFIG").unwrap_or_default();
    let present = std::env::split_paths(&paths).filter(|path| path.try_exists().unwrap_or(true));
    present.map(Kubeconfig::read_from).reduce(|merged, next| merged?.merge(next?)).unwrap_or_else(Kubeconfig::read)
}

/// Builds the configuration without kube's loader, which fails on proxy variables that kubectl accepts, such as a
/// `NO_PROXY` with a trailing comma. That loader reads the variables last, so it has validated the certificates.
fn assemble(file: &Kubeconfig, context: &Context, cluster: &Cluster) -> Result<Config, KubeconfigError> {
    let server = cluster.server.as_deref().ok_or(KubeconfigError::MissingClusterUrl)?;
    let mut config = Config::new(server.parse().map_err(KubeconfigError::ParseClusterUrl)?);
    let resolved = ExecAuthCluster::try_from(cluster)?;
    let certificates = |pem: &[u8]| CertificateDer::pem_slice_iter(pem).flatten().map(|der| der.to_vec()).collect();
    config.root_cert = resolved.certificate_authority_data.as_deref().map(certificates);
    config.accept_invalid_certs = cluster.insecure_skip_tls_verify.unwrap_or_default();
    config.disable_compression = cluster.disable_compression.unwrap_or_default();
    config.tls_server_name.clone_from(&cluster.tls_server_name);
    if let Some(namespace) = &context.namespace {
        config.default_namespace.clone_from(namespace);
    }
    let user = file.auth_infos.iter().find(|one| Some(&one.name) == context.user.as_ref());
    config.auth_info = user.and_then(|one| one.auth_info.clone()).unwrap_or_default();
    if let Some(exec) = config.auth_info.exec.as_mut().filter(|exec| exec.provide_cluster_info) {
        exec.cluster = Some(resolved);
    }
    Ok(config)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[tokio::test]
    async fn the_fallback_builds_the_same_configuration_as_kube() {
        let authority = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/operator/other-ca.crt");
        let cluster = json!({ "server": "https://127.0.0.1:1", "certificate-authority": authority,
            "tls-server-name": "api.example", "disable-compression": true, "insecure-skip-tls-verify": true });
        let exec = json!({ "command": "login", "provideClusterInfo": true });
        let file: Kubeconfig = serde_json::from_value(json!({
            "current-context": "prod",
            "contexts": [{ "name": "prod", "context": { "cluster": "c", "user": "u", "namespace": "shop" } }],
            "clusters": [{ "name": "c", "cluster": cluster }],
            "users": [{ "name": "other", "user": {} }, { "name": "u", "user": { "exec": exec } }],
        }))
        .unwrap();
        let (context, cluster) = (file.contexts[0].context.as_ref(), file.clusters[0].cluster.as_ref());
        let assembled = assemble(&file, context.unwrap(), cluster.unwrap()).unwrap();
        let mut expected = Config::from_custom_kubeconfig(file.clone(), &KubeConfigOptions::default()).await.unwrap();
        expected.proxy_url = None;
        assert_eq!(assembled.root_cert.as_ref().map(Vec::len), Some(1));
        assert_eq!(format!("{assembled:?}"), format!("{expected:?}"));
    }
}
