//! Minimal kubelet substitute. Runs the pods of Jobs as local processes and writes the result to the pod status. The
//! real Job controller does everything else.
//!
//! A pod's single container runs its own command if it has one, and otherwise the configured program. It gets its
//! arguments and environment, with Secrets read through the API server. A pod that exceeds `activeDeadlineSeconds` is
//! killed.
//!
//! The pod of a waiting Job gets a loopback address, and the file `kubeconfig` beside the logs if it has a token. Its
//! process ID is in a file named after the Job.
//!
//! Volumes are directories. A PersistentVolumeClaim maps to a directory that the test provides, a Secret to a directory
//! with one file per key, and any other volume to an empty directory.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    hash::{BuildHasher, RandomState},
    io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use backon::{ConstantBuilder, Retryable};
use baton_api::v1alpha1::LABEL_WAITING;
use baton_core::instances::protocol::CONTROL_PORT;
use k8s_openapi::api::core::v1::{Container, Pod, Secret};
use kube::{
    Api, Client, ResourceExt,
    api::{ListParams, Patch, PatchParams},
};
use serde_json::json;
use tokio::{
    task::{JoinHandle, JoinSet},
    time::{Instant, sleep},
};

use super::process::Process;

/// Polling interval for new pods and for process exits.
const AGAIN: Duration = Duration::from_millis(100);
/// Number of characters from the end of a failed pod's log that become its termination message.
const MESSAGE_LEN_MAX: usize = 2048;

/// A kubelet substitute for one namespace. Stops when dropped.
#[derive(Debug)]
pub struct Kubelet {
    task: JoinHandle<()>,
}

impl Drop for Kubelet {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Configuration shared by the tasks that run pods.
struct Node {
    client: Client,
    namespace: String,
    program: PathBuf,
    /// Directory of each PersistentVolumeClaim, by name.
    claims: BTreeMap<String, PathBuf>,
    /// Directory for logs and Secret volumes.
    folder: PathBuf,
}

impl Kubelet {
    /// Starts running the Job pods in `namespace` with `program`. `claims` maps PersistentVolumeClaim names to
    /// directories. Each pod logs to a file in `folder` that is named after the pod.
    pub fn start(
        client: &Client,
        namespace: &str,
        program: &Path,
        claims: BTreeMap<String, PathBuf>,
        folder: &Path,
    ) -> Self {
        let node = Node {
            client: client.clone(),
            namespace: namespace.to_owned(),
            program: program.to_owned(),
            claims,
            folder: folder.to_owned(),
        };
        Self { task: tokio::spawn(node.run()) }
    }
}

impl Node {
    async fn run(self) {
        let node = Arc::new(self);
        let pods: Api<Pod> = Api::namespaced(node.client.clone(), &node.namespace);
        let (mut known, mut running) = (BTreeSet::new(), JoinSet::new());
        loop {
            let list = pods.list(&ListParams::default()).await.map(|list| list.items).unwrap_or_default();
            let of_jobs = list.into_iter().filter(|pod| pod.labels().contains_key("batch.kubernetes.io/job-name"));
            for pod in of_jobs.filter(|pod| known.insert(pod.name_any())) {
                let (node, pods) = (Arc::clone(&node), pods.clone());
                running.spawn(async move {
                    let code = node.pod(&pod).await.unwrap_or_else(|error| {
                        // A real kubelet would report this in the pod's Events.
                        let _ignored = fs::write(node.log(&pod), format!("failed to start the container: {error}\n"));
                        128
                    });
                    node.ended(&pods, &pod, code).await;
                });
            }
            while running.try_join_next().is_some() {}
            sleep(AGAIN).await;
        }
    }

    fn log(&self, pod: &Pod) -> PathBuf {
        self.folder.join(format!("{}.log", pod.name_any()))
    }

    /// Runs a pod to completion and returns its exit code.
    async fn pod(&self, pod: &Pod) -> io::Result<i32> {
        let spec = pod.spec.as_ref().ok_or_else(|| io::Error::other("the pod has no spec"))?;
        let container = spec.containers.first().ok_or_else(|| io::Error::other("the pod has no container"))?;
        let is_waiting = pod.labels().contains_key(LABEL_WAITING);
        // The Secret of a waiting Job is created after the Job.
        let patience = ConstantBuilder::new().with_delay(AGAIN).with_max_times(if is_waiting { 600 } else { 0 });
        let folders = (|| self.volumes(pod)).retry(patience).await?;
        let mut args = vec!["-i".to_owned()];
        args.extend(self.env(container, &folders).await?);
        if is_waiting {
            args.extend(self.give_address(pod, spec.automount_service_account_token == Some(true)).await?);
        }
        match container.command.as_ref().filter(|command| !command.concat().ends_with("/program/baton")) {
            Some(command) => args.extend(command.iter().cloned()),
            None => args.push(self.program.to_string_lossy().into_owned()),
        }
        args.extend(container.args.iter().flatten().cloned());
        let mut process = Process::start("env", &args, &self.log(pod))?;
        if let Some(job) = pod.labels().get("batch.kubernetes.io/job-name").filter(|_| is_waiting) {
            fs::write(self.folder.join(format!("{job}.pid")), process.pid().to_string())?;
        }
        let limit = spec.active_deadline_seconds.and_then(|limit| u64::try_from(limit).ok()).unwrap_or(u64::MAX);
        let began = Instant::now();
        loop {
            if !process.is_running() {
                return Ok(process.exit_code().unwrap_or(137));
            }
            if began.elapsed().as_secs() >= limit {
                process.kill()?;
            }
            sleep(AGAIN).await;
        }
    }

    /// Reports a pod as running at an address of its own, and returns the variables that its process needs for that.
    async fn give_address(&self, pod: &Pod, has_token: bool) -> io::Result<Vec<String>> {
        let [first, second, third, ..] = RandomState::new().hash_one(pod.uid()).to_le_bytes();
        let (ip, name) = (format!("127.{}.{second}.{}", first | 1, third % 254 + 1), pod.name_any());
        let status = json!({ "status": { "phase": "Running", "podIP": ip, "podIPs": [{ "ip": ip }] } });
        let pods: Api<Pod> = Api::namespaced(self.client.clone(), &self.namespace);
        pods.patch_status(&name, &PatchParams::default(), &Patch::Merge(&status)).await.map_err(io::Error::other)?;
        let token = has_token.then(|| format!("KUBECONFIG={}", self.folder.join("kubeconfig").display()));
        Ok([format!("BATON_CONTROL_ADDRESS={ip}:{CONTROL_PORT}"), format!("POD_NAME={name}")]
            .into_iter()
            .chain(token)
            .collect())
    }

    /// Prepares the pod's volumes and returns their directories by mount path.
    async fn volumes(&self, pod: &Pod) -> io::Result<BTreeMap<String, PathBuf>> {
        let mut named = BTreeMap::new();
        for volume in pod.spec.iter().flat_map(|spec| spec.volumes.iter().flatten()) {
            let folder = match (&volume.persistent_volume_claim, &volume.secret) {
                (Some(claim), _) => {
                    let folder = self.claims.get(&claim.claim_name);
                    folder
                        .ok_or_else(|| {
                            io::Error::other(format!("PersistentVolumeClaim {} not found", claim.claim_name))
                        })?
                        .clone()
                }
                (None, Some(secret)) => {
                    let name = secret.secret_name.clone().unwrap_or_default();
                    let folder = self.folder.join(format!("secret-{name}"));
                    fs::create_dir_all(&folder)?;
                    for (key, value) in self.secret(&name).await?.data.unwrap_or_default() {
                        fs::write(folder.join(key), value.0)?;
                    }
                    folder
                }
                (None, None) => {
                    let folder = self.folder.join(format!("{}-{}", pod.name_any(), volume.name));
                    fs::create_dir_all(&folder)?;
                    folder
                }
            };
            named.insert(volume.name.clone(), folder);
        }
        let mounts =
            pod.spec.iter().flat_map(|spec| &spec.containers).flat_map(|one| one.volume_mounts.iter().flatten());
        Ok(mounts.filter_map(|mount| Some((mount.mount_path.clone(), named.get(&mount.name)?.clone()))).collect())
    }

    /// Returns the container's environment as `NAME=value`. Paths under a mounted volume are translated to local paths.
    async fn env(&self, container: &Container, folders: &BTreeMap<String, PathBuf>) -> io::Result<Vec<String>> {
        let mut env = Vec::new();
        for variable in container.env.iter().flatten() {
            let source = variable.value_from.as_ref().and_then(|source| source.secret_key_ref.as_ref());
            let value = match source {
                Some(key) => {
                    let data = self.secret(&key.name).await?.data.unwrap_or_default();
                    match data.get(&key.key) {
                        Some(value) => String::from_utf8_lossy(&value.0).into_owned(),
                        None if key.optional == Some(true) => continue,
                        None => return Err(io::Error::other(format!("Secret {} has no key {}", key.name, key.key))),
                    }
                }
                None => translate(&unescaped(variable.value.as_deref().unwrap_or_default()), folders),
            };
            env.push(format!("{}={value}", variable.name));
        }
        Ok(env)
    }

    async fn secret(&self, name: &str) -> io::Result<Secret> {
        let secrets: Api<Secret> = Api::namespaced(self.client.clone(), &self.namespace);
        secrets.get(name).await.map_err(io::Error::other)
    }

    async fn ended(&self, pods: &Api<Pod>, pod: &Pod, code: i32) {
        let phase = if code == 0 { "Succeeded" } else { "Failed" };
        let output = fs::read_to_string(self.log(pod)).unwrap_or_default();
        let skip = output.chars().count().saturating_sub(MESSAGE_LEN_MAX);
        let message: Option<String> = (code != 0).then(|| output.chars().skip(skip).collect());
        let image = pod.spec.as_ref().and_then(|spec| spec.containers.first()?.image.clone());
        let status = json!({ "status": { "phase": phase, "containerStatuses": [{
            "name": "baton", "ready": false, "restartCount": 0, "image": image, "imageID": "",
            "state": { "terminated": { "exitCode": code, "reason": phase, "message": message } }
        }] } });
        let patch = pods.patch_status(&pod.name_any(), &PatchParams::default(), &Patch::Merge(&status)).await;
        if let Err(error) = patch {
            let _ignored = fs::write(self.log(pod), format!("failed to update the pod status: {error}\n"));
        }
    }
}

/// Replaces `$$` with `$`, as the kubelet does. References to other variables are not expanded, because the tests use
/// none.
fn unescaped(value: &str) -> String {
    value.replace("$$", "$")
}

fn translate(value: &str, folders: &BTreeMap<String, PathBuf>) -> String {
    let below = folders.iter().find_map(|(mount, folder)| {
        let rest = value.strip_prefix(mount.as_str()).filter(|rest| rest.is_empty() || rest.starts_with('/'))?;
        Some(format!("{}{rest}", folder.display()))
    });
    below.unwrap_or_else(|| value.to_owned())
}
