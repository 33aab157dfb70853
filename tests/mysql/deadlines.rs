//! Tests that a statement has no effect if a frozen server receives it after its deadline. `make mutations` checks that
//! the effect is detected when the deadline guard is disabled.

use baton::{
    core::model::observation::FailureKind,
    on_series,
    testing::{
        series::Series,
        topology::{Options, Topology},
    },
};

use super::hung::{BUDGET, did};

async fn statement_has_no_effect_after_its_deadline(series: Series) {
    let mut topology = Topology::start(&Options::new(series, 0)).await.unwrap();
    assert_eq!(did(&mut topology, BUDGET / 10).await, (true, None), "{series:?}: before the deadline");
    assert_eq!(
        did(&mut topology, BUDGET * 2).await,
        (false, Some(FailureKind::Silent)),
        "{series:?}: after the deadline"
    );
}

on_series! {
    statement_has_no_effect_after_its_deadline: Mysql56 Mysql57 Mysql80 Mysql97 MariaDb1011;
}
