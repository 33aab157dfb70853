//! `baton repository`: reads a backup repository directly, also when its cluster no longer exists.

mod search;

use std::{fs, path::PathBuf, process::ExitCode};

use baton_plugin::cli::search::{Changes, Drops};
use clap::{Args, Subcommand};
use jiff::{SignedDuration, Timestamp};

use super::{
    print_line,
    runtime::{block_on, exit_code},
};
use crate::{
    backup::{
        Kind, Result,
        catalog::Range,
        head,
        histories::{self, Opened},
        inventory,
        plan::Target,
        prune,
        repository::{Repository, Settings},
        store::Location,
        verify,
    },
    core::instances::protocol::Password,
    jobs::archive::Saved,
};

/// Time after its last upload for which an archiver is assumed to be running. It exceeds the longest interval.
const ACTIVE: SignedDuration = SignedDuration::from_mins(15);

#[derive(Debug, Subcommand)]
pub(super) enum Command {
    /// List the histories with their backups, and the times to which each can be restored.
    List(Place),
    /// Find the transactions that dropped or truncated a table, newest first. The exit code is 1 if there is none.
    FindDrop {
        #[command(flatten)]
        search: Drops,
        #[command(flatten)]
        place: Place,
    },
    /// Find the transactions that changed a table, with their row counts, newest first. The exit code is 1 if there is none.
    FindChanges {
        #[command(flatten)]
        search: Changes,
        #[command(flatten)]
        place: Place,
    },
    /// Read every object of a history, and compare it with its hash. The exit code is 1 if any is damaged.
    Verify(Place),
    /// Delete a backup, or with --history alone a whole history. Without --yes, only print what would be deleted.
    Delete {
        /// ID of the backup.
        #[arg(long, required_unless_present = "history")]
        backup: Option<String>,
        /// Delete it.
        #[arg(long)]
        yes: bool,
        #[command(flatten)]
        place: Place,
    },
}

#[derive(Debug, Args)]
pub(super) struct Place {
    /// The repository: s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://ACCOUNT/CONTAINER/PREFIX or a directory. The
    /// credentials come from the provider's environment variables, such as AWS_ACCESS_KEY_ID.
    #[arg(long, required_unless_present = "repository_file")]
    url: Option<String>,
    /// URL of the service, if it is not the provider's public one.
    #[arg(long)]
    endpoint: Option<String>,
    /// File with the age key of an encrypted repository.
    #[arg(long)]
    key_file: Option<PathBuf>,
    /// ID of the history. Default: all for list, and otherwise the only one, or that of the archiver.
    #[arg(long)]
    history: Option<String>,
    /// File with the settings that the archiver has saved, in place of the other flags.
    #[arg(long, env = "BATON_REPOSITORY_FILE", hide = true)]
    repository_file: Option<PathBuf>,
}

impl Place {
    async fn history(self) -> Result<Opened> {
        let (named, (prefix, own)) = (self.history.clone(), self.open()?);
        histories::open(&prefix, named.or(own).as_deref()).await
    }

    /// Returns the repository, and the history of the archiver in whose pod this runs.
    fn open(self) -> Result<(Repository, Option<String>)> {
        let read = |path: &PathBuf| {
            let failed = |error| Kind::InvalidSettings.error(format!("failed to read {}: {error}", path.display()));
            fs::read_to_string(path).map_err(failed)
        };
        let Some(url) = &self.url else {
            let text = read(&self.repository_file.unwrap_or_default())?;
            let invalid = |_| Kind::InvalidSettings.error("the saved settings of the repository are invalid");
            let saved: Saved = serde_json::from_str(&text).map_err(invalid)?;
            return Ok((Repository::open(&saved.repository)?, Some(saved.history)));
        };
        let (location, prefix) = parse(url, self.endpoint)?;
        let identity = self.key_file.as_ref().map(read).transpose()?.map(Password);
        Ok((Repository::open(&Settings { location, prefix, credentials: None, identity })?, None))
    }
}

/// Splits a URL into its location and its prefix.
fn parse(url: &str, endpoint: Option<String>) -> Result<(Location, String)> {
    let Some((scheme, path)) = url.split_once("://") else {
        return Ok((Location::Directory(url.into()), String::new()));
    };
    let mut parts = path.split('/').filter(|part| !part.is_empty()).map(str::to_owned);
    let location = match (scheme, parts.next()) {
        ("s3", Some(bucket)) => Location::S3 { bucket, endpoint, region: None },
        ("gs", Some(bucket)) => Location::Gcs(bucket).routed(endpoint, None),
        ("az", Some(account)) if let Some(container) = parts.next() => {
            Location::Azure { account, container }.routed(endpoint, None)
        }
        _ => {
            let expected = "s3://BUCKET, gs://BUCKET, az://ACCOUNT/CONTAINER or a directory";
            return Err(Kind::InvalidSettings.error(format!("invalid repository {url}; expected {expected}")));
        }
    };
    Ok((location, parts.collect::<Vec<_>>().join("/")))
}

pub(super) fn run(command: Command) -> ExitCode {
    let work = async {
        match command {
            Command::List(place) => list(place).await,
            Command::FindDrop { search, place } => search::drops(search, &place.history().await?.repository).await,
            Command::FindChanges { search, place } => search::changes(search, &place.history().await?.repository).await,
            Command::Verify(place) => check(&place.history().await?).await,
            Command::Delete { backup: Some(id), yes, place } => delete_backup(&place.history().await?, &id, yes).await,
            Command::Delete { backup: None, yes, place } => delete_history(place, yes).await,
        }
    };
    let result = block_on(Box::pin(work)).unwrap_or_else(|error| Err(error.into()));
    exit_code(result.map_err(|error| error.message))
}

async fn list(place: Place) -> Result<()> {
    let (named, (prefix, _)) = (place.history.clone(), place.open()?);
    let open = |id: String| Opened { repository: prefix.history(&id), id };
    let mut all = Vec::from_iter(prefix.histories().await?.into_iter().map(open));
    if named.is_some() || all.is_empty() {
        all = vec![histories::open(&prefix, named.as_deref()).await?];
    }
    for Opened { id, repository } in all {
        print_line(&format!("history {id}"));
        let catalog = inventory::outline(&repository).await?;
        for Range { from, until } in catalog.ranges().into_iter().filter_map(Range::seconds) {
            print_line(&format!("  restorable from {from} to {until}"));
        }
        for entry in &catalog.backups {
            let (backup, mib) = (&entry.manifest, entry.bytes.div_ceil(1 << 20));
            let kept = if backup.keep { ", kept" } else { "" };
            print_line(&format!("  backup {} ({}), MySQL {}, {mib} MiB{kept}", backup.id, backup.name, backup.version));
        }
        catalog.flaws().iter().for_each(|flaw| print_line(&format!("  warning: {flaw}")));
    }
    Ok(())
}

async fn check(Opened { id, repository }: &Opened) -> Result<()> {
    let mut damaged = 0;
    let report = |flaw: &str| {
        damaged += 1;
        print_line(flaw);
    };
    let (backups, segments) = verify::run(repository, report).await?;
    let read = format!("read {backups} backups and {segments} segments of {id}");
    if damaged > 0 {
        return Err(Kind::RepositoryDamaged.error(format!("{read}; damaged: {damaged}")));
    }
    print_line(&format!("{read}; all are intact"));
    Ok(())
}

async fn delete_backup(Opened { id: history, repository }: &Opened, id: &str, yes: bool) -> Result<()> {
    let refuse = |why: &str| {
        Err(Kind::InvalidSettings.error(format!("{history} {why}; baton repository list shows its backups")))
    };
    let mut catalog = inventory::outline(repository).await?;
    let was_current = catalog.plans(&Target::Latest).is_ok();
    catalog.backups.retain(|entry| entry.manifest.id != id);
    if !inventory::backup_ids(repository).await?.iter().any(|it| it == id && !catalog.unfinished.contains(it)) {
        return refuse(&format!("has no backup with the ID {id}"));
    }
    if was_current && catalog.plans(&Target::Latest).is_err() {
        return refuse(
            "has no other backup that leads to its latest state, so make one first, or delete the whole history",
        );
    }
    if yes {
        prune::backup(repository, id).await?;
    }
    report_deletion(&format!("backup {id} of {history}"), yes);
    Ok(())
}

async fn delete_history(place: Place, yes: bool) -> Result<()> {
    let (named, (prefix, own)) = (place.history.clone(), place.open()?);
    let Opened { id, repository } = histories::open(&prefix, named.as_deref()).await?;
    let head = match head::read(&repository).await {
        Err(error) if error.kind == Kind::RepositoryDamaged => None,
        head => head?,
    };
    if own.as_ref() == Some(&id) || head.is_some_and(|it| it.end.until > Timestamp::now() - ACTIVE) {
        let message =
            format!("{id} belongs to a running archiver, or has had one in the last 15 minutes; it is not deleted");
        return Err(Kind::InvalidSettings.error(message));
    }
    if yes {
        prune::history(&repository).await?;
    }
    report_deletion(&format!("the history {id} with all its backups and its archive"), yes);
    Ok(())
}

fn report_deletion(what: &str, done: bool) {
    print_line(&if done { format!("deleted {what}") } else { format!("would delete {what}; add --yes to do that") });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_are_split_into_location_and_prefix() {
        let split = |url| parse(url, None).ok().map(|(location, prefix)| format!("{} {prefix}", location.url()));
        assert_eq!(split("s3://backups/mysql/shop/").unwrap(), "s3://backups mysql/shop");
        assert_eq!(split("az://account/backups/shop").unwrap(), "az://account/backups shop");
        assert_eq!(split("/mnt/backups").unwrap(), "/mnt/backups ");
        assert_eq!(["az://account", "s3://", "ftp://host"].map(split), [None, None, None]);
    }
}
