//! Tests on MariaDB, where the primary's position includes commits that wait for an ACK, and so does not show which
//! were confirmed.

use super::*;
use crate::model::version::Version;

/// Otherwise a failover without this replica would not detect the data loss.
#[test]
fn disabled_replica_stays_a_member_until_others_have_its_transactions() {
    let mut fixture = Fixture::new(3, 1);
    for name in ["p", "r1", "r2", "r3"] {
        fixture.seen(name).identity.version = Version::mariadb(10, 11, 6);
    }
    fixture.settle();
    let ledger = &mut fixture.cluster.snapshot.ledger;
    let written = ledger.newest().cloned().expect("the membership is persisted");
    assert_eq!(written.ackers, [addr("r1"), addr("r2")].into());
    ledger.written = Some(Membership { ackers: [addr("r1"), addr("r2"), addr("r3")].into(), ..written });
    fixture.seen("r3").executed = transactions(1, 101);
    assert_eq!(fixture.settle(), Vec::<String>::new());
    fixture.seen("r1").channels[0].received = transactions(1, 101);
    assert_eq!(fixture.settle(), ["record 1 of r1,r2"]);
}
