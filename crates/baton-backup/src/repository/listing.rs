//! Lists a directory of a repository in the order of the names, from any name on, with a fixed amount of memory.

use std::{collections::BTreeSet, fs, io, path::PathBuf};

use futures::{StreamExt, TryStreamExt, future::ready};
use object_store::{ObjectStore, path::Path};
use tokio::task::spawn_blocking;

use super::Repository;
use crate::{Kind, Result, store::Location};

/// Number of objects in a page of a bucket, and in a page of a volume. Each page of a volume reads the whole directory.
const BUCKET_PAGE: usize = 5000;
const VOLUME_PAGE: usize = 200_000;

/// Names and sizes of objects.
type Page = Vec<(String, u64)>;

/// The remaining objects of a directory.
#[derive(Debug)]
pub(crate) struct Pages {
    repository: Repository,
    directory: String,
    /// The last listed name. `None` after the last page.
    after: Option<String>,
    /// Size of the next page. It grows, because many readers need only the first objects.
    size: usize,
}

impl Pages {
    pub(crate) async fn next(&mut self) -> Result<Option<Page>> {
        let Some(after) = self.after.take() else { return Ok(None) };
        let page = self.repository.page(&self.directory, &after, self.size).await?;
        self.after = page.last().filter(|_| page.len() == self.size).map(|(name, _)| name.clone());
        self.size = if self.repository.folder("").is_some() { (self.size * 10).min(VOLUME_PAGE) } else { BUCKET_PAGE };
        Ok(Some(page).filter(|page| !page.is_empty()))
    }
}

impl Repository {
    /// Lists the objects whose names come after `after`, in a directory that has no subdirectories.
    pub(crate) fn pages(&self, directory: &str, after: &str) -> Pages {
        Pages { repository: self.clone(), directory: directory.to_owned(), after: Some(after.to_owned()), size: 1000 }
    }

    /// Lists the first `limit` objects whose names sort after `after`.
    pub(crate) async fn page(&self, directory: &str, after: &str, limit: usize) -> Result<Page> {
        if let Some(folder) = self.folder(directory) {
            let after = after.to_owned();
            let failed =
                |error| Kind::RepositoryUnavailable.error(format!("failed to list {}: {error}", self.place(directory)));
            return spawn_blocking(move || of_volume(&folder, &after, limit)).await?.map_err(failed);
        }
        let path = &self.path(directory);
        self.attempt("list", directory, |store| async move { of_bucket(&*store, path, after, limit).await }).await
    }

    /// Returns the names of the subdirectories, in order.
    pub(crate) async fn directories(&self, directory: &str) -> Result<Vec<String>> {
        let path = &self.path(directory);
        let listed =
            self.attempt("list", directory, |store| async move { store.list_with_delimiter(Some(path)).await });
        let names = listed.await?.common_prefixes.into_iter().filter_map(|path| Some(path.filename()?.to_owned()));
        // Only root can read this directory of an ext4 volume.
        Ok(BTreeSet::from_iter(names.filter(|name| name != "lost+found")).into_iter().collect())
    }

    /// Returns the path of a directory, if the repository is on a volume.
    fn folder(&self, directory: &str) -> Option<PathBuf> {
        let Location::Directory(root) = &self.client.location else { return None };
        Some(root.join(self.path(directory).as_ref()))
    }
}

async fn of_bucket(store: &dyn ObjectStore, directory: &Path, after: &str, limit: usize) -> object_store::Result<Page> {
    let objects = match after {
        "" => store.list(Some(directory)),
        _ => store.list_with_offset(Some(directory), &Path::from(format!("{directory}/{after}"))),
    };
    let start = format!("{directory}/");
    // Some stores ignore the offset.
    let wanted = |object: object_store::ObjectMeta| {
        let name = object.location.as_ref().strip_prefix(&start).filter(|name| *name > after);
        ready(Ok(name.map(|name| (name.to_owned(), object.size))))
    };
    let mut page: Page = objects.try_filter_map(wanted).take(limit).try_collect().await?;
    page.sort();
    Ok(page)
}

/// Checks whether a listing shows that an object does not exist.
pub(super) async fn lacks(store: &dyn ObjectStore, path: &Path) -> bool {
    let Some((directory, name)) = path.as_ref().rsplit_once('/') else { return false };
    let before = name.get(..name.len() - 1).unwrap_or_default();
    of_bucket(store, &Path::from(directory), before, 100).await.is_ok_and(|page| page.iter().all(|it| it.0 != name))
}

/// Lists a page of a directory on a volume. A file system lists in any order, so one pass can miss a new file and show
/// a later one. A second pass is certain to have all files up to the last name of the first pass.
fn of_volume(folder: &std::path::Path, after: &str, limit: usize) -> io::Result<Page> {
    let Some(last) = first_names(folder, after, limit)?.pop_last() else { return Ok(Vec::new()) };
    let mut page = Vec::new();
    for name in first_names(folder, after, limit)? {
        match fs::metadata(folder.join(&name)) {
            // A file that was deleted meanwhile keeps its place, so that a full page stays full.
            Err(error) if error.kind() == io::ErrorKind::NotFound => page.push((name, 0)),
            found => page.push((name, found?.len())),
        }
    }
    if page.len() < limit {
        page.retain(|(name, _)| *name <= last);
    }
    Ok(page)
}

fn first_names(folder: &std::path::Path, after: &str, limit: usize) -> io::Result<BTreeSet<String>> {
    let mut names = BTreeSet::new();
    let entries = match fs::read_dir(folder) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(names),
        entries => entries?,
    };
    for entry in entries {
        // `object_store` puts `#` in the temporary name of a file that it is writing.
        let name = entry?.file_name().into_string().ok().filter(|name| name.as_str() > after && !name.contains('#'));
        names.extend(name);
        if names.len() > limit {
            names.pop_last();
        }
    }
    Ok(names)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn listing_of_a_volume_has_no_hole_while_files_are_added() {
        let folder = tempfile::TempDir::new().unwrap();
        std::thread::scope(|scope| {
            let writer =
                scope.spawn(|| (0..5000).for_each(|it| fs::write(folder.path().join(format!("{it:05}")), "").unwrap()));
            while !writer.is_finished() {
                let page = of_volume(folder.path(), "", VOLUME_PAGE).unwrap();
                assert!(page.iter().enumerate().all(|(index, (name, _))| name.parse() == Ok(index)));
            }
        });
        assert_eq!(of_volume(folder.path(), "00010", 2).unwrap(), [("00011".to_owned(), 0), ("00012".to_owned(), 0)]);
    }
}
