//! Implements `baton instance install`, which copies this program into a directory that the MySQL container mounts.

use std::{
    env,
    fs::{self, File, Permissions},
    hash::{DefaultHasher, Hasher},
    io::{self, BufRead, BufReader},
    os::unix::fs::PermissionsExt,
    path::Path,
    process::Command,
};

use super::files::{self, failed};

/// Copies this program to `folder/baton`. A dynamically linked program also gets its loader as `folder/ld.so` and its
/// libraries in `folder/lib`, because those of the MySQL image may be older.
///
/// # Errors
/// A file cannot be found, read or written.
pub fn install(folder: &Path) -> io::Result<()> {
    let program = env::current_exe()?;
    files::create_dir(folder)?;
    if !cfg!(target_feature = "crt-static") {
        let maps = Path::new("/proc/self/maps");
        let maps = fs::read_to_string(maps).map_err(failed("read", maps))?;
        let loader = loader(&maps).ok_or_else(|| io::Error::other("failed to find the dynamic loader of baton"))?;
        let list = Command::new(loader).arg("--list").arg(&program).output().map_err(failed("run", loader))?;
        if !list.status.success() {
            let error = String::from_utf8_lossy(&list.stderr);
            return Err(io::Error::other(format!("failed to list the libraries of baton: {}", error.trim())));
        }
        files::create_dir(&folder.join("lib"))?;
        for (soname, path) in libraries(&String::from_utf8_lossy(&list.stdout)) {
            copy(path, &folder.join("lib").join(soname))?;
        }
        copy(loader, &folder.join("ld.so"))?;
    }
    copy(&program, &folder.join("baton"))
}

/// Deletes everything in `folder`, which an earlier pod has used.
///
/// # Errors
/// The folder cannot be listed, or an entry cannot be deleted.
pub fn clear(folder: &Path) -> io::Result<()> {
    fs::read_dir(folder).map_err(failed("list", folder))?.try_for_each(|entry| files::remove(&entry?.path()))
}

fn hash(path: &Path) -> io::Result<u64> {
    let (mut file, mut hasher) = (BufReader::new(File::open(path)?), DefaultHasher::new());
    loop {
        let length = file.fill_buf().inspect(|bytes| hasher.write(bytes))?.len();
        if length == 0 {
            return Ok(hasher.finish());
        }
        file.consume(length);
    }
}

/// Copies a file under a temporary name and renames it, so that the target may be in use. The volume may be full, so an
/// identical target is kept, and a different one is deleted first.
fn copy(from: &Path, to: &Path) -> io::Result<()> {
    let partial = to.with_file_name(".partial");
    let copy = || {
        let runs = fs::metadata(to).is_ok_and(|it| it.permissions().mode() & 0o100 != 0);
        if runs && hash(to).ok() == Some(hash(from)?) {
            return Ok(());
        }
        files::remove(to)?;
        fs::copy(from, &partial)?;
        fs::set_permissions(&partial, Permissions::from_mode(0o755))?;
        fs::rename(&partial, to)
    };
    copy().map_err(failed(&format!("copy {} to", from.display()), to))
}

/// Finds the dynamic loader in the text of `/proc/self/maps`.
fn loader(maps: &str) -> Option<&Path> {
    let mut paths = maps.lines().filter_map(|line| line.get(line.find('/')?..)).map(Path::new);
    paths.find(|path| path.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b"ld-")))
}

/// Returns the soname and the path of each library in the output of `ld.so --list`.
fn libraries(list: &str) -> impl Iterator<Item = (&str, &Path)> {
    list.lines().filter_map(|line| {
        let (soname, rest) = line.trim().split_once(" => ")?;
        let (path, _address) = rest.rsplit_once(" (")?;
        (!soname.contains('/')).then_some((soname, Path::new(path)))
    })
}
