//! Lists the directories of a crashed server's databases, which show the changes that its binary log can lack.

use std::{fs, io, path::Path};

use baton_core::instances::rewind::Database;
use jiff::Timestamp;

/// The databases whose tables of other engines are not replicated.
const SYSTEM: [&str; 2] = ["mysql", "performance_schema"];
/// MySQL keeps the definition of each table outside InnoDB in an `.sdi` file.
const OTHER_ENGINES: [&str; 2] = ["sdi", "CSV"];

/// Returns the modification time of a file, in microseconds since the Unix epoch.
pub(super) fn modified_us(path: &Path) -> io::Result<i64> {
    Ok(Timestamp::try_from(fs::metadata(path)?.modified()?).map_err(io::Error::other)?.as_microsecond())
}

pub(super) fn list(data: &Path) -> io::Result<Vec<Database>> {
    let mut databases = Vec::new();
    for entry in fs::read_dir(data)? {
        let entry = entry?;
        let (name, path) = (entry.file_name().to_string_lossy().into_owned(), entry.path());
        // InnoDB's own directories begin with `#`, which MySQL encodes in the name of a database.
        if entry.file_type()?.is_dir() && !name.starts_with('#') && !SYSTEM.contains(&name.as_str()) {
            let other_engine = find_other_engine(&path)?.map(|file| format!("{name}/{file}"));
            databases.push(Database { name, changed_us: modified_us(&path)?, other_engine });
        }
    }
    Ok(databases)
}

fn find_other_engine(database: &Path) -> io::Result<Option<String>> {
    for entry in fs::read_dir(database)? {
        let name = entry?.file_name().to_string_lossy().into_owned();
        if name.rsplit_once('.').is_some_and(|(_, extension)| OTHER_ENGINES.contains(&extension)) {
            return Ok(Some(name));
        }
    }
    Ok(None)
}
