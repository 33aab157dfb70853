//! Runs the pods of Baton's proxy as local processes, each on its own host, in place of a kubelet. The real Deployment
//! controller creates them.

use std::{
    collections::BTreeSet,
    fs, io,
    path::{Path, PathBuf},
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use baton_core::model::id::ServerAddr;
use k8s_openapi::api::core::v1::{Pod, Secret};
use kube::{
    Api, ResourceExt,
    api::{DeleteParams, ListParams, Patch, PatchParams, PostParams},
};
use serde_json::json;
use tokio::time::sleep;
use tokio_util::task::AbortOnDropHandle;

use super::{
    folder::Folder,
    kubernetes::Kubernetes,
    network::Host,
    process::{Process, Signal},
    servers::FixtureError,
    topology::Topology,
};

/// Polling interval for pods and for process exits.
const AGAIN: Duration = Duration::from_millis(200);

/// A host, and the pod on it.
#[derive(Debug)]
struct Place {
    /// The name of the pod, and the arguments of its process. `None` once the pod has been deleted.
    pod: Option<(String, Vec<String>)>,
    process: Option<Process>,
    host: Host,
}

/// The running proxies of one namespace. They stop when this is dropped.
#[derive(Debug)]
pub struct ProxyPods {
    _task: AbortOnDropHandle<()>,
    node: Arc<Node>,
}

#[derive(Debug)]
struct Node {
    places: Mutex<Vec<Place>>,
    program: PathBuf,
    folder: Folder,
    /// Whether the pods are bound to a Node object.
    is_registered: AtomicBool,
}

impl ProxyPods {
    /// Starts to run up to `count` pods with `program`, in the network of `topology`.
    ///
    /// # Errors
    /// Fails if a host cannot be created.
    pub fn start(
        kubernetes: &Kubernetes,
        topology: &mut Topology,
        program: &Path,
        count: usize,
    ) -> Result<Self, FixtureError> {
        let places = (0..count).map(|_| Ok(Place { pod: None, process: None, host: topology.add_host()?.0 }));
        let places = Mutex::new(places.collect::<Result<_, FixtureError>>()?);
        let node =
            Arc::new(Node { places, program: program.to_owned(), folder: Folder::new()?, is_registered: false.into() });
        let (pods, running) = (Api::namespaced(kubernetes.client().clone(), kubernetes.namespace()), Arc::clone(&node));
        let task = tokio::spawn(async move {
            loop {
                // The next round repeats what has failed, for example while the API server is frozen.
                drop(running.round(&pods).await);
                sleep(AGAIN).await;
            }
        });
        Ok(Self { _task: AbortOnDropHandle::new(task), node })
    }

    /// Binds the pods that start from now on to a Node, without which Kubernetes lists them in no Service.
    pub fn register_node(&self) {
        self.node.is_registered.store(true, Ordering::Relaxed);
    }

    /// Returns the address for clients on each host. Pods take the first free one.
    pub fn addresses(&self) -> Vec<ServerAddr> {
        let places = self.node.places();
        places.iter().filter_map(|place| ServerAddr::new(&place.host.address().to_string(), 3306).ok()).collect()
    }

    /// Sends a signal to a proxy. One that exits is started again.
    ///
    /// # Errors
    /// Fails if that proxy does not run.
    pub fn signal(&self, index: usize, signal: Signal) -> io::Result<()> {
        let mut places = self.node.places();
        places.get_mut(index).and_then(|place| place.process.as_mut()).ok_or(io::ErrorKind::NotFound)?.signal(signal)
    }

    /// Returns the process ID of a proxy.
    pub fn pid(&self, index: usize) -> Option<u32> {
        Some(self.node.places().get(index)?.process.as_ref()?.pid())
    }

    /// Returns the log of all proxies.
    pub fn log(&self) -> String {
        fs::read_to_string(self.node.log()).unwrap_or_default()
    }
}

impl Node {
    fn places(&self) -> MutexGuard<'_, Vec<Place>> {
        self.places.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn log(&self) -> PathBuf {
        self.folder.path().join("log")
    }

    async fn round(&self, api: &Api<Pod>) -> io::Result<()> {
        for place in self.places().iter_mut() {
            place.process.take_if(|process| !process.is_running());
            if let (Some((_, args)), None) = (&place.pod, &place.process) {
                place.process = Some(Process::start("nsenter", args, &self.log())?);
            }
        }
        let pods = api
            .list(&ListParams::default().labels("mysql.baton.dev/component=proxy"))
            .await
            .map_err(io::Error::other)?;
        if self.is_registered.load(Ordering::Relaxed) {
            for pod in &pods {
                Box::pin(keep_on_node(api, pod)).await.map_err(io::Error::other)?;
            }
        }
        let names = BTreeSet::from_iter(pods.iter().map(ResourceExt::name_any));
        for place in self.places().iter_mut() {
            if let (Some(_), Some(process)) = (place.pod.take_if(|(name, _)| !names.contains(name)), &mut place.process)
            {
                process.signal(Signal::Terminate)?;
            }
        }
        for pod in pods.iter().filter(|pod| pod.status.as_ref().is_none_or(|status| status.pod_ip.is_none())) {
            let arguments = self.arguments(api, pod).await?;
            let Some(ip) = self.place(&pod.name_any(), arguments) else { continue };
            let conditions =
                json!([{ "type": "Ready", "status": "True", "lastTransitionTime": pod.metadata.creation_timestamp }]);
            let status = json!({ "status": { "phase": "Running", "podIP": ip, "podIPs": [{ "ip": ip }], "conditions": conditions } });
            api.patch_status(&pod.name_any(), &PatchParams::default(), &Patch::Merge(status))
                .await
                .map_err(io::Error::other)?;
        }
        Ok(())
    }

    /// Assigns a host to a pod, and returns its IP address.
    fn place(&self, name: &str, arguments: Vec<String>) -> Option<String> {
        let mut places = self.places();
        let own = places.iter().position(|place| place.pod.as_ref().is_some_and(|(known, _)| known == name));
        let index = own.or_else(|| places.iter().position(|place| place.pod.is_none() && place.process.is_none()))?;
        let place = places.get_mut(index)?;
        let start = [format!("--net={}", place.host.namespace()), self.program.display().to_string()];
        place.pod = Some((name.to_owned(), start.into_iter().chain(arguments).collect()));
        Some(place.host.address().to_string())
    }

    /// Writes the pod's Secrets to directories, and returns its arguments with them. Each volume has the name of its flag.
    async fn arguments(&self, api: &Api<Pod>, pod: &Pod) -> io::Result<Vec<String>> {
        let secrets: Api<Secret> = Api::namespaced(api.clone().into_client(), &pod.namespace().unwrap_or_default());
        let spec = pod.spec.clone().unwrap_or_default();
        let mut arguments = Vec::from_iter(spec.containers.into_iter().flat_map(|it| it.args.unwrap_or_default()));
        for volume in spec.volumes.unwrap_or_default() {
            let name = volume.secret.and_then(|secret| secret.secret_name).unwrap_or_default();
            let folder = self.folder.path().join(format!("{}-{}", pod.name_any(), volume.name));
            fs::create_dir_all(&folder)?;
            for (key, value) in secrets.get(&name).await.map_err(io::Error::other)?.data.unwrap_or_default() {
                fs::write(folder.join(key), value.0)?;
            }
            arguments.push(format!("--{}={}", volume.name, folder.display()));
        }
        Ok(arguments)
    }
}

/// Binds a pod to the Node of its namespace and keeps that ready, or completes the pod's deletion.
async fn keep_on_node(api: &Api<Pod>, pod: &Pod) -> kube::Result<()> {
    let (name, node) = (pod.name_any(), pod.namespace().unwrap_or_default());
    if pod.metadata.deletion_timestamp.is_some() {
        return api.delete(&name, &DeleteParams::default().grace_period(0)).await.map(drop);
    }
    let (nodes, params) =
        (Api::<k8s_openapi::api::core::v1::Node>::all(api.clone().into_client()), PatchParams::apply("kubelet"));
    let now = jiff::Timestamp::now().strftime("%FT%TZ").to_string();
    let ready = json!({ "type": "Ready", "status": "True", "lastHeartbeatTime": now });
    let object = json!({ "apiVersion": "v1", "kind": "Node", "metadata": { "name": node },
        "spec": { "unschedulable": true }, "status": { "conditions": [ready] } });
    if pod.spec.as_ref().is_some_and(|spec| spec.node_name.is_some()) {
        return nodes.patch_status(&node, &params.force(), &Patch::Apply(&object)).await.map(drop);
    }
    nodes.patch(&node, &params.force(), &Patch::Apply(&object)).await?;
    let binding = json!({ "metadata": { "name": name }, "target": { "name": node } });
    api.create_subresource::<_, serde_json::Value>("binding", &name, &PostParams::default(), &binding).await.map(drop)
}

/// Creates the Secret `app` with the account of the test clients, and returns settings of the proxy that name it.
pub async fn settings(kubernetes: &Kubernetes) -> Result<serde_json::Value, super::kubernetes::KubernetesError> {
    let data = json!({ "username": "app", "password": "app" });
    let secret = json!({ "apiVersion": "v1", "kind": "Secret", "metadata": { "name": "app" }, "stringData": data });
    kubernetes.apply("Secret", secret).await.map(|()| json!({ "accountSecretNames": ["app"] }))
}

/// Returns the Secret `certificate` with a new certificate for `names`, and its CA in PEM.
///
/// # Errors
/// Fails if a name is invalid.
pub fn certificate(names: Vec<String>) -> Result<(serde_json::Value, String), rcgen::Error> {
    let mut params = rcgen::CertificateParams::default();
    params.distinguished_name.push(rcgen::DnType::CommonName, "test CA");
    params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    let (ca, key) =
        (rcgen::CertifiedIssuer::self_signed(params, rcgen::KeyPair::generate()?)?, rcgen::KeyPair::generate()?);
    let certificate = rcgen::CertificateParams::new(names)?.signed_by(&key, &ca)?;
    let data = json!({ "tls.crt": certificate.pem(), "tls.key": key.serialize_pem() });
    let secret =
        json!({ "apiVersion": "v1", "kind": "Secret", "metadata": { "name": "certificate" }, "stringData": data });
    Ok((secret, ca.pem()))
}
