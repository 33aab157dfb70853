//! Decides which proxies get new clients, and what the condition says. Performs no IO.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use tokio::time::Instant;

use super::{handle::Contact, pods::ProxyPod};
use crate::{
    controllers::{
        model::Problem,
        routing::services::{EndpointPod, Front, ProxyFront},
    },
    core::{instances::protocol::CONTROL_PORT, model::id::ServerAddr},
    v1alpha1::mysql_cluster::proxy::READ_PORT,
};

/// Time for which a proxy may fail to reach a primary that the operator reaches. It covers the start of a failover.
const UNREACHED_MAX: Duration = Duration::from_secs(5);

/// The proxies of a cluster at one moment.
pub(super) struct Observed<'a> {
    pub(super) pods: &'a BTreeMap<String, ProxyPod>,
    pub(super) contacts: &'a BTreeMap<ServerAddr, Contact>,
    /// The time since which the operator has seen the primary writable.
    pub(super) writable_since: Option<Instant>,
    pub(super) now: Instant,
}

impl Observed<'_> {
    /// Returns the address of a pod that should get new clients, or why it should not.
    fn evaluate<'a>(&self, pod: &'a ProxyPod) -> Result<&'a ServerAddr, String> {
        let problem = || pod.problem.clone().unwrap_or_else(|| "it is starting".to_owned());
        let (address, contact) =
            pod.address.as_ref().and_then(|it| Some((it, self.contacts.get(it)?))).ok_or_else(problem)?;
        let silent = |error| {
            pod.problem
                .clone()
                .unwrap_or_else(|| format!("the operator cannot instruct it on port {CONTROL_PORT}: {error}"))
        };
        let report = contact.result.as_ref().map_err(silent)?;
        let since = contact.troubled_since.zip(self.writable_since).map(|(troubled, writable)| troubled.max(writable));
        let is_lasting = since.is_some_and(|since| self.now.saturating_duration_since(since) >= UNREACHED_MAX);
        match &report.problem {
            _ if report.stopping || pod.is_leaving => Err("it is shutting down".to_owned()),
            Some(problem) if is_lasting || !report.ready => Err(format!("it has not reached the primary: {problem}")),
            _ => Ok(address),
        }
    }

    /// Returns the proxies that should get new clients.
    pub(super) fn usable(&self) -> BTreeSet<ServerAddr> {
        self.pods.values().filter_map(|pod| self.evaluate(pod).ok()).cloned().collect()
    }

    /// Returns the endpoints of the primary Service, or those of the replica Service.
    pub(super) fn front(&self, is_for_readers: bool) -> Front {
        let endpoint = |pod: &ProxyPod| match self.evaluate(pod).ok()? {
            address if is_for_readers => {
                self.contacts.get(address)?.result.as_ref().ok()?.readers?;
                ServerAddr::new(address.host(), READ_PORT).ok()
            }
            address => Some(address.clone()),
        };
        let named = |(name, pod): (&String, &ProxyPod)| {
            Some((endpoint(pod)?, EndpointPod { name: name.clone(), node: pod.node.clone() }))
        };
        let pods = BTreeMap::from_iter(self.pods.iter().filter_map(named));
        let are_ready = self.pods.values().all(|pod| endpoint(pod).is_some() == (pod.is_ready && !pod.is_leaving));
        if pods.is_empty() { Front::Primary } else { Front::Proxies(ProxyFront { pods, are_ready }) }
    }

    /// Checks whether a running pod has not been asked yet.
    pub(super) fn is_incomplete(&self) -> bool {
        self.pods.values().filter_map(|pod| pod.address.as_ref()).any(|address| !self.contacts.contains_key(address))
    }

    /// Returns the reason why fewer than `wanted` proxies get clients.
    pub(super) fn problem(&self, wanted: usize) -> Option<Problem> {
        let usable = Some(self.usable().len()).filter(|usable| *usable < wanted)?;
        let staying = self.pods.iter().filter(|(_, pod)| !pod.is_leaving);
        let mut causes = staying.filter_map(|(name, pod)| Some(format!("pod {name}: {}", self.evaluate(pod).err()?)));
        let cause = causes.next().unwrap_or_else(|| "the Deployment has too few pods; check its Events".to_owned());
        let (category, effect) = match usable {
            0 => ("ProxyUnavailable", "the Service points to the primary itself, because no proxy works".to_owned()),
            _ => ("ProxyDegraded", format!("{usable} of {wanted} proxies work")),
        };
        Some(Problem { category: category.to_owned(), message: format!("{effect}; {cause}") })
    }
}

#[cfg(test)]
mod tests {
    use baton_proxy::control::Report;

    use super::*;
    use crate::testing::snapshot::addr;

    /// Returns the reason of the condition for one proxy that has been troubled for a minute.
    fn reason(result: Result<Report, String>, writable_s: Option<u64>) -> Option<String> {
        let start = Instant::now();
        let pods = [(
            "a".to_owned(),
            ProxyPod { address: Some(addr("a")), node: None, is_leaving: false, is_ready: true, problem: None },
        )]
        .into();
        let contacts =
            [(addr("a"), Contact { target: Default::default(), result, troubled_since: Some(start) })].into();
        let now = start + Duration::from_secs(60);
        let writable_since = writable_s.map(|seconds| now - Duration::from_secs(seconds));
        Observed { pods: &pods, contacts: &contacts, writable_since, now }.problem(1).map(|problem| problem.category)
    }

    #[test]
    fn proxy_keeps_its_clients_through_a_failover_but_not_if_it_alone_misses_the_primary() {
        let cut_off = |ready| Ok(Report { ready, problem: Some("timed out".to_owned()), ..Report::default() });
        assert_eq!([reason(cut_off(true), None), reason(cut_off(true), Some(1))], [None, None]);
        let stopping = Ok(Report { ready: true, stopping: true, ..Report::default() });
        for (result, writable_s) in
            [(cut_off(true), Some(9)), (cut_off(false), None), (stopping, None), (Err(String::new()), None)]
        {
            assert_eq!(reason(result, writable_s).as_deref(), Some("ProxyUnavailable"));
        }
    }
}
