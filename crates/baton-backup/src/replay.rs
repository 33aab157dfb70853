//! Turns the segments of a plan into relay logs, one batch at a time. The server's own applier replays them, because the
//! official images have no `mysqlbinlog`, and the applier is several times as fast.

use std::{
    collections::VecDeque,
    fs::{self, File},
    io::{self, BufReader, BufWriter, Write},
    path::{Path, PathBuf},
};

use baton_core::model::{gtid::GtidSet, version::Version};
use baton_mysql::binlog::transactions::{FileReader, Piece};
use futures::future::join_all;
use jiff::Timestamp;
use tokio::task::spawn_blocking;

use crate::{
    Error, Kind, Progress, Result,
    cut::{Cutter, Verdict},
    format::{self, Segment},
    inventory,
    plan::Plan,
    repository::Repository,
};

/// Size and number of files from which a batch takes no further segment.
const BATCH_BYTES: u64 = 64 << 20;
const BATCH_FILES: usize = 1000;
/// Number of segments that are downloaded at the same time.
const DOWNLOADS: usize = 3;

/// A replay in progress.
#[derive(Debug)]
pub struct Replay {
    repository: Repository,
    server: Version,
    names: VecDeque<String>,
    total: usize,
    cutter: Cutter,
}

impl Replay {
    /// Finds the segments that follow the plan's backup. `server` is the version that will apply them.
    ///
    /// # Errors
    /// A request fails.
    pub async fn new(repository: &Repository, plan: &Plan, server: Version) -> Result<Self> {
        let mut names = VecDeque::new();
        for span in &plan.spans {
            names.extend(inventory::beyond(repository, span, &plan.void, &plan.backup.gtids).await?.iter().cloned());
        }
        Ok(Self { repository: repository.clone(), server, total: names.len(), names, cutter: Cutter::new(plan) })
    }

    /// Returns the GTID set that the server must have after it has applied all batches so far.
    #[must_use]
    pub fn planned(&self) -> &GtidSet {
        &self.cutter.planned
    }

    /// Returns the commit time of the last transaction in the batches so far.
    #[must_use]
    pub fn last_commit(&self) -> Option<Timestamp> {
        Timestamp::from_microsecond(self.cutter.last_commit_us?).ok()
    }

    /// Writes the next relay logs to `folder` as `BASE.000001` and so on, and returns their names. Returns none when the
    /// target is reached.
    ///
    /// # Errors
    /// A request fails, a segment is damaged or missing, or a file cannot be written.
    pub async fn next_batch(&mut self, folder: &Path, base: &str, progress: &Progress) -> Result<Vec<String>> {
        progress.set((self.total - self.names.len()) as u64, self.total as u64);
        let (mut files, mut bytes) = (Vec::new(), 0);
        while bytes < BATCH_BYTES && files.len() < BATCH_FILES && !self.cutter.stopped && !self.names.is_empty() {
            let names: Vec<_> = self.names.drain(..self.names.len().min(DOWNLOADS)).collect();
            let paths: Vec<_> = (0..names.len()).map(|index| folder.join(format!("{base}-segment-{index}"))).collect();
            let downloads = names.iter().zip(&paths).map(|(name, path)| download(&self.repository, name, path));
            for (downloaded, path) in join_all(downloads).await.into_iter().zip(paths) {
                // A damaged segment after the target does not matter.
                if !self.cutter.stopped {
                    let name = format!("{base}.{:06}", files.len() + 1);
                    let segment = downloaded.map_err(|error| self.with_alternative(error))?;
                    bytes += self.convert(segment, path.clone(), folder.join(&name)).await?;
                    files.push(name);
                }
                fs::remove_file(path)
                    .or_else(|it| if it.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(it) })?;
            }
        }
        if files.is_empty() {
            self.cutter.finish()?;
        }
        Ok(files)
    }

    /// Writes the transactions to apply as a relay log, and returns its size.
    async fn convert(&mut self, segment: Segment, from: PathBuf, to: PathBuf) -> Result<u64> {
        if segment.end.version.parse::<Version>().is_ok_and(|version| version.series() > self.server.series()) {
            let (written, server) = (&segment.end.version, self.server);
            let message = format!("the archive is from MySQL {written}, but the image has {server}; use a newer image");
            return Err(Kind::InvalidSettings.error(message));
        }
        let mut cutter = self.cutter.clone();
        let converted = spawn_blocking(move || {
            cutter.begin(&segment)?;
            write_relay_log(&mut cutter, &from, &to)?;
            cutter.end(&segment)?;
            Ok::<_, Error>((cutter, fs::metadata(to)?.len()))
        });
        let (cutter, bytes) = converted.await?.map_err(|error| self.with_alternative(error))?;
        self.cutter = cutter;
        Ok(bytes)
    }

    /// Adds to an error about damage how far the archive can be restored.
    fn with_alternative(&self, error: Error) -> Error {
        match (error.kind, self.last_commit()) {
            (Kind::RepositoryDamaged, Some(time)) => {
                error.kind.error(format!("{error}; the archive is intact up to {time}"))
            }
            _ => error,
        }
    }
}

/// Stores the binary log of a segment as a file, and returns the manifest.
async fn download(repository: &Repository, name: &str, path: &Path) -> Result<Segment> {
    let (segment, path): (Segment, _) = (repository.require(&format::segment_manifest(name)).await?, path.to_owned());
    let store = move |input: &mut dyn io::BufRead| io::copy(input, &mut File::create(path)?);
    repository.read_blob(&format::segment_stem(name), &segment.data, |_| {}, store).await?;
    Ok(segment)
}

fn write_relay_log(cutter: &mut Cutter, from: &Path, to: &Path) -> Result<()> {
    let malformed = |error: io::Error| Kind::RepositoryDamaged.error(format!("a segment is malformed: {error}"));
    let mut reader = FileReader::new(BufReader::new(File::open(from)?)).map_err(malformed)?;
    let (mut output, mut verdict) = (BufWriter::new(File::create(to)?), Verdict::Skip);
    while let Some(piece) = reader.read().map_err(malformed)? {
        match piece {
            Piece::Format(format) => output.write_all(&format.relay_header("archive.000001"))?,
            Piece::Event(event) => {
                verdict = event.begins.map_or(Ok(verdict), |transaction| cutter.decide(&transaction))?;
                match verdict {
                    Verdict::Apply => output.write_all(&event.bytes)?,
                    Verdict::Skip => {}
                    Verdict::Stop => break,
                }
            }
        }
    }
    Ok(output.flush()?)
}
