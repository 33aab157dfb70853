//! Restores to random times, and compares each result with what the writers knew at that time.

use std::{
    hash::{BuildHasher, RandomState},
    time::Duration,
};

use baton::{
    backup::plan::Target,
    testing::{
        history::Outcome,
        series::Series,
        writers::{Config, Writers, rows},
    },
};
use jiff::{SignedDuration, Timestamp};

use super::lab::Lab;

const RESTORES: u64 = 20;

#[tokio::test(flavor = "multi_thread")]
async fn restore_to_a_time_has_every_earlier_confirmed_row_and_no_later_one() {
    let mut lab = Lab::start(Series::Mysql84, Some(1)).await;
    let archiver = lab.archiver();
    archiver.catches_up(&lab).await;
    let timeout = Duration::from_secs(5);
    let config = Config { writers: 3, rate: 20, read_timeout: timeout, ..Config::new(lab.topology.addresses()) };
    let writers = Writers::start(config.clone()).await.unwrap();
    // The writers' clock started between these two times.
    let (earliest, now_us, latest) = (Timestamp::now(), writers.now_us(), Timestamp::now());
    let writes = async || assert!(writers.acknowledged(600, Duration::from_secs(180)).await);
    lab.back_up(&[]).await.backup.unwrap();
    writes().await;
    lab.back_up(&[]).await.backup.unwrap();
    lab.fail_over().await;
    writes().await;
    archiver.catches_up(&lab).await;
    writes().await;
    let history = writers.stop().await;
    archiver.catches_up(&lab).await;
    lab.assignment.revision = "after the writers".into();
    let [range] = archiver.reports(&lab, "the range", |it| it.open).await.ranges[..] else {
        panic!("the archive has a gap")
    };

    let (random, span_us) = (RandomState::new(), range.until.duration_since(range.from).as_micros());
    for index in 0..RESTORES {
        let time = range.from
            + SignedDuration::from_micros((i128::from(random.hash_one(index)) % span_us).try_into().unwrap());
        let on_writers_clock =
            |start: Timestamp| now_us + u64::try_from(time.duration_since(start).as_micros()).unwrap();
        let pod = lab.pod();
        let restored = lab.restore(&pod, Target::Time(time)).await.unwrap();
        let present = rows(&config, &pod.address().parse().unwrap(), history.run).await.unwrap();
        for attempt in &history.attempts {
            let confirmed = attempt.outcome == Outcome::Acknowledged && attempt.end_us < on_writers_clock(latest);
            let impossible =
                matches!(attempt.outcome, Outcome::Refused(_)) || attempt.start_us > on_writers_clock(earliest);
            assert!(if present.contains(&attempt.row) { !impossible } else { !confirmed }, "{time}: {attempt:?}");
        }
        println!(
            "{time}: {} rows, from backup {} and {} transactions",
            present.len(),
            restored.backup,
            restored.replayed
        );
    }
}
