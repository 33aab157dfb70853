//! Tests of a primary side that cannot read the other side.

use std::{
    fs::File,
    time::{Duration, SystemTime},
};

use baton::{
    backup::standby::{ORDER, Order},
    core::{
        instances::protocol::{self, BOOTSTRAP, CloneRequest, Report},
        standby::side::{Phase, Side, Term},
    },
    testing::{series::Series, topology::free_port},
};

use super::{
    clone_of, generated,
    pod::{Authority, Pod, config},
};

#[tokio::test]
async fn long_outage_is_reported_until_the_side_has_a_new_role_and_silence_is_no_absence() {
    let authority = Authority::new();
    let mut pod = Pod::with_arguments(Series::Mysql84, 1, &authority, &config(&[]), &["--has-source"]);
    let silent = CloneRequest { donor: free_port().unwrap().to_string(), ..clone_of(&pod, &authority) };
    let order = |phase| {
        let term = Term { number: 1, holder: "own".to_owned(), gtids: None };
        let side = Side { id: "own".to_owned(), phase, term, wants_primary: true, events: None, obstacle: None };
        Order { side: Some(side), is_head: true, may_start: true, server: Some(silent.clone()), ..Order::default() }
    };
    let standby = |report: &Report| report.standby.as_deref().cloned().unwrap();
    pod.reaches(protocol::Phase::Waiting).await;
    pod.request(ORDER, &order(Phase::Primary)).await;
    let checked = standby(&pod.reports("a reading", |it| standby(it).checked).await);
    assert!(!checked.source_is_absent && !checked.long_outage, "{checked:?}");
    pod.request(BOOTSTRAP, &generated()).await;
    pod.reaches(protocol::Phase::Running).await;

    pod.process.kill().unwrap();
    let marker = File::create(pod.path("volume/standby.served")).unwrap();
    marker.set_modified(SystemTime::now() - Duration::from_secs(3600)).unwrap();
    pod.restart();
    assert!(standby(&pod.reports("the first report", |_| true).await).long_outage);
    for phase in [Phase::Primary, Phase::Demoting] {
        assert!(standby(&pod.request(ORDER, &order(phase)).await).long_outage, "{phase:?}");
    }
    assert!(standby(&pod.reaches(protocol::Phase::Running).await).long_outage);
    assert!(!standby(&pod.request(ORDER, &order(Phase::Primary)).await).long_outage);
}
