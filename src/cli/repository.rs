//! `baton repository`: reads a backup repository directly, also when its cluster no longer exists.

use std::{fs, path::PathBuf, process::ExitCode};

use clap::{Args, Subcommand};

use super::{fail, instance::block_on, print_line};
use crate::{
    backup::{
        Kind, Result,
        catalog::Range,
        drops, inventory,
        repository::{Repository, Settings},
        store::Location,
    },
    core::instances::protocol::Password,
    jobs::archive::Saved,
};

#[derive(Debug, Subcommand)]
pub(super) enum Command {
    /// List the histories with their backups, and the times to which each can be restored.
    List(Place),
    /// Find the transactions that dropped or truncated a table, newest first. The exit code is 1 if there is none.
    FindDrop {
        /// DATABASE.TABLE, or the name of a table or database. Default: any.
        name: Option<String>,
        /// Maximum number of transactions to print.
        #[arg(long, default_value_t = 5)]
        limit: usize,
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
    /// URL of an S3 service other than AWS.
    #[arg(long)]
    endpoint: Option<String>,
    /// File with the age key of an encrypted repository.
    #[arg(long)]
    key_file: Option<PathBuf>,
    /// ID of the history. Default: all for list, and the only one for find-drop.
    #[arg(long)]
    history: Option<String>,
    /// File with the settings that the archiver has saved, in place of the other flags.
    #[arg(long, env = "BATON_REPOSITORY_FILE", hide = true)]
    repository_file: Option<PathBuf>,
}

impl Place {
    /// Returns the repository and the named history.
    fn open(self) -> Result<(Repository, Option<String>)> {
        let read = |path: &PathBuf| {
            let failed = |error| Kind::InvalidSettings.error(format!("failed to read {}: {error}", path.display()));
            fs::read_to_string(path).map_err(failed)
        };
        let Some(url) = &self.url else {
            let text = read(&self.repository_file.unwrap_or_default())?;
            let invalid = |_| Kind::InvalidSettings.error("the saved settings of the repository are invalid");
            let saved: Saved = serde_json::from_str(&text).map_err(invalid)?;
            return Ok((Repository::open(&saved.repository)?, self.history.or(Some(saved.history))));
        };
        let (location, prefix) = parse(url, self.endpoint)?;
        let identity = self.key_file.as_ref().map(read).transpose()?.map(Password);
        Ok((Repository::open(&Settings { location, prefix, credentials: None, identity })?, self.history))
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
        ("gs", Some(bucket)) => Location::Gcs(bucket),
        ("az", Some(account)) if let Some(container) = parts.next() => Location::Azure { account, container },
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
            Command::FindDrop { name, limit, place } => find_drop(place, name.as_deref(), limit).await,
        }
    };
    match block_on(Box::pin(work)).unwrap_or_else(|error| Err(error.into())) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => fail(&error.message, 1),
    }
}

async fn list(place: Place) -> Result<()> {
    let (repository, named) = place.open()?;
    let mut histories = repository.histories().await?;
    if named.is_some() || histories.is_empty() {
        histories = vec![repository.choose_history(named.as_deref()).await?];
    }
    for history in histories {
        let catalog = inventory::load(&repository.history(&history)).await?;
        print_line(&format!("history {history}"));
        for Range { from, until } in catalog.ranges().into_iter().filter_map(Range::seconds) {
            print_line(&format!("  restorable from {from} to {until}"));
        }
        for entry in &catalog.backups {
            let (backup, mib) = (&entry.manifest, entry.bytes.div_ceil(1 << 20));
            print_line(&format!("  backup {} ({}), MySQL {}, {mib} MiB", backup.id, backup.name, backup.version));
        }
        catalog.flaws().iter().for_each(|flaw| print_line(&format!("  warning: {flaw}")));
    }
    Ok(())
}

async fn find_drop(place: Place, name: Option<&str>, limit: usize) -> Result<()> {
    let (all, named) = place.open()?;
    let repository = all.history(&all.choose_history(named.as_deref()).await?);
    let found = drops::find(&repository, &inventory::load(&repository).await?, name, limit).await?;
    if found.is_empty() {
        let message = format!(
            "the archive has no DROP or TRUNCATE of {}; a statement is archived one interval after its commit",
            name.unwrap_or("any table")
        );
        return Err(Kind::TargetUnreachable.error(message));
    }
    for one in found {
        let database = if one.database.is_empty() { String::new() } else { format!("USE {}; ", one.database) };
        print_line(&format!("{}  {:.3}  {database}{}", one.gtid, one.time, one.statement));
    }
    Ok(())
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
