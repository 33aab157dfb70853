//! Building blocks for Job pods: security contexts, environment variables, volumes, and the pod that runs the
//! operator's image.

use k8s_openapi::{
    api::core::v1::{
        Capabilities, Container, EmptyDirVolumeSource, EnvVar, EnvVarSource, LocalObjectReference, ObjectFieldSelector,
        PodSecurityContext, PodSpec, ResourceRequirements, SeccompProfile, SecretKeySelector, SecretVolumeSource,
        SecurityContext, Volume, VolumeMount,
    },
    apimachinery::pkg::api::resource::Quantity,
};

use super::options::PodOptions;

/// Default uid and gid of Job pods, the same as in the operator's image.
const USER: i64 = 65_532;

/// Operator settings that apply to all Jobs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Setup {
    /// Container image. The operator's own image contains all built-in Job programs.
    pub image: String,
    /// `imagePullPolicy`. `None` uses the Kubernetes default.
    pub pull_policy: Option<String>,
    /// Names of the image pull Secrets.
    pub pull_secrets: Vec<String>,
    /// ServiceAccount in the cluster's namespace.
    pub service_account: String,
    /// CPU request.
    pub cpu: String,
    /// Memory request.
    pub memory: String,
    /// Memory limit.
    pub memory_limit: String,
    /// Further pod settings. `None` uses the defaults.
    pub options: Option<PodOptions>,
}

impl Setup {
    /// Returns the number of waiting Jobs of each kind in a namespace.
    pub(crate) fn waiting(&self) -> usize {
        self.options.as_ref().map_or(0, |options| options.waiting.into())
    }
}

/// Returns the container that does a pod's work: the one named `hook`, or else the first.
pub(crate) fn own_container(pod: &mut PodSpec) -> Option<&mut Container> {
    let index = pod.containers.iter().position(|container| container.name == "hook");
    pod.containers.get_mut(index.unwrap_or_default())
}

/// Adds the operator's image pull Secrets to a user's pod.
pub(crate) fn add_pull_secrets(setup: &Setup, pod: &mut PodSpec) {
    for secret in setup.pull_secrets.iter().map(|name| LocalObjectReference { name: name.clone() }) {
        let present = pod.image_pull_secrets.get_or_insert_default();
        if !present.contains(&secret) {
            present.push(secret);
        }
    }
}

/// An invocation of the operator's image in a Job.
#[derive(Debug, Clone, Default)]
pub struct Program {
    /// Command-line arguments.
    pub args: Vec<String>,
    /// Environment variables (see [`text`] and [`secret`]). `POD_NAME` is added automatically.
    pub env: Vec<EnvVar>,
    /// Volumes, each with its mount path and whether it is writable.
    pub volumes: Vec<(Volume, String, bool)>,
    /// Whether the pod gets a ServiceAccount token to call the API server.
    pub token: bool,
}

/// Builds an environment variable with a literal value.
pub(crate) fn text(name: &str, value: impl Into<String>) -> EnvVar {
    EnvVar { name: name.to_owned(), value: Some(value.into()), value_from: None }
}

/// Builds an environment variable that is read from `key` of the Secret `of`.
pub(crate) fn secret(name: &str, of: &str, key: &str) -> EnvVar {
    let selector = SecretKeySelector { key: key.to_owned(), name: of.to_owned(), optional: None };
    let source = EnvVarSource { secret_key_ref: Some(selector), ..EnvVarSource::default() };
    EnvVar { name: name.to_owned(), value: None, value_from: Some(source) }
}

/// Builds an environment variable that is read from `key` of the Secret `of`, and is unset if that key is missing.
pub(crate) fn optional_secret(name: &str, of: &str, key: &str) -> EnvVar {
    let mut variable = secret(name, of, key);
    let selector = variable.value_from.as_mut().and_then(|source| source.secret_key_ref.as_mut());
    selector.into_iter().for_each(|selector| selector.optional = Some(true));
    variable
}

/// Builds the pod that runs `program`.
pub(crate) fn of(setup: &Setup, program: &Program) -> PodSpec {
    let secrets = setup.pull_secrets.iter().map(|name| LocalObjectReference { name: name.clone() });
    PodSpec {
        containers: vec![container(setup, program)],
        restart_policy: Some("Never".to_owned()),
        service_account_name: Some(setup.service_account.clone()).filter(|name| program.token && !name.is_empty()),
        automount_service_account_token: Some(program.token),
        enable_service_links: Some(false),
        image_pull_secrets: Some(secrets.collect()),
        security_context: Some(restricted_pod_context()),
        volumes: Some(program.volumes.iter().map(|(volume, ..)| volume.clone()).chain([tmp()]).collect()),
        ..PodSpec::default()
    }
}

/// Returns a pod security context that meets the "restricted" Pod Security Standard.
pub(crate) fn restricted_pod_context() -> PodSecurityContext {
    PodSecurityContext {
        run_as_non_root: Some(true),
        run_as_user: Some(USER),
        run_as_group: Some(USER),
        fs_group: Some(USER),
        seccomp_profile: Some(SeccompProfile { type_: "RuntimeDefault".to_owned(), localhost_profile: None }),
        ..PodSecurityContext::default()
    }
}

/// Returns a container security context that meets the "restricted" Pod Security Standard.
pub(crate) fn restricted_container_context() -> SecurityContext {
    SecurityContext {
        allow_privilege_escalation: Some(false),
        capabilities: Some(Capabilities { drop: Some(vec!["ALL".to_owned()]), add: None }),
        ..SecurityContext::default()
    }
}

/// Returns the memory-backed volume for `/tmp`. The MySQL driver reads certificates from files, and these must not
/// reach a disk.
pub(crate) fn tmp() -> Volume {
    Volume {
        name: "tmp".to_owned(),
        empty_dir: Some(EmptyDirVolumeSource {
            medium: Some("Memory".to_owned()),
            size_limit: Some(Quantity("16Mi".to_owned())),
            ..EmptyDirVolumeSource::default()
        }),
        ..Volume::default()
    }
}

fn container(setup: &Setup, program: &Program) -> Container {
    let quantity = |name: &str, amount: &str| (name.to_owned(), Quantity(amount.to_owned()));
    let mounts = program.volumes.iter().map(|(volume, path, writable)| mount(&volume.name, path, *writable));
    let pod_name = EnvVar {
        name: "POD_NAME".to_owned(),
        value: None,
        value_from: Some(EnvVarSource {
            field_ref: Some(ObjectFieldSelector { field_path: "metadata.name".to_owned(), api_version: None }),
            ..EnvVarSource::default()
        }),
    };
    Container {
        name: "baton".to_owned(),
        image: Some(setup.image.clone()),
        image_pull_policy: setup.pull_policy.clone(),
        args: Some(program.args.clone()),
        env: Some([pod_name].into_iter().chain(program.env.iter().cloned()).collect()),
        security_context: Some(SecurityContext {
            read_only_root_filesystem: Some(true),
            ..restricted_container_context()
        }),
        resources: Some(ResourceRequirements {
            requests: Some([quantity("cpu", &setup.cpu), quantity("memory", &setup.memory)].into()),
            limits: Some([quantity("memory", &setup.memory_limit)].into()),
            claims: None,
        }),
        volume_mounts: Some(mounts.chain([mount("tmp", "/tmp", true)]).collect()),
        // Makes the reason for a failure visible in the pod's status.
        termination_message_policy: Some("FallbackToLogsOnError".to_owned()),
        ..Container::default()
    }
}

/// Builds a mount of the volume `name` at `path`.
pub(crate) fn mount(name: &str, path: &str, writable: bool) -> VolumeMount {
    VolumeMount {
        name: name.to_owned(),
        mount_path: path.to_owned(),
        read_only: (!writable).then_some(true),
        ..VolumeMount::default()
    }
}

/// Builds a volume that exposes the keys of the Secret `of`.
pub(crate) fn secret_volume(name: &str, of: &str) -> Volume {
    let source = SecretVolumeSource { secret_name: Some(of.to_owned()), ..SecretVolumeSource::default() };
    Volume { name: name.to_owned(), secret: Some(source), ..Volume::default() }
}
