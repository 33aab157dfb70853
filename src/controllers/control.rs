//! Client of the control port of instance managers, archivers, backup Jobs, waiting Jobs and proxies.

pub(crate) mod issuer;

use std::{net::SocketAddr, time::Duration};

use k8s_openapi::api::core::v1::Secret;
use kube::{Api, Client};
use reqwest::{Certificate, Identity, Method, header::CONTENT_TYPE};
use serde::{Serialize, de::DeserializeOwned};

use crate::{
    core::{
        instances::protocol::{self, Report},
        model::id::{ClusterKey, ServerAddr},
    },
    http_client,
    k8s::secrets::fetch,
    v1alpha1::mysql_cluster::instances::names,
};

/// Timeout of a request for a report.
const REPORT_TIMEOUT: Duration = Duration::from_secs(3);
/// Timeout of other requests, which may run SQL statements.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);
/// Maximum size of a response in bytes.
const RESPONSE_MAX: usize = 512 * 1024;

/// The TLS identity with which the operator calls the managers of one cluster.
#[derive(Clone)]
pub(crate) struct Managers {
    ca: Certificate,
    identity: Identity,
}

impl Managers {
    pub(crate) fn new(ca: &[u8], certificate: &[u8], key: &[u8]) -> Result<Self, String> {
        let ca = Certificate::from_pem(ca).map_err(|error| error.to_string())?;
        let identity = Identity::from_pem(&[certificate, key].concat()).map_err(|error| error.to_string())?;
        Ok(Self { ca, identity })
    }

    /// Reads the identity from the cluster's Secret.
    pub(crate) async fn of(client: &Client, key: &ClusterKey) -> Result<Self, String> {
        Self::read(&Api::namespaced(client.clone(), &key.namespace), &names::manager_secret(&key.name)).await
    }

    /// Reads the identity from the Secret `name`.
    pub(crate) async fn read(secrets: &Api<Secret>, name: &str) -> Result<Self, String> {
        let secret = fetch(secrets, name).await.map_err(|error| error.to_string())?;
        let read = |name| secret.bytes(name).map_err(|error| error.to_string());
        Self::new(&read("ca.crt")?, &read("tls.crt")?, &read("tls.key")?)
    }

    pub(crate) async fn report(&self, server: &ServerAddr) -> Result<Report, String> {
        self.request(server, Method::GET, protocol::REPORT, String::new(), REPORT_TIMEOUT).await
    }

    /// Sends a request to the manager in the pod of `server`.
    pub(crate) async fn post<T: DeserializeOwned>(
        &self,
        server: &ServerAddr,
        path: &str,
        body: &impl Serialize,
    ) -> Result<T, String> {
        let body = serde_json::to_string(body).map_err(|error| error.to_string())?;
        self.request(server, Method::POST, path, body, REQUEST_TIMEOUT).await
    }

    async fn request<T: DeserializeOwned>(
        &self,
        server: &ServerAddr,
        method: Method,
        path: &str,
        body: String,
        timeout: Duration,
    ) -> Result<T, String> {
        self.client(server)?.request(method, path, body, timeout).await
    }

    /// Returns a client for the pod of `server`, which keeps its connection open.
    pub(crate) fn client(&self, server: &ServerAddr) -> Result<ControlClient, String> {
        let ip = server.host().parse().map_err(|_| format!("{server} is not the address of a pod"))?;
        let client = http_client::direct()
            .tls_certs_only([self.ca.clone()])
            .identity(self.identity.clone())
            .resolve(protocol::TLS_NAME, SocketAddr::new(ip, protocol::CONTROL_PORT))
            .build();
        client.map(ControlClient).map_err(|error| error.to_string())
    }
}

/// A client of the control port of one pod.
pub(crate) struct ControlClient(reqwest::Client);

impl ControlClient {
    pub(crate) async fn request<T: DeserializeOwned>(
        &self,
        method: Method,
        path: &str,
        body: String,
        timeout: Duration,
    ) -> Result<T, String> {
        let url = format!("https://{}:{}{path}", protocol::TLS_NAME, protocol::CONTROL_PORT);
        let request = self.0.request(method, url).timeout(timeout);
        let response = request.header(CONTENT_TYPE, "application/json").body(body).send().await;
        let response = response.map_err(|error| http_client::error_message(&error))?;
        let status = response.status();
        let body = http_client::read(response, RESPONSE_MAX).await?;
        if !status.is_success() {
            return Err(String::from_utf8_lossy(&body).trim().chars().take(512).collect());
        }
        serde_json::from_slice(&body).map_err(|error| format!("the manager's response is invalid: {error}"))
    }
}
