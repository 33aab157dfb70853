//! The operator's flags that configure the pods of `spec.instances`, `spec.backup` and `spec.routing.proxy`.

use rustix::process::getuid;

use crate::{k8s::jobs::options::OPENSHIFT_UID_MIN, operator::InstanceSettings};

#[derive(Debug, clap::Args)]
pub(super) struct InstancePods {
    /// This operator's own image, from which MySQL pods copy the instance manager. If unset, the operator runs no MySQL
    /// servers and refuses spec.instances.
    #[arg(long, env = "BATON_INSTANCE_IMAGE")]
    instance_image: Option<String>,
    /// This operator's own image, for the archivers and backup Jobs. If unset, the operator makes no backups.
    #[arg(long, env = "BATON_BACKUP_IMAGE")]
    backup_image: Option<String>,
    /// This operator's own image, for the pods of spec.routing.proxy. If unset, the operator runs no proxies.
    #[arg(long, env = "BATON_PROXY_IMAGE")]
    proxy_image: Option<String>,
    /// Pull policy of these images: Always, IfNotPresent or Never. If unset, the Kubernetes default applies.
    #[arg(long, env = "BATON_INSTANCE_PULL_POLICY")]
    instance_pull_policy: Option<String>,
    /// Comma-separated image pull Secrets for MySQL pods, archivers, backup Jobs and proxies.
    #[arg(long, env = "BATON_INSTANCE_PULL_SECRETS", value_delimiter = ',')]
    instance_pull_secrets: Vec<String>,
}

impl InstancePods {
    pub(super) fn for_instances(&self) -> Option<InstanceSettings> {
        self.settings(self.instance_image.clone())
    }

    pub(super) fn for_backups(&self) -> Option<InstanceSettings> {
        self.settings(self.backup_image.clone())
    }

    pub(super) fn for_proxies(&self) -> Option<InstanceSettings> {
        self.settings(self.proxy_image.clone())
    }

    fn settings(&self, image: Option<String>) -> Option<InstanceSettings> {
        Some(InstanceSettings {
            image: image.filter(|image| !image.is_empty())?,
            pull_policy: self.instance_pull_policy.clone().filter(|policy| !policy.is_empty()),
            pull_secrets: self.instance_pull_secrets.iter().filter(|name| !name.is_empty()).cloned().collect(),
            platform_user: getuid().as_raw() >= OPENSHIFT_UID_MIN,
        })
    }
}
