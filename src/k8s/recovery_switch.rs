//! The global switch for automatic recoveries. Disabling it pauses all clusters, which stops every automatic action.
//!
//! The switch is a ConfigMap in the namespace of the Lease, so all operator replicas and later leaders see it. A
//! missing ConfigMap means enabled. The ConfigMap also holds the audit entries for its changes.

use std::net::IpAddr;

use jiff::Timestamp;
use k8s_openapi::{api::core::v1::ConfigMap, apimachinery::pkg::apis::meta::v1::ObjectMeta};
use kube::{Api, Client, ResourceExt, runtime::watcher};
use tokio::sync::watch;

use super::{
    apply::apply,
    deadline::{Attempt, CAS_ATTEMPTS_MAX, CallError, call, retry_on_conflict},
    watches::{Watches, events},
};
use crate::{k8s::POST, v1alpha1::mysql_registration::AuditEntry};

/// Description of a write to the ConfigMap, for error messages.
const WRITE: &str = "write the ConfigMap that enables or disables recoveries";
/// ConfigMap key that holds the state of the switch.
const KEY: &str = "recoveries";
/// Value that disables recoveries. Any other value enables them.
const OFF: &str = "disabled";
/// ConfigMap key that holds the audit entries, as JSON.
const AUDIT_KEY: &str = "changes";
/// Action name of the audit entry for disabling recoveries.
const DISABLE: &str = "disable-global-recoveries";

/// State of the global switch for automatic recoveries.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) enum Recoveries {
    /// Automatic recoveries are enabled.
    #[default]
    Enabled,
    /// Automatic recoveries are disabled in all clusters. The message says how to enable them and, if recorded, who
    /// disabled them and when.
    Disabled(String),
}

impl Recoveries {
    /// Checks whether automatic recoveries are enabled.
    pub(crate) fn enabled(&self) -> bool {
        *self == Self::Enabled
    }
}

/// Receiver of the global recovery switch. The value is `None` until the ConfigMap has been read.
pub(crate) type RecoverySwitchReceiver = watch::Receiver<Option<Recoveries>>;

/// Reads and writes the global recovery switch of one operator installation.
#[derive(Debug, Clone)]
pub(crate) struct Switch {
    api: Api<ConfigMap>,
    namespace: String,
    name: String,
    /// Audit entries of the switch, as last read.
    audit_entries: watch::Sender<Vec<AuditEntry>>,
}

impl Switch {
    /// Creates the switch for the installation whose Lease has this namespace and name.
    pub(crate) fn new(client: &Client, namespace: &str, lease: &str) -> Self {
        let (api, name) = (Api::namespaced(client.clone(), namespace), format!("{lease}-recoveries"));
        Self { api, namespace: namespace.to_owned(), name, audit_entries: watch::Sender::new(Vec::new()) }
    }

    /// Enables or disables automatic recoveries, and adds an audit entry for the user `user`. Does nothing if the switch
    /// is already in that state.
    ///
    /// # Errors
    /// [`CallError`]. The change may still have taken effect.
    pub(crate) async fn put(&self, on: bool, user: &str) -> Result<(), CallError> {
        let attempt = |_| async {
            let before =
                call("read the ConfigMap that enables or disables recoveries", self.api.get_opt(&self.name)).await?;
            if is_on(before.as_ref()) == on {
                return Ok(Attempt::Done(()));
            }
            let object = self.object(before.as_ref(), on, user);
            let written = match before {
                Some(_) => apply(&self.api, &self.name, WRITE, &object).await,
                // Use create, because an apply would overwrite a ConfigMap that another writer has just created.
                None => call(WRITE, self.api.create(&POST, &object)).await,
            };
            match written {
                Err(error) if error.is_conflict() || error.is_already_exists() => Ok(Attempt::Conflict(error)),
                written => written.map(|_| Attempt::Done(())),
            }
        };
        retry_on_conflict(CAS_ATTEMPTS_MAX, attempt).await?
    }

    /// Builds the next version of the ConfigMap, with a new audit entry appended. It carries the `resourceVersion` of
    /// `before`, so a concurrent change causes a conflict and no entry is lost.
    fn object(&self, before: Option<&ConfigMap>, on: bool, user: &str) -> ConfigMap {
        let (value, what) = if on { ("enabled", "enable-global-recoveries") } else { (OFF, DISABLE) };
        let mut audit_entries = before.map(audit_entries).unwrap_or_default();
        AuditEntry::add(&mut audit_entries, [AuditEntry::new(Timestamp::now(), what, None, user, "")]);
        // Serializing timestamps and strings cannot fail.
        let audit_entries = serde_json::to_string(&audit_entries).unwrap_or_default();
        ConfigMap {
            metadata: ObjectMeta {
                name: Some(self.name.clone()),
                resource_version: before.and_then(ResourceExt::resource_version),
                ..ObjectMeta::default()
            },
            data: Some([(KEY.to_owned(), value.to_owned()), (AUDIT_KEY.to_owned(), audit_entries)].into()),
            ..ConfigMap::default()
        }
    }

    /// Returns the audit entries of the switch, oldest first. They are up to date only while `follow` is running.
    pub(crate) fn audit_entries(&self) -> Vec<AuditEntry> {
        self.audit_entries.borrow().clone()
    }

    /// Watches the ConfigMap and publishes the state of the switch to `sender`, until that channel has no receivers.
    pub(crate) async fn follow(self, sender: watch::Sender<Option<Recoveries>>) {
        let config = watcher::Config::default().fields(&format!("metadata.name={}", self.name));
        let mut watches = Watches::with([self.api.clone()], |api| events(api, config.clone()));
        let Self { namespace, name, .. } = &self;
        while !sender.is_closed() {
            watches.changed().await;
            if watches.is_complete() {
                self.publish(watches.store().find(|object| object.name_any() == *name).as_deref(), &sender);
            } else if watches.refusal().is_some_and(|status| status.code == 403) {
                // If the operator has never been allowed to read the ConfigMap, treat it as missing.
                sender.send_replace(Some(Recoveries::Enabled));
                tracing::warn!(
                    namespace,
                    name,
                    "no permission to read the ConfigMap; assuming that recoveries are enabled"
                );
            }
        }
    }

    fn publish(&self, own: Option<&ConfigMap>, sender: &watch::Sender<Option<Recoveries>>) {
        let audit_entries = own.map(audit_entries).unwrap_or_default();
        let (on, last) = (is_on(own), audit_entries.last().filter(|entry| entry.what == DISABLE));
        let now = if on { Recoveries::Enabled } else { Recoveries::Disabled(self.disabled_message(last)) };
        self.audit_entries.send_replace(audit_entries);
        let before = sender.borrow().as_ref().is_none_or(Recoveries::enabled);
        sender.send_if_modified(|old| old.replace(now.clone()) != Some(now));
        match (before, on) {
            (false, true) => tracing::info!("automatic recoveries are enabled for all clusters"),
            (true, false) => tracing::info!("automatic recoveries are disabled for all clusters"),
            _ => {}
        }
    }

    /// Builds the message that users see while recoveries are disabled. `last` is `None` after a manual edit of the
    /// ConfigMap, which leaves no audit entry.
    fn disabled_message(&self, last: Option<&AuditEntry>) -> String {
        let Self { namespace, name, .. } = self;
        let user = last
            .map(|entry| format!(" since {:.0} by {}", entry.at.0, without_client_ip(&entry.by)))
            .unwrap_or_default();
        format!(
            "all clusters are paused{user}: automatic recoveries are disabled in ConfigMap {namespace}/{name}; \
             enable them on Baton's web page or with `orchestrator-client -c enable-global-recoveries`"
        )
    }
}

/// Checks whether the ConfigMap enables recoveries. A missing ConfigMap or key enables them.
fn is_on(object: Option<&ConfigMap>) -> bool {
    object.and_then(|object| object.data.as_ref()?.get(KEY)).is_none_or(|value| value != OFF)
}

/// Strips the client IP address from an audit author such as `ann at 192.0.2.1`. The owners of all clusters see the
/// result, and the audit keeps the address.
fn without_client_ip(by: &str) -> &str {
    let place = by.rsplit_once(" at ").filter(|(_, from)| from.parse::<IpAddr>().is_ok());
    place.map_or(by, |(name, _)| name)
}

/// Parses the audit entries in the ConfigMap. Users can edit it, so invalid JSON counts as no entries.
fn audit_entries(object: &ConfigMap) -> Vec<AuditEntry> {
    let text = object.data.as_ref().and_then(|data| data.get(AUDIT_KEY));
    text.and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use serde_json::json;
    use tokio::time::timeout;

    use super::*;
    use crate::testing::api_server::ApiServer;

    #[tokio::test]
    async fn concurrent_disables_record_only_the_first_user() {
        let server = ApiServer::new();
        let switch = Switch::new(&server.client(), "default", "baton");
        let both = futures::join!(switch.put(false, "ann"), switch.put(false, "bob"));
        assert!(both.0.is_ok() && both.1.is_ok(), "{both:?}");
        assert_eq!(server.writes().len(), 2, "both calls tried to create the ConfigMap");
        let stored = server.object("configmaps", "default", "baton-recoveries").unwrap();
        let recorded: Vec<_> =
            audit_entries(&serde_json::from_value(stored).unwrap()).into_iter().map(|entry| entry.by).collect();
        assert_eq!(recorded, ["ann"], "the second call changed nothing");
    }

    #[tokio::test]
    async fn watch_reports_the_switch_state_and_the_user_who_changed_it() {
        let server = ApiServer::new();
        let switch = Switch::new(&server.client(), "default", "baton");
        let (sender, mut receiver) = watch::channel(None);
        tokio::spawn(switch.clone().follow(sender));
        let mut wait_until = async |on: bool| {
            let known = receiver.wait_for(|receiver| receiver.as_ref().map(Recoveries::enabled) == Some(on));
            timeout(Duration::from_secs(5), known).await.unwrap().unwrap().clone()
        };
        let mut off = None;
        for on in [true, false, true] {
            switch.put(on, "ann at 10.0.0.1").await.unwrap();
            let known = wait_until(on).await;
            off = if on { off } else { known };
        }
        let mut stored = server.object("configmaps", "default", "baton-recoveries").unwrap();
        assert_eq!(stored["data"]["recoveries"], "enabled");
        assert_eq!(server.writes().len(), 2, "a missing ConfigMap already means enabled");
        let audit_entries = switch.audit_entries();
        let recorded: Vec<_> = audit_entries.iter().map(|entry| format!("{} {}", entry.by, entry.what)).collect();
        assert_eq!(recorded, ["disable", "enable"].map(|what| format!("ann at 10.0.0.1 {what}-global-recoveries")));
        let paused = |user: &str| {
            let why = "automatic recoveries are disabled in ConfigMap default/baton-recoveries; \
                       enable them on Baton's web page or with `orchestrator-client -c enable-global-recoveries`";
            Some(Recoveries::Disabled(format!("all clusters are paused{user}: {why}")))
        };
        assert_eq!(off, paused(&format!(" since {:.0} by ann", audit_entries[0].at.0)));
        stored["data"]["recoveries"] = json!("disabled");
        server.put("configmaps", &stored);
        assert_eq!(wait_until(false).await, paused(""), "a manual edit has no author");
    }
}
