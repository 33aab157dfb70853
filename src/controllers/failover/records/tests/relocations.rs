//! Tests that the records of intermediate primaries do not interfere with the records of the primary.

use baton_client::records::history::{ended, summary};

use super::*;

fn relocation(number: u64, lost: &str) -> Recovery {
    let mut wanted = recovery(7, "a");
    (wanted.part, wanted.record) = (FailedRole::IntermediatePrimary, format!("shop-relocation-{number}"));
    (wanted.cause.server, wanted.old_primary) = (addr(lost), addr(lost));
    wanted.cause.analysis = "DeadIntermediatePrimary".to_owned();
    wanted
}

#[tokio::test]
async fn relocation_raises_no_epoch_and_starts_no_failover_cooldown() {
    let server = server();
    let mut failover = recovery(7, "a");
    failover.phase = Phase::Succeeded;
    records(&server).begin(&failover).await.unwrap();
    let mut wanted = relocation(1, "db-3:3306");
    records(&server).begin(&wanted).await.unwrap();
    assert_eq!(epoch_of(&server), 7);
    let all_records = all(&server).await;
    let found = history(&all_records, "shop", Timestamp::now());
    assert_eq!(found.past.len(), 1);
    assert_eq!((found.unfinished, found.last.map(|last| last.record)), (None, Some("shop-7".to_owned())));
    assert_eq!((found.relocating.as_deref(), found.relocations.len()), (Some("shop-relocation-1"), 1));
    assert_eq!(found.relocations[0].left, [addr("db-4:3306"), addr("db-3:3306")]);
    let brief = summary(&all_records, "shop", false).unwrap();
    assert_eq!(brief.record, "shop-7");
    let stored: FailoverSummary = serde_json::from_value(serde_json::json!(brief)).unwrap();
    assert_eq!(stored, brief, "a lossy round trip would cause constant status writes");
    // The next leader takes over the record and finishes it.
    let mut claimed = records(&server).claim("shop-relocation-1", "b", None).await.unwrap();
    assert_eq!((claimed.executor.as_str(), claimed.part), ("b", FailedRole::IntermediatePrimary));
    assert!(matches!(records(&server).save(&wanted).await, Err(JournalError::Lost(_))), "a was replaced");
    let before = all(&server).await;
    claimed.phase = Phase::Succeeded;
    records(&server).save(&claimed).await.unwrap();
    let now = all(&server).await;
    let news: Vec<_> = ended(&before, &now).into_iter().map(|(phase, record)| (phase, record.name_any())).collect();
    assert_eq!(news, [(Phase::Succeeded, "shop-relocation-1".to_owned())], "only the newly finished record");
    assert_eq!(history(&all(&server).await, "shop", Timestamp::now()).relocating, None);
    // The two kinds of record have separate retention limits.
    for number in 2..4 {
        wanted = relocation(number, "db-3:3306");
        wanted.phase = Phase::Succeeded;
        records(&server).begin(&wanted).await.unwrap();
    }
    let all_records = all(&server).await;
    let surplus: Vec<_> =
        surplus(&all_records, "shop", 2, 0, Timestamp::now()).iter().map(|record| record.name_any()).collect();
    assert_eq!(surplus.len(), 1, "{surplus:?}");
    assert!(surplus[0].starts_with("shop-relocation-"), "{surplus:?}");
}

#[tokio::test]
async fn relocation_from_an_older_epoch_is_rejected() {
    let server = server();
    records(&server).begin(&recovery(8, "a")).await.unwrap();
    let late = records(&server).begin(&relocation(1, "db-3:3306")).await;
    assert!(matches!(late, Err(JournalError::Lost(_))), "{late:?}");
    assert_eq!(all(&server).await.len(), 1, "nothing was written");
}

#[tokio::test]
async fn relocation_record_is_not_reused_for_another_server() {
    let server = server();
    records(&server).begin(&recovery(7, "a")).await.unwrap();
    let journal = records(&server);
    let cluster = journal.cluster().await.unwrap();
    // The process that created this record died before it wrote the status.
    journal.create(&cluster, "shop-relocation-1", &relocation(1, "db-3:3306")).await.unwrap();
    let other = journal.begin(&relocation(1, "db-5:3306")).await;
    assert!(matches!(other, Err(JournalError::Lost(_))), "{other:?}");
    journal.begin(&relocation(1, "db-3:3306")).await.unwrap();
}
