//! Faults in the API server: outages, errors, delays and stale responses.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU32, Ordering},
    },
    time::Duration,
};

use anyhow::ensure;
use baton::testing::{
    api_proxy::Trouble,
    api_server::{Call, Fault, Verb},
    network::Cut,
    process::Signal,
};
use tokio::time::{Instant, sleep};

use super::{
    invariants::{Expect, Report, is_writable},
    scenario::{Scenario, scenario},
    testbed::{Setup, TIMEOUT, Testbed},
};

const NONE: (usize, usize) = (0, 0);

pub fn scenarios() -> Vec<Scenario> {
    let sometimes =
        |fault: Fault| move |_: &Call, number: u32| one_of_three(number).then(|| Trouble::Fault(fault.clone()));
    let writes = |fault: Fault| {
        move |call: &Call, number: u32| (call.writes() && !one_of_three(number)).then(|| Trouble::Fault(fault.clone()))
    };
    let watches = |trouble: Trouble| move |call: &Call, _: u32| (call.verb == Verb::Watch).then(|| trouble.clone());
    vec![
        scenario(
            "F34",
            150,
            "the API server is down for a minute: writes continue, and the operator resumes afterward",
            outage,
        ),
        scenario(
            "F35",
            90,
            "the API server is down, then the primary dies: promotion only after it returns, within 5 s",
            outage_and_crash,
        ),
        scenario("F36", 90, "the API server hangs just after the MysqlFailover is persisted", after_intent),
        scenario("F37-conflict", 90, "two of three API writes fail with 409", move |name| {
            with_api_faults(name, writes(Fault::Refuse(409)))
        }),
        scenario("F37-throttled", 90, "one of three API requests fails with 429", move |name| {
            with_api_faults(name, sometimes(Fault::Refuse(429)))
        }),
        scenario("F37-error", 90, "one of three API requests fails with 500", move |name| {
            with_api_faults(name, sometimes(Fault::Refuse(500)))
        }),
        scenario("F37-done-but", 90, "two of three API writes take effect but return 504", move |name| {
            with_api_faults(name, writes(Fault::DoneBut(504)))
        }),
        scenario("F37-slow", 120, "every API request is delayed by 1 s", move |name| {
            with_api_faults(name, |_, _| Some(Trouble::Fault(Fault::Delay(1000))))
        }),
        scenario("F37-slower", 120, "API requests are delayed by 5 s once a failover starts: one promotion", slower),
        scenario("F37-writes", 180, "every API write takes 3 s, also those of the Lease: one failover", slow_writes),
        scenario("F37-replayed", 90, "watches deliver every event twice, and replay old ones", move |name| {
            with_api_faults(name, watches(Trouble::Replayed))
        }),
        scenario("F37-lossy", 90, "watches lose every second event", move |name| {
            with_api_faults(name, watches(Trouble::Lossy))
        }),
        scenario("F37-gone", 90, "watches fail with 410 Gone", move |name| {
            with_api_faults(name, watches(Trouble::Fault(Fault::Refuse(410))))
        }),
        scenario(
            "F37-stale",
            90,
            "lists keep returning the state before the failover, and watches deliver no events",
            |name| stale(name, false),
        ),
        scenario(
            "F37-stale-again",
            120,
            "like F37-stale, and the leader dies midway: the next leader starts no second failover",
            |name| stale(name, true),
        ),
        scenario(
            "F37-stale-after",
            120,
            "both operators restart with stale lists after a failover, and the old primary returns: nothing is undone",
            stale_after,
        ),
    ]
}

/// Selects about one in three request numbers. The pattern is irregular, so that a client that repeats a sequence of
/// requests cannot synchronize with it.
fn one_of_three(number: u32) -> bool {
    (number.wrapping_mul(2_654_435_761) >> 16).is_multiple_of(3)
}

/// Cuts all operators off from the API server.
pub fn lose_api(bed: &Testbed) -> anyhow::Result<()> {
    for pod in &bed.pods {
        pod.host.part(&[bed.outside], Cut::Both)?;
    }
    Ok(())
}

/// Delays each write of the operators, including those of the Lease, by `least_ms` to `most_ms`.
pub fn slow_down_writes(bed: &Testbed, least_ms: u64, most_ms: u64) {
    for pod in &bed.pods {
        let mut number = 0_u32;
        pod.api.trouble(move |call| {
            number += 1;
            let extra_ms = u64::from(number.wrapping_mul(2_654_435_761) >> 16) % (most_ms - least_ms + 1);
            call.writes().then_some(Trouble::Fault(Fault::Delay(least_ms + extra_ms)))
        });
    }
}

async fn slow_writes(name: String) -> anyhow::Result<Report> {
    let mut bed = Testbed::new(&name, Setup::default()).await?;
    slow_down_writes(&bed, 3000, 3000);
    bed.quiet(20).await?;
    let leader = bed.leader().await?.number;
    bed.mark_fault("kill");
    bed.server_mut(0).crash()?;
    bed.failed_over(0, TIMEOUT).await?;
    ensure!(bed.leader().await?.number == leader, "the leader has changed; {}", bed.logs());
    ensure!(bed.pods.iter().all(|pod| pod.starts() == 1), "an operator has restarted; {}", bed.logs());
    bed.bring_back(0).await?;
    bed.verify(Expect { report_within_s: None, waits: true, ..Expect::default() }).await
}

async fn outage(name: String) -> anyhow::Result<Report> {
    let mut bed = Testbed::new(&name, Setup::default()).await?;
    bed.mark_fault("no API server");
    lose_api(&bed)?;
    sleep(Duration::from_secs(60)).await;
    bed.assert_writable().await?;
    let lease = bed.kubernetes.get("Lease", "baton").await?;
    bed.heal()?;
    let back = Instant::now();
    let led = async |bed: &Testbed| {
        let now = bed.kubernetes.get("Lease", "baton").await?;
        Ok(now.map(|now| now.metadata.resource_version)
            != lease.as_ref().map(|lease| lease.metadata.resource_version.clone()))
    };
    bed.until("an operator to renew the Lease", TIMEOUT, led).await?;
    bed.ready().await?;
    let back_ms = back.elapsed().as_millis();
    let report = bed.verify(Expect { failovers: NONE, pause_ms: Some(500.0), ..Expect::default() }).await?;
    Ok(report.with_note(format!("FailoverReady {back_ms} ms after the API server returned")))
}

async fn outage_and_crash(name: String) -> anyhow::Result<Report> {
    let mut bed = Testbed::new(&name, Setup::default()).await?;
    lose_api(&bed)?;
    sleep(Duration::from_secs(4)).await;
    bed.mark_fault("kill");
    bed.server_mut(0).crash()?;
    stay_read_only(&bed, 6).await?;
    bed.heal()?;
    let back = Instant::now();
    bed.failed_over(0, TIMEOUT).await?;
    let took_ms = back.elapsed().as_millis();
    bed.bring_back(0).await?;
    let expect = Expect { pause_ms: Some(11_000.0), report_within_s: None, ..Expect::default() };
    let report = bed.verify(expect).await?;
    Ok(report
        .with_note(format!("the pause includes 6 s without the API server; finished {took_ms} ms after it returned")))
}

/// Checks for `seconds` that no replica becomes writable. The operator must not promote a server while it cannot
/// persist that decision.
async fn stay_read_only(bed: &Testbed, seconds: u64) -> anyhow::Result<()> {
    let started = Instant::now();
    while started.elapsed() < Duration::from_secs(seconds) {
        for index in [1, 2] {
            ensure!(
                !is_writable(bed.server(index)).await?,
                "a replica became writable while the API server was unavailable"
            );
        }
        sleep(Duration::from_millis(100)).await;
    }
    Ok(())
}

async fn after_intent(name: String) -> anyhow::Result<Report> {
    let mut bed = Testbed::new(&name, Setup::default()).await?;
    let written = Arc::new(AtomicBool::new(false));
    let gone = Arc::new(AtomicBool::new(false));
    for pod in &bed.pods {
        let (written, gone) = (Arc::clone(&written), Arc::clone(&gone));
        pod.api.trouble(move |call| {
            if gone.load(Ordering::Relaxed) {
                return Some(Trouble::Fault(Fault::Hang));
            }
            if call.resource == "mysqlfailovers" && call.verb == Verb::Create {
                written.store(true, Ordering::Relaxed);
            } else if written.load(Ordering::Relaxed) && call.resource == "mysqlfailovers" && call.writes() {
                // The write of the record's first status is the last request that succeeds.
                gone.store(true, Ordering::Relaxed);
            }
            None
        });
    }
    bed.mark_fault("kill");
    bed.server_mut(0).crash()?;
    bed.until("the MysqlFailover's first status write", TIMEOUT, async |_| Ok(gone.load(Ordering::Relaxed))).await?;
    sleep(Duration::from_secs(6)).await;
    for pod in &bed.pods {
        pod.api.calm();
        pod.api.cut_watches();
    }
    let back = Instant::now();
    bed.failed_over(0, TIMEOUT).await?;
    let took_ms = back.elapsed().as_millis();
    bed.bring_back(0).await?;
    let report = bed.verify(Expect { report_within_s: None, waits: true, ..Expect::default() }).await?;
    Ok(report.with_note(format!("the API server hung for 6 s; finished {took_ms} ms after it returned")))
}

/// Fails over while `troubles` injects faults into all requests except those for the Lease. `troubles` receives each
/// request and its sequence number.
async fn with_api_faults<F>(name: String, troubles: F) -> anyhow::Result<Report>
where
    F: Fn(&Call, u32) -> Option<Trouble> + Clone + Send + 'static,
{
    let mut bed = Testbed::new(&name, Setup::default()).await?;
    for pod in &bed.pods {
        let (troubles, calls) = (troubles.clone(), AtomicU32::new(0));
        pod.api.trouble(move |call| {
            let other = call.resource != "leases";
            other.then(|| troubles(call, calls.fetch_add(1, Ordering::Relaxed))).flatten()
        });
        pod.api.cut_watches();
    }
    sleep(Duration::from_secs(3)).await;
    bed.mark_fault("kill");
    bed.server_mut(0).crash()?;
    let moved = async |bed: &Testbed| {
        let primary = bed
            .writers
            .as_ref()
            .and_then(|writers| writers.history().first_from_another(&bed.server(0).addr().to_string(), bed.since.0));
        Ok(primary.is_some())
    };
    bed.until("another server to confirm a write", TIMEOUT, moved).await?;
    sleep(Duration::from_secs(2)).await;
    for pod in &bed.pods {
        pod.api.calm();
        pod.api.cut_watches();
    }
    bed.failed_over(0, TIMEOUT).await?;
    bed.bring_back(0).await?;
    bed.verify(Expect { pause_ms: Some(5000.0), ..Expect::default() }).await
}

/// Delays every request by 5 s once the failover starts. The first requests time out, so the leader loses the Lease
/// until its timeouts have grown. The delayed requests are still executed after their sender has lost leadership.
async fn slower(name: String) -> anyhow::Result<Report> {
    let mut bed = Testbed::new(&name, Setup::default()).await?;
    let begun = Arc::new(AtomicBool::new(false));
    for pod in &bed.pods {
        let begun = Arc::clone(&begun);
        pod.api.trouble(move |call| {
            let begins = call.resource == "mysqlfailovers" && call.verb == Verb::Create;
            let slow = begun.fetch_or(begins, Ordering::Relaxed) || begins;
            slow.then_some(Trouble::Fault(Fault::Delay(5000)))
        });
    }
    bed.mark_fault("kill");
    bed.server_mut(0).crash()?;
    bed.until("the failover to start", TIMEOUT, async |_| Ok(begun.load(Ordering::Relaxed))).await?;
    // Close the open watches, which would otherwise still deliver changes without delay.
    bed.pods.iter().for_each(|pod| pod.api.cut_watches());
    stay_read_only(&bed, 12).await?;
    restore_api(&bed);
    let calm = Instant::now();
    bed.failed_over(0, TIMEOUT).await?;
    let took_ms = calm.elapsed().as_millis();
    bed.bring_back(0).await?;
    let report = bed.verify(Expect { report_within_s: None, waits: true, ..Expect::default() }).await?;
    Ok(report.with_note(format!("the pause includes 12 s with a slow API server; finished {took_ms} ms later")))
}

/// Makes each list request return the result that it first returned. With `blind`, watches also deliver no events.
/// Returns a counter of the list requests.
async fn freeze_lists(bed: &Testbed, blind: bool) -> Arc<AtomicU32> {
    let read = Arc::new(AtomicU32::new(0));
    for pod in &bed.pods {
        let read = Arc::clone(&read);
        pod.api.trouble(move |call| {
            let lists = call.verb == Verb::List && call.resource != "leases";
            read.fetch_add(u32::from(lists), Ordering::Relaxed);
            let watches = blind && call.verb == Verb::Watch && call.resource != "leases";
            (lists || watches).then_some(Trouble::Stale)
        });
    }
    // Cut twice. After the first cut, a watch resumes where it stopped. With `blind`, the second cut ends it with 410
    // Gone, which triggers a new list.
    for _ in 0..2 {
        bed.pods.iter().for_each(|pod| pod.api.cut_watches());
        sleep(Duration::from_secs(1)).await;
    }
    read
}

/// Makes the operators reread the stale lists repeatedly for `seconds`. Checks that no more than `most` failovers
/// exist, so that none is started twice.
async fn reread_stale_lists(bed: &Testbed, seconds: u64, most: usize) -> anyhow::Result<()> {
    let started = Instant::now();
    while started.elapsed() < Duration::from_secs(seconds) {
        bed.pods.iter().for_each(|pod| pod.api.cut_watches());
        sleep(Duration::from_millis(500)).await;
        let records = bed.records().await?;
        ensure!(records.len() <= most, "a second failover started: {records:?}; {}", bed.logs());
    }
    Ok(())
}

fn restore_api(bed: &Testbed) {
    for pod in &bed.pods {
        pod.api.calm();
        pod.api.cut_watches();
    }
}

async fn stale(name: String, dies: bool) -> anyhow::Result<Report> {
    let mut bed = Testbed::new(&name, Setup::default()).await?;
    ensure!(bed.leader().await?.number == 0, "operator 0 is not the leader");
    let read = freeze_lists(&bed, true).await;
    if dies {
        bed.pods[0].arm(&["KILL after:Save:Promoting".to_owned()])?;
    }
    let before = read.load(Ordering::Relaxed);
    bed.mark_fault("kill");
    bed.server_mut(0).crash()?;
    reread_stale_lists(&bed, 10, 1).await?;
    ensure!(dies == (bed.pods[0].starts() > 1), "the leader must restart if and only if its failpoint is armed");
    let lists = read.load(Ordering::Relaxed) - before;
    ensure!(before > 1 && lists > 2, "{before} lists were read before the fault, {lists} after it");
    let done = bed.records().await?.last().is_some_and(|record| record["phase"] == "Succeeded");
    restore_api(&bed);
    bed.failed_over(0, TIMEOUT).await?;
    bed.bring_back(0).await?;
    let report = bed.verify(Expect { pause_ms: None, waits: dies, ..Expect::of_another_leader() }).await?;
    let seen = if done { "finished while lists were stale" } else { "waited for current lists" };
    Ok(report.with_note(format!("{lists} stale lists; {seen}")))
}

async fn stale_after(name: String) -> anyhow::Result<Report> {
    let mut bed = Testbed::new(&name, Setup::default()).await?;
    // Make the operators list once, so that the proxy holds lists from before the failover. Then let watches work
    // normally.
    freeze_lists(&bed, true).await;
    freeze_lists(&bed, false).await;
    bed.ready().await?;
    bed.mark_fault("kill");
    bed.server_mut(0).crash()?;
    bed.failed_over(0, TIMEOUT).await?;
    let read = freeze_lists(&bed, true).await;
    for pod in &bed.pods {
        pod.signal(Signal::Kill)?;
    }
    bed.bring_back(0).await?;
    reread_stale_lists(&bed, 15, 1).await?;
    let lists = read.load(Ordering::Relaxed);
    ensure!(lists > 4, "only {lists} stale lists were read");
    bed.assert_writable().await?;
    restore_api(&bed);
    let report = bed.verify(Expect::default()).await?;
    Ok(report.with_note(format!("{lists} stale lists")))
}
