//! Reports how Baton's connections are protected, and which addresses it does not connect to.

use baton_core::{
    diagnose::discovery,
    model::{
        id::ServerAddr,
        policy::{Policy, Verification},
        snapshot::Snapshot,
    },
    report::{reason::Reason, status::ConditionValue},
};

/// Maximum number of addresses listed in one message.
const LISTED_MAX: usize = 8;

const CA_NOT_USED: &str =
    "tls.caSecretName is ignored and server certificates are not verified; set tls.mode to VerifyIdentity";

fn list(items: &[String]) -> String {
    let listed = items.get(..LISTED_MAX).unwrap_or(items).join(", ");
    match items.len().saturating_sub(LISTED_MAX) {
        0 => listed,
        more => format!("{listed} and {more} more"),
    }
}

/// Returns the condition `TlsVerified`.
pub(super) fn tls_verified(snapshot: &Snapshot, policy: &Policy) -> ConditionValue {
    let fallback = |addr: &ServerAddr| Some(format!("{addr} ({})", snapshot.last(addr)?.setup.tls_fallback.as_ref()?));
    let plaintext: Vec<_> = snapshot.servers.keys().filter_map(fallback).collect();
    let no = |reason, message: &str| ConditionValue::new(Some(false), reason, message);
    match policy.verification {
        Verification::Verified => {
            ConditionValue::new(Some(true), "Verified", "server certificates are verified against the CA")
        }
        Verification::NoTls => {
            no("Disabled", "connections to the servers are not encrypted because tls.mode is Disabled")
        }
        verification if !plaintext.is_empty() => {
            let advice = if verification == Verification::CaNotUsed {
                CA_NOT_USED
            } else {
                "set tls.mode to Required to forbid this"
            };
            no(Reason::Plaintext.name(), &format!("connections fell back to plaintext: {}; {advice}", list(&plaintext)))
        }
        Verification::CaNotUsed => no(Reason::CaNotUsed.name(), CA_NOT_USED),
        Verification::Unverified => {
            no("NotVerified", "server certificates are not verified; set tls.mode to VerifyIdentity")
        }
    }
}

/// Returns the problem to report for a server whose source or replicas are in networks that are not admitted.
pub(super) fn outside_networks(snapshot: &Snapshot, policy: &Policy, addr: &ServerAddr) -> Option<String> {
    let outside: Vec<_> = discovery::outside_networks(snapshot, policy, addr).iter().map(ToString::to_string).collect();
    let (limit, remedy) = match policy.discovery.networks.is_empty() {
        true => ("the cluster's subnets", "list them in spec.servers, set discovery.networks to all its networks"),
        false => ("discovery.networks", "add their network to discovery.networks"),
    };
    (!outside.is_empty()).then(|| {
        let outside = list(&outside);
        format!(
            "sources or replicas outside {limit} are not probed: {outside}; {remedy}, or list them in discovery.ignore"
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use baton_core::{
        model::observation::Downstream,
        testing::snapshot::{Cluster, addr, policy},
    };

    #[test]
    fn the_condition_reports_an_unused_ca_and_a_fallback() {
        let mut cluster = Cluster::primary_and_replicas(1);
        let answer =
            |cluster: &mut Cluster, verification| tls_verified(&cluster.look(), &Policy { verification, ..policy() });
        for (verification, value, reason) in [
            (Verification::Verified, true, "Verified"),
            (Verification::Unverified, false, "NotVerified"),
            (Verification::CaNotUsed, false, "CaNotUsed"),
            (Verification::NoTls, false, "Disabled"),
        ] {
            let found = answer(&mut cluster, verification);
            assert_eq!((found.value, found.reason), (Some(value), reason));
        }
        cluster.server("r1").observation.setup.tls_fallback = Some("the server offers no TLS".to_owned());
        let found = answer(&mut cluster, Verification::CaNotUsed);
        let message = format!("connections fell back to plaintext: r1:3306 (the server offers no TLS); {CA_NOT_USED}");
        assert_eq!(found, ConditionValue::new(Some(false), "Plaintext", message));
    }

    #[test]
    fn replicas_outside_the_networks_are_reported() {
        let mut cluster = Cluster::primary_and_replicas(1);
        let replica =
            |number| Downstream { host: format!("192.0.2.{number}"), port: None, server_id: None, uuid: None };
        cluster.server("p").observation.downstream = (0..10).map(replica).collect();
        let (snapshot, mut policy) = (cluster.look(), policy());
        assert_eq!(outside_networks(&snapshot, &policy, &addr("p")), None);
        policy.discovery.networks = vec!["10.0.0.0/8".parse().unwrap()];
        let problem = outside_networks(&snapshot, &policy, &addr("p")).unwrap();
        assert!(problem.contains("192.0.2.7:3306 and 2 more; add their network to discovery.networks"), "{problem}");
    }
}
