//! These tests use a repository in a temporary directory.

use std::{fs, path::Path};

use age::{pq::Identity, secrecy::ExposeSecret};
use baton_core::instances::protocol::Password;
use sha2::{Digest, Sha256};
use tempfile::TempDir;

use super::{at, backup, position, set};
use crate::{
    Kind, Progress, data,
    format::{self, Backup, FORMAT, History, Position, Segment},
    inventory, locate,
    plan::Target,
    prune,
    repository::{Repository, Settings},
    retention::Retention,
    store::Location,
};

/// Returns a stored head without a checkpoint.
fn head(end: &Position) -> serde_json::Value {
    serde_json::json!({ "format": FORMAT, "end": end })
}

fn key() -> String {
    format!("# created by age-keygen\n{}\n", Identity::generate().to_string().expose_secret())
}

fn open(folder: &Path, identity: Option<&str>) -> Repository {
    let (location, identity) = (Location::Directory(folder.to_owned()), identity.map(|text| Password(text.into())));
    Repository::open(&Settings { location, prefix: "p".into(), credentials: None, identity }).unwrap()
}

/// Returns content that cannot be compressed.
fn noise(bytes: usize) -> Vec<u8> {
    (0..bytes / 32).flat_map(|index| Sha256::digest(index.to_le_bytes())).collect()
}

/// Stores segment N, which has the transactions up to 5 * N. Returns the start of the names of its parts.
async fn store_segment(repository: &Repository, sequence: u32, bytes: usize) -> String {
    let (name, last) = (format::segment_name(sequence.into()), sequence * 5);
    let stem = format::segment_stem(&name);
    let data = repository.write_blob(&stem, move |out| out.write_all(&noise(bytes))).await.unwrap();
    let (after, end) = (set(&format!("1-{}", last - 5)), position(sequence.into(), &format!("1-{last}"), last.into()));
    let segment = Segment { format: FORMAT, after, end, first_commit: at(0), drops: 0, data };
    repository.write(&format::segment_manifest(&name), &segment).await.unwrap();
    stem
}

/// Backs up a directory with a file of `bytes` bytes that cannot be compressed.
async fn store(repository: &Repository, mut manifest: Backup, bytes: usize) -> (Backup, Vec<u8>) {
    let folder = TempDir::new().unwrap();
    let content = noise(bytes);
    fs::create_dir_all(folder.path().join("app/empty")).unwrap();
    fs::write(folder.path().join("app/t.ibd"), &content).unwrap();
    fs::write(folder.path().join("auto.cnf"), "uuid").unwrap();
    (manifest.data, manifest.data_bytes) =
        data::upload(repository, &manifest.id, folder.path(), &Progress::default()).await.unwrap();
    data::commit(repository, &manifest).await.unwrap();
    (manifest, content)
}

async fn fetch(repository: &Repository, manifest: &Backup) -> crate::Result<Vec<u8>> {
    let folder = TempDir::new().unwrap();
    let data = folder.path().join("data");
    data::download(repository, manifest, &data, &Progress::default()).await?;
    assert!(data.join("app/empty").is_dir() && !data.join("auto.cnf").exists());
    Ok(fs::read(data.join("app/t.ibd")).unwrap())
}

#[tokio::test]
async fn damaged_part_is_detected_before_it_is_used() {
    let folder = TempDir::new().unwrap();
    let repository = open(folder.path(), Some(&key()));
    let (manifest, content) = store(&repository, backup(10, "1-10"), 9 << 20).await;
    assert!(manifest.data.parts.len() == 2 && fetch(&repository, &manifest).await.unwrap() == content);

    let part = folder.path().join("p/backups/b010/data.tar.zst.age.0000002");
    let mut bytes = fs::read(&part).unwrap();
    bytes[100] ^= 1;
    for (damaged, expected) in
        [(Some(&bytes[..]), "is corrupt"), (Some(&bytes[..50]), "has 50 bytes"), (None, "is missing")]
    {
        damaged.map_or_else(|| fs::remove_file(&part), |bytes| fs::write(&part, bytes)).unwrap();
        let error = fetch(&repository, &manifest).await.unwrap_err();
        assert!(error.kind == Kind::BackupUnusable && error.message.contains(expected), "{error}");
    }
    let refusal = inventory::outline(&repository).await.unwrap().plans(&Target::Latest).unwrap_err();
    assert!(refusal.message.ends_with("backup b010 is unusable: some of its objects are missing or truncated"));
}

#[tokio::test]
async fn backup_needs_its_key_and_an_added_key_does_not_hide_it() {
    let (folder, old, new) = (TempDir::new().unwrap(), key(), key());
    let (manifest, content) = store(&open(folder.path(), Some(&old)), backup(10, "1-10"), 64).await;
    for wrong in [None, Some(new.as_str())] {
        let repository = open(folder.path(), wrong);
        assert_eq!(fetch(&repository, &manifest).await.unwrap_err().kind, Kind::InvalidSettings);
        let refusal = inventory::outline(&repository).await.unwrap().plans(&Target::Latest).unwrap_err();
        assert!(refusal.message.contains("it is encrypted for age1"), "{refusal}");
    }
    assert_eq!(fetch(&open(folder.path(), Some(&(new + &old))), &manifest).await.unwrap(), content);
    assert!(crate::keys::Keys::parse("hunter2").is_err() && crate::keys::Keys::parse("# none").is_err());
}

#[tokio::test]
async fn newer_format_is_refused_and_a_broken_manifest_is_reported() {
    let folder = TempDir::new().unwrap();
    let repository = open(folder.path(), None);
    store(&repository, backup(10, "1-10"), 64).await;
    repository.put("backups/b020/manifest.json", "{\"format\": 1, \"id").await.unwrap();
    let catalog = inventory::outline(&repository).await.unwrap();
    assert!(catalog.backups.len() == 1 && catalog.damage[0].contains("b020/manifest.json is not a valid manifest"));
    repository.put("backups/b020/manifest.json", "{\"format\": 2}").await.unwrap();
    assert_eq!(inventory::outline(&repository).await.unwrap_err().kind, Kind::UnsupportedFormat);
}

#[tokio::test]
async fn two_clusters_with_one_prefix_have_separate_histories() {
    let folder = TempDir::new().unwrap();
    let repository = open(folder.path(), None);
    let history = |id: &str, uid: &str| History {
        format: FORMAT,
        id: id.into(),
        cluster: format!("{uid}/shop"),
        uid: uid.into(),
        created: at(0),
        origin: None,
    };
    assert!(repository.choose_history(None).await.unwrap_err().message.contains("has no backups"));
    for id in ["shop-1", "shop-2"] {
        repository.history(id).claim(&history(id, id)).await.unwrap();
    }
    store(&repository.history("shop-1"), backup(10, "1-10"), 64).await;
    assert_eq!(repository.choose_history(None).await.unwrap(), "shop-1");
    store(&repository.history("shop-2"), backup(10, "1-10"), 64).await;
    let several = repository.choose_history(None).await.unwrap_err().message;
    assert!(several.ends_with("shop-2 (shop-2/shop, created 1970-01-01T00:00:00Z)"), "{several}");
    assert_eq!(repository.choose_history(Some("shop-2")).await.unwrap(), "shop-2");
    assert!(repository.choose_history(Some("shop-3")).await.is_err());
    let taken = repository.history("shop-1").claim(&history("shop-1", "other")).await.unwrap_err();
    assert!(taken.message.contains("belongs to the cluster shop-1/shop"), "{taken}");
}

#[tokio::test]
async fn pruning_deletes_only_what_no_restore_in_the_window_reads() {
    let folder = TempDir::new().unwrap();
    let repository = open(folder.path(), None);
    for sequence in 2..=10 {
        store_segment(&repository, sequence, 32).await;
    }
    repository.write(format::HEAD, &head(&position(10, "1-50", 60))).await.unwrap();
    for (time, gtids) in [(12, "1-12"), (22, "1-22"), (42, "1-42")] {
        store(&repository, backup(time, gtids), 64).await;
    }
    repository.put("backups/b030/data.tar.zst.0000001", "of a killed Job").await.unwrap();

    let retention = Retention { window_ms: 15_000, min_backups: 1 };
    for deletes in [true, false] {
        let catalog = inventory::outline(&repository).await.unwrap();
        assert_eq!(prune::run(&repository, &catalog, retention).await, Ok(deletes));
    }
    let catalog = inventory::outline(&repository).await.unwrap();
    let [range] = catalog.ranges()[..] else { panic!("{catalog:?}") };
    assert_eq!((range.from, range.until, &catalog.spans[0].after), (at(22), at(60), &set("1-20")));
    assert_eq!(fs::read_dir(folder.path().join("p/backups")).unwrap().count(), 2);
    assert_eq!(fs::read_dir(folder.path().join("p/binlog")).unwrap().count(), 12);
}

#[tokio::test]
async fn archive_stays_for_the_window_when_the_primary_has_lost_all_data() {
    let folder = TempDir::new().unwrap();
    let repository = open(folder.path(), None);
    for sequence in 2..=4 {
        store_segment(&repository, sequence, 32).await;
    }
    let end = Position { void: vec![set("1-20")], ..position(6, "100", 90) };
    repository.write(format::HEAD, &head(&end)).await.unwrap();
    store(&repository, backup(7, "1-7"), 64).await;
    store(&repository, Backup { timeline: 1, ..backup(80, "100") }, 64).await;
    for (window_ms, objects) in [(75_000, 6), (10_000, 0)] {
        let catalog = inventory::outline(&repository).await.unwrap();
        prune::run(&repository, &catalog, Retention { window_ms, min_backups: 1 }).await.unwrap();
        assert_eq!(fs::read_dir(folder.path().join("p/binlog")).map_or(0, Iterator::count), objects);
    }
}

#[tokio::test]
async fn segment_without_one_of_its_parts_ends_the_range() {
    let folder = TempDir::new().unwrap();
    let repository = open(folder.path(), None);
    store(&repository, backup(7, "1-7"), 64).await;
    store_segment(&repository, 2, 32).await;
    let stem = store_segment(&repository, 3, 9 << 20).await;
    store_segment(&repository, 4, 32).await;
    let until = async || inventory::outline(&repository).await.unwrap().ranges()[0].until;
    for index in [0, 1] {
        assert_eq!(until().await, at(20));
        let part = folder.path().join("p").join(format::part_name(&stem, false, index));
        fs::rename(&part, folder.path().join("away")).unwrap();
        assert_eq!(until().await, at(10));
        fs::rename(folder.path().join("away"), &part).unwrap();
    }
}

#[tokio::test]
async fn updated_outline_and_partial_catalogs_agree_with_the_whole_one() {
    let folder = TempDir::new().unwrap();
    let repository = open(folder.path(), None);
    let shape = |catalog: &crate::catalog::Catalog| {
        let spans =
            Vec::from_iter(catalog.spans.iter().map(|span| (span.ends().names, span.after.clone(), span.end.clone())));
        (spans, catalog.ranges(), catalog.backups.len())
    };
    let mut outline = inventory::outline(&repository).await.unwrap();
    for last in [40, 41, 700, 1400] {
        for sequence in outline.end().map_or(2, |end| u32::try_from(end.sequence).unwrap() + 1)..=last {
            store_segment(&repository, sequence, 32).await;
        }
        store(&repository, backup((last * 5 - 7).into(), &format!("1-{}", last * 5 - 7)), 32).await;
        let retention = Retention { window_ms: 5_000_000, min_backups: 1 };
        prune::run(&repository, &inventory::refresh(&repository, &outline).await.unwrap(), retention).await.unwrap();
        outline = inventory::refresh(&repository, &outline).await.unwrap();
        assert_eq!(shape(&outline), shape(&inventory::outline(&repository).await.unwrap()));
    }
    for target in [Target::Latest, Target::Time(at(199)), Target::Time(at(3600)), Target::Before(set("5000"))] {
        let near = locate::near(&repository, &target, &[]).await.unwrap();
        assert_eq!(near.plans(&target).unwrap()[0].backup, outline.plans(&target).unwrap()[0].backup, "{target:?}");
    }
}

#[tokio::test]
async fn deleted_history_leaves_no_object() {
    let folder = TempDir::new().unwrap();
    let (prefix, finding) = (open(folder.path(), None), crate::findings::Finding::now(at(5), Some("uuid".into())));
    for repository in ["shop-1", "shop-2"].map(|id| prefix.history(id)) {
        store(&repository, backup(7, "1-7"), 64).await;
        store_segment(&repository, 2, 32).await;
        finding.store(&repository, "a test").await.unwrap();
        repository.write(format::HEAD, &head(&position(2, "1-10", 10))).await.unwrap();
    }
    prune::history(&prefix.history("shop-1")).await.unwrap();
    assert!(!folder.path().join("p/shop-1").exists());
    assert_eq!(inventory::outline(&prefix.history("shop-2")).await.unwrap().findings, [finding]);
}

/// ext4 creates this directory for root alone: <https://man7.org/linux/man-pages/man8/mklost+found.8.html>.
#[tokio::test]
async fn lost_and_found_is_not_a_history() {
    let folder = tempfile::TempDir::new().unwrap();
    for name in ["p/lost+found", "p/shop"] {
        std::fs::create_dir_all(folder.path().join(name)).unwrap();
    }
    assert_eq!(open(folder.path(), None).directories("").await.unwrap(), ["shop"]);
}
