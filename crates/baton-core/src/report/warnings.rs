//! Parts of the spec that do not have the effect that the user probably intended. They do not keep the cluster from
//! being served.

use super::status::ConditionValue;
use crate::{
    diagnose::analysis::{Analysis, Code},
    model::policy::Policy,
};

/// The port that the API server fills in for an entry of `spec.servers` without one.
const DEFAULT_PORT: u16 = 3306;
/// Maximum number of servers that the `PortNotApplied` warning names.
const SERVERS_MAX: usize = 8;

/// Returns all warnings, the most important first.
pub fn warnings(policy: &Policy, analyses: &[Analysis]) -> Vec<ConditionValue> {
    [failed_queries(analyses), port(policy)].into_iter().flatten().collect()
}

/// Describes the first server with failing queries. The others usually fail in the same way, and have analyses of their
/// own.
fn failed_queries(analyses: &[Analysis]) -> Option<ConditionValue> {
    let mut failed = analyses.iter().filter(|analysis| analysis.code == Code::QueryFailed);
    let first = failed.next()?;
    let errors: Vec<_> = first.evidence.iter().map(|evidence| evidence.saw.as_str()).collect();
    let others = if failed.next().is_some() { "; see status.analyses for the other servers" } else { "" };
    Some(ConditionValue::new(Some(true), "QueryFailed", format!("{} {}{others}", first.server, errors.join("; "))))
}

/// Warns if `spec.port` is not 3306 but an entry of `spec.servers` has that default port. The API server applies the
/// default before Baton reads the object, so an explicit 3306 cannot be distinguished from a missing port.
fn port(policy: &Policy) -> Option<ConditionValue> {
    let port = policy.discovery.port;
    let listed = policy.servers.iter().filter(|(addr, facts)| !facts.pod && addr.port() == DEFAULT_PORT);
    let listed: Vec<_> = listed.take(SERVERS_MAX).map(|(addr, _)| addr.to_string()).collect();
    (port != DEFAULT_PORT && !listed.is_empty()).then(|| {
        let message = format!(
            "spec.port is {port}, but it does not apply to spec.servers: Baton connects to {}; \
             if MySQL listens on {port} there, set port: {port} in each entry of spec.servers",
            listed.join(", ")
        );
        ConditionValue::new(Some(true), "PortNotApplied", message)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{model::policy::ServerFacts, testing::snapshot};

    #[test]
    fn a_listed_server_at_the_default_port_is_reported_if_the_spec_has_another_port() {
        let warned = |port: u16, server: &str| {
            let mut policy = snapshot::policy();
            policy.discovery.port = port;
            policy.servers.insert(server.parse().unwrap(), ServerFacts::default());
            warnings(&policy, &[])
        };
        let found = warned(3307, "192.0.2.11:3306");
        assert_eq!(found.iter().map(|warning| warning.reason).collect::<Vec<_>>(), ["PortNotApplied"]);
        assert!(found.iter().all(|it| it.message.contains("192.0.2.11:3306") && it.message.contains("port: 3307")));
        assert!(warned(3307, "192.0.2.11:3307").is_empty() && warned(3307, "192.0.2.11:3308").is_empty());
        assert!(warned(3306, "192.0.2.11:3306").is_empty());
    }
}
