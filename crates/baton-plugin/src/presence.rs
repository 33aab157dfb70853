//! Checks that an operator runs. Without one, a status keeps its last values, and would still promise a failover.

use k8s_openapi::api::coordination::v1::{Lease, LeaseSpec};
use kube::{Api, api::ListParams};

use super::{
    PluginError, Session,
    logs::{Operator, operators},
    session::api_call,
};

/// Selects the operator's pods in the chart and in the plain manifests.
pub(crate) const SELECTOR: &str = "app.kubernetes.io/name=baton,app.kubernetes.io/component=operator";
/// Tolerated difference between the clocks of the user and the operator, in seconds.
const CLOCK_SKEW_S: i64 = 5;

/// Reports a missing operator. Returns false if one is `required` and known to be missing.
pub(crate) async fn check(session: &mut Session, required: bool) -> Result<bool, PluginError> {
    let operator = Operator { namespace: None, selector: SELECTOR.to_owned() };
    let Ok(pods) = operators(&session.access, &operator).await else {
        if required {
            session
                .note("warning: cannot list the pods of all namespaces, so it is unknown whether an operator runs")?;
        }
        return Ok(true);
    };
    let mut conditions = pods.iter().flat_map(|pod| pod.status.iter().flat_map(|it| it.conditions.iter().flatten()));
    if conditions.any(|condition| condition.type_ == "Ready" && condition.status == "True")
        || has_leader(session.access.client.clone(), session.now().as_second()).await
    {
        return Ok(true);
    }
    let level = if required { "error" } else { "warning" };
    session.note(&format!(
        "{level}: no operator pod is ready ({SELECTOR}); without an operator, this status is outdated and no failover happens"
    ))?;
    Ok(!required)
}

/// Finds an operator that has other labels, or runs outside Kubernetes, by its Lease. The identity of Baton's leader
/// ends in an underscore and 16 hexadecimal digits.
async fn has_leader(client: kube::Client, now_s: i64) -> bool {
    let is_held = |lease: LeaseSpec| {
        let (_, number) = lease.holder_identity.as_ref()?.rsplit_once('_')?;
        let until_s = lease.renew_time?.0.as_second() + i64::from(lease.lease_duration_seconds?) + CLOCK_SKEW_S;
        Some(number.len() == 16 && u64::from_str_radix(number, 16).is_ok() && now_s < until_s)
    };
    let leases = api_call("list the Leases", Api::<Lease>::all(client).list(&ListParams::default())).await;
    leases.into_iter().flatten().any(|lease| lease.spec.and_then(is_held) == Some(true))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::tests::{healthy, session, with};

    #[tokio::test]
    async fn warning_is_printed_unless_an_operator_pod_is_ready() {
        for (ready, warns) in [(None, true), (Some("False"), true), (Some("True"), false)] {
            let server = with(&healthy());
            let labels = json!({ "app.kubernetes.io/name": "baton", "app.kubernetes.io/component": "operator" });
            if let Some(ready) = ready {
                let metadata = json!({ "name": "baton-0", "namespace": "baton", "labels": labels });
                let status = json!({ "conditions": [{ "type": "Ready", "status": ready }] });
                server
                    .put("pods", &json!({ "apiVersion": "v1", "kind": "Pod", "metadata": metadata, "status": status }));
            }
            let (mut session, screen) = session(&server);
            assert!(check(&mut session, false).await.unwrap());
            assert_eq!(check(&mut session, true).await.unwrap(), !warns);
            assert_eq!(screen.text().contains("no operator pod is ready"), warns, "{ready:?}");
        }
    }

    #[tokio::test]
    async fn only_a_current_lease_of_baton_shows_an_operator() {
        let own = "laptop_0123456789abcdef";
        for (holder, now_s, expected) in [(own, 2, true), (own, 60, false), ("node_1f-2e", 2, false)] {
            let server = with(&healthy());
            let spec = json!({ "holderIdentity": holder, "renewTime": "1970-01-01T00:00:00.000000Z", "leaseDurationSeconds": 3 });
            let metadata = json!({ "name": "a", "namespace": "b" });
            server.put(
                "leases",
                &json!({ "apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": metadata, "spec": spec }),
            );
            assert_eq!(has_leader(server.client(), now_s).await, expected, "{holder} {now_s}");
        }
    }
}
