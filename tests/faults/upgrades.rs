//! Replaces the operators of the last release while clients write, and then cuts the primary off.

use anyhow::ensure;

use super::{
    defaults::withheld,
    invariants::Report,
    scenario::{Scenario, scenario},
    testbed::{Setup, TIMEOUT, Testbed},
};

pub fn scenarios() -> Vec<Scenario> {
    let released = || Setup { released: true, ..Setup::untouched() };
    vec![
        scenario("U01", 120, "asynchronous, without the plugins", move |name| upgrade(name, released())),
        scenario("U01-plugins", 120, "asynchronous, with the plugins", move |name| {
            let mut setup = released();
            setup.more.push("--plugin-load-add=semisync_source.so;semisync_replica.so");
            upgrade(name, setup)
        }),
        scenario("U01-lossless", 120, "lossless semi-sync, set up by hand", move |name| {
            upgrade(name, Setup { acks: Some(1), ..released() })
        }),
    ]
}

async fn upgrade(name: String, setup: Setup) -> anyhow::Result<Report> {
    let mut bed = Testbed::new(&name, setup).await?;
    ensure!(bed.status().await?["effective"]["durabilityMode"] == "AsFound", "the release is not running");
    let since_us = bed.writers.as_ref().map_or(0, |writers| writers.mark("upgrade"));
    for pod in &bed.pods {
        pod.upgrade()?;
    }
    let is_protected = async |bed: &Testbed| Ok(bed.status().await?["semiSync"]["auto"]["protected"] == true);
    let protected_ms = bed.until("the primary to be protected", TIMEOUT, is_protected).await?;
    bed.ready().await?;
    let pause_ms = bed.writers.as_ref().and_then(|writers| writers.history().longest_pause_ms(since_us));
    bed.isolate_with_clients().await?;
    let note = format!("protected after {protected_ms} ms; writes paused for {:.0} ms", pause_ms.unwrap_or_default());
    Ok(bed.verify(withheld()).await?.with_note(note))
}
