//! Tests of preconditions that must be in place before the failover and cannot be fixed afterwards.

use super::*;

/// Baton makes neither the recipient nor the donor writable to install the plugin.
#[test]
fn clone_plugin_must_be_loaded() {
    let message = refusal(|fixture| fixture.seen("x").facts.plugin = false);
    assert!(message.starts_with("unfit: the clone plugin is not loaded on x:3306; set plugin-load-add"), "{message}");
    assert_eq!(donor(|fixture| fixture.seen("r1").facts.plugin = false).0, "r2:3306");
    let message = refusal(|fixture| {
        for name in ["p", "r1", "r2"] {
            fixture.seen(name).facts.plugin = false;
        }
    });
    assert!(message.starts_with("unfit: the clone plugin is not loaded on p:3306"), "{message}");
    assert!(message.contains("INSTALL PLUGIN clone SONAME 'mysql_clone.so'"), "{message}");
}

/// The server may have accepted writes after it was replaced and become read-only again, which leaves no other
/// evidence.
#[test]
fn server_that_may_have_confirmed_commits_is_not_rebuilt() {
    let message = refusal(|fixture| fixture.seen("x").facts.closed_since_start = false);
    assert!(message.starts_with("doubt: super_read_only on the old primary was off at startup"), "{message}");
    // The server has replicated from the new primary since the failover.
    let message = refusal(|fixture| fixture.promoted = transactions(1, 1));
    assert!(message.starts_with("doubt: the old primary has gained transactions since the failover"), "{message}");
    let message = refusal(|fixture| fixture.seen("x").facts.stopped = true);
    assert!(message.starts_with("doubt: the old primary may have shut down cleanly"), "{message}");
}

#[test]
fn instance_that_only_baton_fenced_is_not_rebuilt_and_its_commits_stay_unconfirmed() {
    let resumed = |change: Change| {
        refusal(|fixture| {
            let instance = ServerFacts { instance: Some(InstanceRole::Member), ..ServerFacts::default() };
            fixture.policy.servers.insert(addr("x"), instance);
            fixture.seen("x").facts.closed_since_start = false;
            change(fixture);
        })
    };
    assert!(resumed(|_| {}).starts_with("unfit: the old primary was fenced without a restart"));
    let doubts: [Change; 5] = [
        |fixture| fixture.seen("x").facts.set_only_by_baton = false,
        |fixture| fixture.seen("x").facts.stopped = true,
        |fixture| fixture.one.extra = Some(transactions(4, 2)),
        |fixture| fixture.promoted = transactions(1, 1),
        |fixture| fixture.replaced = Some(uuid(5)),
    ];
    for change in doubts {
        let message = resumed(change);
        assert!(message.starts_with("doubt: "), "{message}");
    }
}

#[test]
fn cloning_the_primary_requires_a_replication_account() {
    let alone = |fixture: &mut Fixture| fixture.probe_results.retain(|one, _| *one == addr("p") || *one == addr("x"));
    assert_eq!(donor(alone).0, "p:3306");
    let message = refusal(|fixture| {
        alone(fixture);
        fixture.account = false;
    });
    let reason = "no replica can be the donor (the cluster has no other replica), and a clone of the primary \
         needs a replication account; set replication-username in the credentials Secret";
    assert_eq!(message, reason);
    assert_eq!(
        donor(|fixture| fixture.account = false).0,
        "r1:3306",
        "a clone of a replica includes its replication account"
    );
}
