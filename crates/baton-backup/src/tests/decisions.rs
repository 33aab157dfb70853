//! In these catalogs, transaction N commits at second N.

use baton_mysql::binlog::transactions::Transaction;

use super::{UUID, at, backup, position, set};
use crate::{
    Kind,
    catalog::{Catalog, Entry, Span},
    cut::{Cutter, Verdict},
    findings::Finding,
    format::{Blob, EpochStart, FORMAT, Segment},
    plan::Target,
    retention::Retention,
};

fn span(after: &str, end: &str, until: i64) -> Span {
    let end = position(until.unsigned_abs(), end, until);
    Span { names: vec![format!("{until}-a")], after: set(after), end, flaw: None }
}

fn head(end: &str, until: i64) -> Span {
    Span { names: Vec::new(), ..span(end, end, until) }
}

fn after_loss(lost: &str, mut span: Span) -> Span {
    span.end.void = vec![set(lost)];
    span
}

fn catalog(backups: &[(i64, &str)], spans: Vec<Span>) -> Catalog {
    let entry = |(time, gtids): &(i64, &str)| Entry { manifest: backup(*time, gtids), bytes: 1, flaw: None };
    Catalog { backups: backups.iter().map(entry).collect(), spans, ..Catalog::default() }
}

fn ranges(catalog: &Catalog) -> Vec<(i64, i64)> {
    catalog.ranges().iter().map(|range| (range.from.as_second(), range.until.as_second())).collect()
}

/// Returns the IDs of the backups that can restore the target, or `refused`.
fn ways(catalog: &Catalog, target: &Target) -> String {
    let ids = |plans: Vec<crate::plan::Plan>| Vec::from_iter(plans.into_iter().map(|plan| plan.backup.id)).join(" ");
    catalog.plans(target).map_or_else(|_| "refused".to_owned(), ids)
}

#[test]
fn newest_backup_before_the_target_is_tried_first() {
    let catalog = catalog(&[(10, "1-10"), (20, "1-20")], vec![span("1-5", "1-30", 30), head("1-30", 40)]);
    assert_eq!(ranges(&catalog), [(10, 40)]);
    for (target, expected) in [
        (Target::Latest, "b020 b010"),
        (Target::Time(at(40)), "b020 b010"),
        (Target::Time(at(15)), "b010"),
        (Target::Time(at(9)), "refused"),
        (Target::Time(at(41)), "refused"),
        (Target::Before(set("21")), "b020 b010"),
        (Target::Before(set("20")), "b010"),
        (Target::Before(set("7")), "refused"),
        (Target::Before(set("31")), "refused"),
        (Target::Backup("b010".into()), "b010"),
        (Target::Backup("nightly".into()), "b020"),
        (Target::Backup("other".into()), "refused"),
    ] {
        assert_eq!(ways(&catalog, &target), expected, "{target:?}");
    }
}

#[test]
fn gap_splits_the_ranges_and_the_latest_state_is_not_rounded_down() {
    let spans = vec![span("1-5", "1-20", 20), span("1-25", "1-40", 40), head("1-40", 40)];
    let before = catalog(&[(10, "1-10")], spans.clone());
    let refusal = before.plans(&Target::Latest).unwrap_err();
    assert_eq!(
        refusal.message,
        "the latest state cannot be restored; restorable times: 1970-01-01T00:00:10Z to 1970-01-01T00:00:20Z; \
         backups: b010; after backup b010, the archive lacks 3e11fa47-71ca-11e1-9e33-c80aa9429562:21-25"
    );
    let after = catalog(&[(10, "1-10"), (30, "1-30")], spans);
    assert_eq!(ranges(&after), [(10, 20), (30, 40)]);
    assert_eq!([Target::Latest, Target::Time(at(27))].map(|target| ways(&after, &target)), ["b030", "refused"]);
}

#[test]
fn head_reveals_that_the_last_segments_are_missing() {
    assert_eq!(
        ways(&catalog(&[(10, "1-10")], vec![span("1-5", "1-20", 20), head("1-30", 30)]), &Target::Latest),
        "refused"
    );
    let mut headless = catalog(&[(10, "1-10")], vec![span("1-5", "1-20", 20)]);
    assert_eq!(ways(&headless, &Target::Latest), "b010");
    headless.damage.push("a manifest".into());
    assert_eq!(ways(&headless, &Target::Latest), "refused");
}

#[test]
fn backup_ahead_of_the_archive_is_the_latest_state_and_has_no_substitute() {
    let catalog = catalog(&[(10, "1-10"), (30, "1-30")], vec![span("1-5", "1-20", 20), head("1-20", 20)]);
    assert_eq!((ranges(&catalog), ways(&catalog, &Target::Latest).as_str()), (vec![(10, 20)], "b030"));
}

#[test]
fn backup_with_lost_transactions_is_used_only_by_name() {
    let new_primary = || after_loss("19-20", span("1-18", "1-18:25-30", 30));
    let archived = catalog(&[(10, "1-10"), (20, "1-20")], vec![span("1-5", "1-20", 20), new_primary()]);
    // Here the failover came before the archiver had transactions 19 and 20.
    let unarchived = catalog(&[(10, "1-10"), (20, "1-20")], vec![span("1-5", "1-18:25-30", 30)]);
    // Here their GTIDs were later filled with empty transactions.
    let mut filled = span("1-18", "1-30", 30);
    (filled.end.epoch, filled.end.start) = (2, Some(EpochStart { time: at(21), gtids: set("1-18") }));
    let filled = catalog(&[(10, "1-10"), (20, "1-20")], vec![span("1-5", "1-18", 18), filled]);
    for catalog in [archived, unarchived, filled] {
        assert_eq!(ranges(&catalog), [(10, 30)]);
        for target in [Target::Latest, Target::Time(at(25)), Target::Before(set("26"))] {
            assert_eq!(ways(&catalog, &target), "b010");
        }
        assert_eq!(ways(&catalog, &Target::Backup("b020".into())), "b020");
    }
}

#[test]
fn time_before_a_loss_has_the_transactions_that_were_lost_later() {
    let reset = after_loss("1-20", span("1-3", "1-40", 40));
    let mut catalog = catalog(&[(10, "1-10"), (30, "1-30")], vec![span("1-5", "1-20", 20), reset]);
    catalog.backups[1].manifest.timeline = 1;
    assert_eq!(ranges(&catalog), [(10, 20), (30, 40)]);
    assert_eq!([15, 25, 35].map(|time| ways(&catalog, &Target::Time(at(time)))), ["b010", "refused", "b030"]);
    assert_eq!(replay(&catalog, &Target::Time(at(12)), &[&[6, 7, 8, 9, 10, 11, 12, 13]]).as_deref(), Ok("1-12"));
    catalog.spans.push(head("1-20", 26));
    assert_eq!((ranges(&catalog), ways(&catalog, &Target::Time(at(25))).as_str()), (vec![(10, 26), (30, 40)], "b010"));
    let expired =
        |window_ms, min_backups| Retention { window_ms, min_backups }.expired(&catalog, at(50)).unwrap().backups.len();
    assert_eq!([expired(15_000, 1), expired(0, 2), expired(0, 1)], [0, 0, 1]);
}

#[test]
fn findings_limit_the_ranges_and_mark_the_plans_beyond_them() {
    let mut catalog = catalog(&[(10, "1-10"), (20, "1-20"), (30, "1-30")], vec![span("1-5", "1-40", 40)]);
    catalog.findings.push(Finding::Break { before: "b025".into(), after: at(15), only_on: None });
    assert_eq!(ranges(&catalog), [(10, 15), (30, 40)]);
    let inexact = |time| catalog.plans(&Target::Time(at(time))).unwrap()[0].inexact_after;
    assert_eq!([12, 22, 32].map(inexact), [None, Some(at(15)), None]);
    catalog.findings.push(Finding::Rejected("b030".into()));
    assert_eq!((ranges(&catalog), ways(&catalog, &Target::Backup("b030".into())).as_str()), (vec![(10, 15)], "b030"));
}

#[test]
fn slower_second_archiver_does_not_shorten_the_archive() {
    let spans = vec![span("1-5", "1-30", 30), span("1-5", "1-12", 12), span("1-30", "1-40", 40), head("1-12", 12)];
    let catalog = catalog(&[(10, "1-10")], spans);
    assert_eq!((ranges(&catalog), ways(&catalog, &Target::Latest).as_str()), (vec![(10, 40)], "b010"));
}

/// Replays the spans of the first plan as single segments with these transactions, and returns the planned set.
fn replay(catalog: &Catalog, target: &Target, segments: &[&[u64]]) -> Result<String, Kind> {
    let plan = catalog.plans(target).unwrap().remove(0);
    let mut cutter = Cutter::new(&plan);
    let mut apply = || {
        for (span, numbers) in plan.spans.iter().zip(segments) {
            let (after, end, data) = (span.after.clone(), span.end.clone(), Blob::default());
            let segment = Segment { format: FORMAT, after, end, first_commit: at(0), drops: 0, data };
            cutter.begin(&segment)?;
            for &number in *numbers {
                let committed_us = i64::try_from(number).unwrap() * 1_000_000;
                if cutter.decide(&Transaction { source: UUID.into(), number, committed_us })? == Verdict::Stop {
                    return Ok(());
                }
            }
            cutter.end(&segment)?;
        }
        cutter.finish()
    };
    apply().map_err(|error| error.kind)?;
    Ok(cutter.planned.to_string().replace(&format!("{UUID}:"), ""))
}

#[test]
fn replay_ends_exactly_at_the_target_and_leaves_out_void_transactions() {
    let catalog = catalog(&[(2, "1-2")], vec![span("1", "1-5", 5), after_loss("5", span("1-4", "1-4:7-9", 9))]);
    let segments: [&[u64]; 2] = [&[2, 3, 4, 5], &[7, 8, 9]];
    for (target, expected) in [
        (Target::Latest, "1-4:7-9"),
        (Target::Time(at(3)), "1-3"),
        (Target::Time(at(6)), "1-4"),
        (Target::Before(set("8")), "1-4:7"),
        (Target::Before(set("3")), "1-2"),
    ] {
        assert_eq!(replay(&catalog, &target, &segments).as_deref(), Ok(expected), "{target:?}");
    }
    assert_eq!(replay(&catalog, &Target::Latest, &[&[2, 3, 5], &[7, 8, 9]]), Err(Kind::RepositoryDamaged));
}

#[test]
fn backup_that_has_a_transaction_after_the_target_is_rejected() {
    // A replica that does not preserve the commit order had 4 before 3.
    let catalog = catalog(&[(4, "1-2:4")], vec![span("1", "1-5", 5)]);
    assert_eq!(replay(&catalog, &Target::Before(set("3")), &[&[2, 3, 4, 5]]), Err(Kind::BackupUnusable));
}

#[test]
fn retention_keeps_every_moment_of_the_window_restorable() {
    let mut catalog = catalog(
        &[(10, "1-10"), (20, "1-20"), (30, "1-30"), (40, "1-40")],
        vec![span("1", "1-50", 50), head("1-50", 50)],
    );
    catalog.unfinished = vec!["b035".into(), "b045".into()];
    let expired = |catalog: &Catalog, window_s: u64, min_backups| {
        let expired =
            Retention { window_ms: window_s.saturating_mul(1000), min_backups }.expired(catalog, at(50)).unwrap();
        (expired.backups.join(" "), expired.transactions)
    };
    assert_eq!(expired(&catalog, 15, 1), ("b010 b035".into(), set("1-20")));
    assert_eq!(expired(&catalog, 0, 1), ("b010 b020 b030 b035".into(), set("1-40")));
    assert_eq!(expired(&catalog, 0, 3), ("b010 b035".into(), set("1-20")));
    assert_eq!(expired(&catalog, u64::MAX, 1), ("b035".into(), set("1-10")));
    let mut of_a_side = catalog.clone();
    of_a_side.checkpoint.side = Some(baton_core::standby::side::Side::first("east", &<_>::default(), false, true));
    assert!(expired(&of_a_side, u64::MAX, 1).1.is_empty(), "a standby may need all of a new history");
    assert_eq!(expired(&of_a_side, 15, 1).1, set("1-20"));

    let mut wrong_clock = catalog.clone();
    wrong_clock.backups[3].manifest.time = at(1_000_000);
    assert_eq!(expired(&wrong_clock, 25, 1), ("b010 b035".into(), set("1-20")));

    catalog.backups[0].manifest.keep = true;
    assert_eq!(expired(&catalog, 15, 1), ("b035".into(), set("1-20")));
    catalog.backups[1].flaw = Some("damaged".into());
    assert_eq!(expired(&catalog, 15, 1), ("b035".into(), set("1-10")), "an unusable backup is no base");
    catalog.backups.iter_mut().for_each(|entry| entry.flaw = Some("damaged".into()));
    assert_eq!(Retention { window_ms: 0, min_backups: 1 }.expired(&catalog, at(50)), None);
}
