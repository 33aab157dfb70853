//! Reads the end of the source's archive, and plans the replay that brings a standby up to it.

use baton_core::model::gtid::GtidSet;
use jiff::Timestamp;

use super::Archive;
use crate::{
    Kind, Result,
    catalog::Entry,
    format::{self, Backup, FORMAT, History, Segment},
    head::{self, End},
    histories::Opened,
    inventory,
    plan::{Plan, Target},
    repository::Repository,
    segments::{self, LAST},
};

/// Maximum number of histories below the prefix among which the source's is searched.
const HISTORIES_MAX: usize = 32;
/// Number of segments below which listing them all is cheaper than a further bisection.
const WIDTH: u64 = 50;

/// Opens the source's history: the named one, or else the one that was written last. A recreated cluster has a new one.
///
/// # Errors
/// A request fails, there is no history, or clusters with different names have histories and none is named.
pub async fn find(prefix: &Repository, archive: &Archive) -> Result<Opened> {
    let mut ids = prefix.directories("").await?;
    ids.retain(|id| *id != archive.own_history && archive.history.as_ref().is_none_or(|wanted| wanted == id));
    let mut found = Vec::new();
    for id in ids.into_iter().take(HISTORIES_MAX) {
        let repository = prefix.history(&id);
        if let (Some(history), Some(head)) =
            (repository.read::<History>(format::HISTORY).await?, head::read(&repository).await?)
        {
            found.push((head.end.until, history.cluster, Opened { id, repository }));
        }
    }
    let (place, ids) = (prefix.place(""), Vec::from_iter(found.iter().map(|it| it.2.id.as_str())).join(", "));
    if found.windows(2).any(|pair| pair[0].1 != pair[1].1) {
        let message = format!("several clusters have histories in {place}; set history to one of {ids}");
        return Err(Kind::InvalidSettings.error(message));
    }
    found.into_iter().max_by_key(|it| it.0).map(|it| it.2).ok_or_else(|| {
        let wanted = archive.history.as_ref().map_or("another cluster".to_owned(), |id| format!("the history {id}"));
        Kind::TargetUnreachable.error(format!("{place} has no archive of {wanted}; check the source's spec.backup"))
    })
}

/// Reads the head of a history.
///
/// # Errors
/// A request fails, or the head is missing.
pub async fn end(repository: &Repository) -> Result<End> {
    head::read(repository).await?.ok_or_else(|| repository.damaged(format::HEAD, "is missing"))
}

/// Plans the replay of everything in the archive that continues `executed`. Returns `None` if the next transactions are
/// missing. `from` is a sequence number before which the server has all segments, or 0.
///
/// # Errors
/// A request fails, or a manifest has a newer format.
pub async fn plan(repository: &Repository, executed: &GtidSet, from: u64) -> Result<Option<Plan>> {
    let mut catalog = inventory::start(repository).await?;
    let (void, end) = (catalog.void(), catalog.end().map_or(LAST, |end| end.sequence));
    let needed = |segment: &Segment| !executed.contains(&void.surviving(&segment.end));
    let first = *segments::bisect(repository, from.min(end)..=end, WIDTH, needed).await?.start();
    inventory::add_spans(repository, &mut catalog, first..=LAST).await?;
    // The server takes the place of a backup.
    let manifest = Backup {
        format: FORMAT,
        id: String::new(),
        name: String::new(),
        time: Timestamp::MIN,
        epoch: u64::MAX,
        timeline: usize::MAX,
        version: String::new(),
        image: String::new(),
        settings: <_>::default(),
        gtids: executed.clone(),
        keep: false,
        data_bytes: 0,
        data: <_>::default(),
    };
    catalog.backups = vec![Entry { manifest, bytes: 0, flaw: None }];
    let reached = catalog.reaches().pop().map(|reach| reach.gtids).filter(|gtids| gtids != executed);
    Ok(reached.and_then(|gtids| catalog.plans(&Target::Gtids(gtids)).ok()?.pop()))
}
