//! Turns the segments of a plan into relay logs, one batch at a time. The server's own applier replays them, because
//! the official images have no `mysqlbinlog`, and the applier is several times as fast.

mod batch;

use std::{
    collections::VecDeque,
    fs::{self, File},
    io,
    path::{Path, PathBuf},
};

use baton_core::model::version::Version;
use futures::future::join_all;
use jiff::Timestamp;
use tokio::task::spawn_blocking;

pub use self::batch::Batch;
use crate::{
    Error, Kind, Progress, Result,
    cut::Cutter,
    format::{self, Segment, StoredSegment},
    plan::Plan,
    repository::Repository,
    segments::{self, Names},
};

/// Total size and number of files at which a batch is complete.
const BATCH_BYTES: u64 = 64 << 20;
const BATCH_FILES: usize = 1000;
/// Number of manifests that are read at the same time.
const MANIFESTS: usize = 32;
/// Number and stored size of the segments that are downloaded at the same time.
const DOWNLOADS: (usize, u64) = (8, 8 << 20);

/// A replay in progress.
#[derive(Debug)]
pub struct Replay {
    repository: Repository,
    server: Version,
    names: VecDeque<Names>,
    /// The manifests of the next segments. A damaged one is an error only if it lies before the target.
    manifests: VecDeque<(String, Result<StoredSegment>)>,
    done: u64,
    total: u64,
    cutter: Cutter,
    merges: bool,
}

impl Replay {
    /// Finds the segments that follow the plan's backup. `server` is the version that will apply them.
    pub async fn new(repository: &Repository, plan: &Plan, server: Version) -> Result<Self> {
        let (mut names, mut total) = (VecDeque::new(), 0);
        for (span, numbers) in plan.spans.iter().filter_map(|span| Some((span, segments::numbers(span)?))) {
            let needed = |segment: &Segment| !plan.backup.gtids.contains(&plan.void.surviving(&segment.end));
            // Only the first span can begin before the backup, unless two archivers have run.
            let from = match names.is_empty() {
                true => *segments::bisect(repository, numbers.clone(), 0, needed).await?.start(),
                false => *numbers.start(),
            };
            total += (numbers.end() + 1).saturating_sub(from);
            names.push_back(Names::of(repository, span, from));
        }
        let (repository, cutter) = (repository.clone(), Cutter::new(plan));
        Ok(Self { repository, server, names, manifests: VecDeque::new(), done: 0, total, cutter, merges: false })
    }

    /// Sets whether small transactions are merged, for an applier with one thread.
    pub fn merging(self, merges: bool) -> Self {
        Self { merges, ..self }
    }

    /// Returns the commit time of the last transaction in the batches so far.
    pub fn last_commit(&self) -> Option<Timestamp> {
        Timestamp::from_microsecond(self.cutter.last_commit_us?).ok()
    }

    /// Writes the next relay logs to `folder` as `BASE.000001` and so on, and returns them as a batch, or `None`
    /// once the target is reached. All segments of a batch have the same server options.
    ///
    /// # Errors
    /// A request fails, a segment is damaged or missing, or a file cannot be written.
    pub async fn next(&mut self, folder: &Path, base: &str, progress: &Progress) -> Result<Option<Batch>> {
        progress.set(self.done, self.total);
        let mut batch = Batch::new(self.cutter.clone());
        while batch.bytes < BATCH_BYTES && batch.files.len() < BATCH_FILES && !batch.after.stopped {
            let segments = self.take(&mut batch).await?;
            if segments.is_empty() {
                break;
            }
            let paths = Vec::from_iter(
                (1..=segments.len()).map(|index| folder.join(format!("{base}.{:06}", batch.files.len() + index))),
            );
            let downloads = segments
                .into_iter()
                .zip(&paths)
                .map(|((name, stored), path)| download(&self.repository, name, stored, source(path)));
            for (downloaded, path) in join_all(Vec::from_iter(downloads)).await.into_iter().zip(paths) {
                if batch.after.stopped {
                    drop(fs::remove_file(source(&path)));
                    continue;
                }
                let added = async { self.convert(batch, downloaded?, path).await }.await;
                batch = added.map_err(|error| self.with_alternative(error))?;
                (self.cutter, self.done) = (batch.after.clone(), self.done + 1);
            }
        }
        if batch.files.is_empty() {
            self.cutter.finish().map_err(|error| self.with_alternative(error))?;
        }
        Ok(Some(batch).filter(|batch| !batch.files.is_empty()))
    }

    /// Returns the next segments to download. Stops at a segment whose server options differ from those of the batch.
    async fn take(&mut self, batch: &mut Batch) -> Result<Vec<(String, Result<StoredSegment>)>> {
        while self.manifests.is_empty()
            && let Some(names) = self.names.front_mut()
        {
            let names = names.take(MANIFESTS).await?;
            self.names.pop_front_if(|_| names.is_empty());
            let manifests =
                join_all(Vec::from_iter(names.iter().map(|name| segments::manifest(&self.repository, name)))).await;
            self.manifests.extend(names.into_iter().zip(manifests));
        }
        let (mut taken, mut bytes) = (Vec::new(), 0);
        while let Some((_, next)) = self.manifests.front().filter(|_| taken.len() < DOWNLOADS.0 && bytes < DOWNLOADS.1)
        {
            if let Ok(StoredSegment { segment, options }) = next {
                if batch.files.is_empty() && taken.is_empty() {
                    batch.options.clone_from(options);
                } else if batch.options != *options {
                    break;
                }
                bytes += segment.data.bytes();
            }
            taken.extend(self.manifests.pop_front());
        }
        Ok(taken)
    }

    /// Adds the relay log `path` to the batch.
    async fn convert(&self, mut batch: Batch, segment: Segment, path: PathBuf) -> Result<Batch> {
        if segment.end.version.parse::<Version>().is_ok_and(|version| version.series() > self.server.series()) {
            let (written, server) = (&segment.end.version, self.server);
            let message = format!("the archive is from MySQL {written}, but the image has {server}; use a newer image");
            return Err(Kind::InvalidSettings.error(message));
        }
        let merges = self.merges;
        spawn_blocking(move || batch.add(segment, path, merges).map(|()| batch)).await?
    }

    /// Adds to an error about a damaged archive the time up to which the archive is intact.
    fn with_alternative(&self, error: Error) -> Error {
        match (error.kind, self.last_commit()) {
            (Kind::RepositoryDamaged, Some(time)) => {
                error.kind.error(format!("{error}; the archive is intact up to {time}"))
            }
            _ => error,
        }
    }
}

/// Returns the path of the segment from which a relay log is made.
fn source(relay_log: &Path) -> PathBuf {
    relay_log.with_added_extension("segment")
}

/// Stores the binary log of a segment as a file, and returns the manifest.
async fn download(
    repository: &Repository,
    name: String,
    stored: Result<StoredSegment>,
    path: PathBuf,
) -> Result<Segment> {
    let segment = stored?.segment;
    let store = move |input: &mut dyn io::BufRead| io::copy(input, &mut File::create(path)?);
    repository.read_blob(&format::segment_stem(&name), &segment.data, |_| {}, store).await?;
    Ok(segment)
}
