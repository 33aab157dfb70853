//! Packs a data directory into the repository, and unpacks it again.

use std::{
    fs::{self, File},
    io::{self, BufRead, BufWriter, Write},
    path::{Component, Path, PathBuf},
};

use tar::{Archive, Builder, EntryType};
use tokio::task::spawn_blocking;

use crate::{
    Error, Kind, Progress, Result,
    format::{self, Backup, Blob},
    repository::Repository,
};

/// Buffer for writing a file, in bytes.
const BUFFER: usize = 1 << 20;

/// Uploads the data directory of a server that has shut down. Returns the blob and the total size of the files. The
/// backup does not exist until [`commit`] has written its manifest.
///
/// # Errors
/// A file cannot be read, or a request fails.
pub async fn upload(repository: &Repository, id: &str, folder: &Path, progress: &Progress) -> Result<(Blob, u64)> {
    let root = folder.to_owned();
    let entries = spawn_blocking(move || entries(&root, Path::new(""))).await??;
    let total = entries.iter().map(|(_, bytes)| bytes).sum();
    let (root, progress) = (folder.to_owned(), progress.clone());
    let pack = move |output: &mut dyn Write| {
        let mut archive = Builder::new(Counting { output, done: 0, total, progress });
        archive.sparse(false);
        entries.iter().try_for_each(|(name, _)| archive.append_path_with_name(root.join(name), name))?;
        archive.finish()
    };
    Ok((repository.write_blob(&format::backup_stem(id), pack).await?, total))
}

/// Writes the manifest of a backup, and reads it back.
pub async fn commit(repository: &Repository, backup: &Backup) -> Result<()> {
    let name = format::backup_manifest(&backup.id);
    repository.write(&name, backup).await?;
    let same = repository.require::<Backup>(&name).await? == *backup;
    if same { Ok(()) } else { Err(repository.damaged(&name, "differs from what was written")) }
}

/// Reads the manifest of a backup.
///
/// # Errors
/// A request fails, or the manifest is missing or invalid.
pub async fn manifest(repository: &Repository, id: &str) -> Result<Backup> {
    repository.require(&format::backup_manifest(id)).await.map_err(unusable)
}

/// Unpacks a backup into the new directory `folder`. The files are not flushed.
///
/// # Errors
/// A request fails, an object is damaged, or a file cannot be written.
pub async fn download(repository: &Repository, backup: &Backup, folder: &Path, progress: &Progress) -> Result<()> {
    let (root, stem) = (folder.to_owned(), format::backup_stem(&backup.id));
    let advance = |parts: usize| progress.set(parts as u64, backup.data.parts.len() as u64);
    repository.read_blob(&stem, &backup.data, advance, move |input| unpack(input, &root)).await.map_err(unusable)
}

fn unusable(error: Error) -> Error {
    if error.kind == Kind::RepositoryDamaged { Kind::BackupUnusable.error(error.message) } else { error }
}

/// Lists the directories and files below `root/directory`, with the size of each file.
fn entries(root: &Path, directory: &Path) -> io::Result<Vec<(PathBuf, u64)>> {
    let mut all = Vec::new();
    for entry in fs::read_dir(root.join(directory))? {
        let entry = entry?;
        let (name, metadata) = (directory.join(entry.file_name()), entry.metadata()?);
        if metadata.is_dir() {
            let below = entries(root, &name)?;
            all.extend([(name, 0)].into_iter().chain(below));
        // A restored server must generate its own UUID.
        } else if name != Path::new("auto.cnf") {
            all.push((name, metadata.len()));
        }
    }
    Ok(all)
}

/// Extracts only plain files and directories, and only below `root`.
fn unpack(input: &mut dyn BufRead, root: &Path) -> io::Result<()> {
    fs::create_dir(root)?;
    for entry in Archive::new(input).entries()? {
        let mut entry = entry?;
        let name = entry.path()?.into_owned();
        let inside = name.components().all(|part| matches!(part, Component::Normal(_)));
        match entry.header().entry_type() {
            EntryType::Directory if inside => fs::create_dir_all(root.join(name))?,
            EntryType::Regular if inside => {
                let mut file = BufWriter::with_capacity(BUFFER, File::create(root.join(name))?);
                io::copy(&mut entry, &mut file)?;
                file.flush()?;
            }
            _ => return Err(io::Error::other(format!("the backup has the unexpected entry {}", name.display()))),
        }
    }
    Ok(())
}

/// Reports the written bytes as progress.
struct Counting<'a> {
    output: &'a mut dyn Write,
    done: u64,
    total: u64,
    progress: Progress,
}

impl Write for Counting<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.output.write(bytes)?;
        self.done += written as u64;
        self.progress.set(self.done, self.total);
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.output.flush()
    }
}
