//! Warns if no operator runs. A status keeps its last values then, and would still promise a failover.

use super::{
    PluginError, Session,
    logs::{Operator, operators},
};

/// Selects the operator's pods in the chart and in the plain manifests.
pub(crate) const SELECTOR: &str = "app.kubernetes.io/name=baton,app.kubernetes.io/component=operator";

/// Prints a warning if the user may list pods, and no pod of the operator is ready.
pub(crate) async fn warn_without_operator(session: &mut Session) -> Result<(), PluginError> {
    let operator = Operator { namespace: None, selector: SELECTOR.to_owned() };
    let Ok(pods) = operators(&session.access, &operator).await else { return Ok(()) };
    let mut conditions = pods.iter().flat_map(|pod| pod.status.iter().flat_map(|it| it.conditions.iter().flatten()));
    if !conditions.any(|condition| condition.type_ == "Ready" && condition.status == "True") {
        session.note(&format!(
            "warning: no operator pod is ready ({SELECTOR}); without an operator, this status is outdated and no failover happens"
        ))?;
    }
    Ok(())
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
            warn_without_operator(&mut session).await.unwrap();
            assert_eq!(screen.text().contains("no operator pod is ready"), warns, "{ready:?}");
        }
    }
}
