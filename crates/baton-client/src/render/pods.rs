//! Shows servers that are pods by their pod names. Resources refer to servers by address, and the address of a pod is an
//! IP address that Kubernetes may later give to another pod.

use std::{collections::BTreeMap, fmt::Display};

use baton_api::v1alpha1::{MysqlCluster, MysqlFailover};
use baton_core::model::{policy::Policy, snapshot::Snapshot};
use jiff::Timestamp;
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;

use crate::pods::{Places, servers_of};

#[derive(Debug, Clone)]
struct PodName {
    name: String,
    /// Time since which the pod has had its address, if known.
    since: Option<Timestamp>,
    /// `server_uuid` of the pod's server, if known.
    uuid: Option<String>,
}

/// The pod names of a cluster's servers, by address. A server without an entry is shown by its address.
#[derive(Debug, Clone, Default)]
pub struct PodNames(BTreeMap<String, PodName>);

impl PodNames {
    /// Builds the map of pod names from a cluster's pods. An address that several pods have gets no name.
    pub fn from_pods(pods: &[Pod], port: u16) -> Self {
        let mut by_address = BTreeMap::<String, Vec<&Pod>>::new();
        for pod in pods {
            for addr in servers_of([pod], &Places::new(), port).into_keys() {
                by_address.entry(addr.to_string()).or_default().push(pod);
            }
        }
        let entry = |(address, pods): (String, Vec<&Pod>)| match pods[..] {
            [pod] => Some((address, PodName { name: pod.name_any(), since: address_since(pod), uuid: None })),
            _ => None,
        };
        Self(by_address.into_iter().filter_map(entry).collect())
    }

    /// Builds the map of pod names from the operator's cached state.
    pub fn from_cache(policy: &Policy, snapshot: &Snapshot) -> Self {
        let entries = policy.servers.iter().filter(|(_, facts)| facts.pod).filter_map(|(addr, facts)| {
            let name = facts.pod_name.clone()?;
            let uuid = snapshot.last(addr).map(|observation| observation.identity.uuid.clone());
            Some((addr.to_string(), PodName { name, since: None, uuid }))
        });
        Self(entries.collect())
    }

    /// Builds the map from the names that a resource stores by address.
    pub fn stored(pods: &BTreeMap<String, String>) -> Self {
        let pod = |name: &String| PodName { name: name.clone(), since: None, uuid: None };
        Self(pods.iter().map(|(address, name)| (address.clone(), pod(name))).collect())
    }

    /// Adds the instances in the cluster's status, unless their name or address is already known.
    pub fn with_instances(mut self, cluster: &MysqlCluster) -> Self {
        for instance in super::instances::all(cluster) {
            let known = self.0.values().any(|pod| pod.name == instance.name);
            if let Some(address) = instance.address.clone().filter(|_| !known) {
                self.0.entry(address).or_insert_with(|| PodName {
                    name: instance.name.clone(),
                    since: None,
                    uuid: None,
                });
            }
        }
        self
    }

    /// Returns the name of the pod with this address.
    pub fn name(&self, address: &str) -> Option<&str> {
        self.0.get(address).map(|pod| pod.name.as_str())
    }

    /// Returns the pod names to use in a text that was written at `time`. Only the pods that already had their address
    /// then are included.
    pub fn at(&self, time: Option<Timestamp>) -> Self {
        let older = |pod: &PodName| pod.since.zip(time).is_some_and(|(since, time)| since < time);
        Self(self.0.iter().filter(|(_, pod)| older(pod)).map(|(addr, pod)| (addr.clone(), pod.clone())).collect())
    }

    /// Returns the pod names for the addresses in a MysqlFailover record. An address for which the record stores no
    /// name is named after the pod that already had it when the recovery began, or after the only pod with the
    /// `server_uuid` that the record stores for it.
    pub fn for_record(&self, record: &MysqlFailover) -> Self {
        let mut names = self.at(record.began());
        let Some(status) = &record.status else { return names };
        let old_primary = status.old_primary.as_ref().zip(status.old_primary_uuid.as_ref());
        for (address, uuid) in status.identities.iter().map(|one| (&one.server, &one.uuid)).chain(old_primary) {
            let pods: Vec<_> = self.0.values().filter(|pod| pod.uuid.as_ref() == Some(uuid)).collect();
            if let [pod] = pods[..] {
                names.0.insert(address.clone(), pod.clone());
            }
        }
        names.0.extend(Self::stored(&status.pods).0);
        names
    }

    /// Returns the address of the pod named `server`, or `server` itself if there is no such pod.
    pub fn resolve<'a>(&'a self, server: &'a str) -> &'a str {
        self.0.iter().find(|(_, pod)| pod.name == server).map_or(server, |(address, _)| address)
    }

    /// Formats a server for a table or heading: `shop-1 (10.0.0.5:3306)` for a pod, otherwise the address.
    pub fn label(&self, address: impl Display) -> String {
        let address = address.to_string();
        match self.0.get(&address) {
            Some(pod) => format!("{} ({address})", pod.name),
            None => address,
        }
    }

    /// Replaces each whole address in a message with its pod name. Addresses in backticks, quotes, URLs and paths are
    /// kept, because users copy commands and statements.
    pub fn in_text(&self, text: impl AsRef<str>) -> String {
        let named = |(index, part): (usize, &str)| match index % 2 {
            0 => self.0.iter().fold(part.to_owned(), |part, (address, pod)| replace_whole(&part, address, &pod.name)),
            _ => part.to_owned(),
        };
        text.as_ref().split('`').enumerate().map(named).collect::<Vec<_>>().join("`")
    }
}

/// Returns the time since which a pod has had its IP address. A pod can get a new address with each new sandbox, for
/// example after a reboot of its node.
fn address_since(pod: &Pod) -> Option<Timestamp> {
    let status = pod.status.as_ref()?;
    let sandbox = status.conditions.iter().flatten().find(|found| found.type_ == "PodReadyToStartContainers");
    let sandbox = sandbox.and_then(|found| found.last_transition_time.as_ref());
    let times = [pod.metadata.creation_timestamp.as_ref(), status.start_time.as_ref(), sandbox];
    times.into_iter().flatten().map(|time| time.0).max()
}

/// Replaces `address` with `name`, except where it is part of a longer token, such as `10.0.0.1:3306` in
/// `110.0.0.1:3306` or `10.0.0.1:33060`.
fn replace_whole(text: &str, address: &str, name: &str) -> String {
    let joins = |c: char| c.is_alphanumeric() || "'\"/_".contains(c);
    let mut result = String::new();
    let mut rest = text;
    while let Some((before, after)) = rest.split_once(address) {
        result += before;
        let whole = !result.ends_with(|c: char| joins(c) || ".-:@".contains(c)) && !after.starts_with(joins);
        result += if whole { name } else { address };
        rest = after;
    }
    result + rest
}

#[cfg(test)]
mod tests {
    use baton_core::{
        model::policy::ServerFacts,
        testing::snapshot::{Cluster, addr, policy},
    };
    use serde_json::{Value, json};

    use super::*;

    fn pod(name: &str, ip: &str, created: &str) -> Pod {
        let object = json!({ "metadata": { "name": name, "creationTimestamp": created }, "spec": { "containers": [] },
            "status": { "podIP": ip, "phase": "Running" } });
        serde_json::from_value(object).unwrap()
    }

    fn names() -> PodNames {
        let (before, after) = ("2026-12-01T00:00:00Z", "2026-12-21T00:00:00Z");
        let pods =
            [pod("shop-0", "10.0.0.1", before), pod("shop-1", "10.0.0.2", after), pod("shop-2", "fd00::3", before)];
        PodNames::from_pods(&pods, 3306)
    }

    fn record(status: &Value) -> MysqlFailover {
        let object = json!({ "apiVersion": "mysql.baton.dev/v1alpha1", "kind": "MysqlFailover",
            "metadata": { "name": "shop-7", "creationTimestamp": "2026-12-20T10:00:00Z" },
            "spec": { "clusterName": "shop", "cause": { "analysis": "DeadPrimary" } }, "status": status });
        serde_json::from_value(object).unwrap()
    }

    #[test]
    fn pod_is_labeled_and_resolved_by_name() {
        let names = names();
        assert_eq!(["10.0.0.1:3306", "db-1:3306"].map(|one| names.label(one)), ["shop-0 (10.0.0.1:3306)", "db-1:3306"]);
        assert_eq!(["shop-2", "shop", "db-1"].map(|one| names.resolve(one)), ["[fd00::3]:3306", "shop", "db-1"]);
    }

    #[test]
    fn only_whole_addresses_are_replaced() {
        let text = "10.0.0.1:3306: lag (10.0.0.2:3306, [fd00::3]:3306); see 10.0.0.1:3306.";
        assert_eq!(names().in_text(text), "shop-0: lag (shop-1, shop-2); see shop-0.");
        for kept in [
            "110.0.0.1:3306",
            "10.0.0.1:33060",
            "x.10.0.0.1:3306",
            "10.0.0.1:3307 and 10.0.0.1",
            "run `mysql 10.0.0.1:3306 -e` now",
            "SET GLOBAL clone_valid_donor_list = '10.0.0.1:3306'",
            "mysql://10.0.0.1:3306/shop",
        ] {
            assert_eq!(names().in_text(kept), kept);
        }
    }

    #[test]
    fn shared_address_has_no_name() {
        let pods = ["a", "b"].map(|name| pod(name, "10.0.0.1", "2026-12-01T00:00:00Z"));
        assert_eq!(PodNames::from_pods(&pods, 3306).label("10.0.0.1:3306"), "10.0.0.1:3306");
    }

    #[test]
    fn old_record_is_not_named_after_a_pod_that_got_the_address_later() {
        let record = record(&json!({}));
        assert_eq!(names().for_record(&record).in_text("10.0.0.1:3306, 10.0.0.2:3306"), "shop-0, 10.0.0.2:3306");
        let mut rebooted = pod("shop-0", "10.0.0.1", "2026-12-01T00:00:00Z");
        let sandbox = json!([{ "type": "PodReadyToStartContainers", "status": "True",
            "lastTransitionTime": "2026-12-21T00:00:00Z" }]);
        rebooted.status.as_mut().unwrap().conditions = serde_json::from_value(sandbox).unwrap();
        assert_eq!(PodNames::from_pods(&[rebooted], 3306).for_record(&record).label("10.0.0.1:3306"), "10.0.0.1:3306");
    }

    #[test]
    fn cached_pods_are_matched_to_a_record_by_server_uuid() {
        let (snapshot, mut policy) = (Cluster::primary_and_replicas(1).look(), policy());
        for (host, name) in [("p", "shop-0"), ("r1", "shop-1")] {
            let pod_name = Some(name.to_owned());
            policy.servers.insert(addr(host), ServerFacts { pod: true, pod_name, ..ServerFacts::default() });
        }
        let names = PodNames::from_cache(&policy, &snapshot);
        assert_eq!(names.in_text("p:3306, r1:3306"), "shop-0, shop-1");
        // The server of shop-1 was the old primary, at the address that shop-0 has now.
        let uuid = &snapshot.last(&addr("r1")).unwrap().identity.uuid;
        let record = record(&json!({ "oldPrimary": "p:3306", "oldPrimaryUuid": uuid }));
        assert_eq!(names.for_record(&record).in_text("p:3306, r1:3306"), "shop-1, r1:3306");
    }
}
