//! Chooses among the histories below a prefix. A history is the directory with one cluster's backups and archive.

use crate::{
    Kind, Result,
    catalog::Catalog,
    format::{self, History},
    locate,
    plan::Target,
    protocol::OwnBackups,
    repository::Repository,
};

/// Maximum number of histories that an error lists.
const LISTED_MAX: usize = 8;

impl Repository {
    /// Returns the IDs of the histories that have a directory of backups.
    pub async fn histories(&self) -> Result<Vec<String>> {
        let mut found = Vec::new();
        for id in self.directories("").await? {
            if !self.history(&id).directories(format::BACKUPS).await?.is_empty() {
                found.push(id);
            }
        }
        Ok(found)
    }

    /// Returns the history `wanted`, or else the only one.
    ///
    /// # Errors
    /// There is no such history, or there are several and none is named.
    pub async fn choose_history(&self, wanted: Option<&str>) -> Result<String> {
        let (all, place) = (self.histories().await?, self.place(""));
        let fitting: Vec<_> = all.iter().filter(|id| wanted.is_none_or(|wanted| wanted == *id)).collect();
        if let [only] = fitting.as_slice() {
            return Ok((*only).clone());
        }
        let mut listed = Vec::new();
        for id in all.iter().take(LISTED_MAX) {
            let history = self.history(id).read::<History>(format::HISTORY).await.ok().flatten();
            listed.push(
                history.map_or_else(|| id.clone(), |it| format!("{id} ({}, created {})", it.cluster, it.created)),
            );
        }
        let listed = listed.join(", ") + if all.len() > LISTED_MAX { ", and more" } else { "" };
        Err(Kind::TargetUnreachable.error(match wanted {
            _ if all.is_empty() => format!("{place} has no backups; check the bucket and the prefix"),
            Some(wanted) => format!("{place} has no backups of the history {wanted}; its histories are {listed}"),
            None => format!("several clusters have backups in {place}; name one of these histories: {listed}"),
        }))
    }

    /// Writes `history.json` for `history`, unless this directory already belongs to that cluster.
    ///
    /// # Errors
    /// A request fails, or the directory belongs to another cluster.
    pub async fn claim(&self, history: &History) -> Result<()> {
        match self.read::<History>(format::HISTORY).await {
            Ok(Some(stored)) if stored.uid == history.uid => Ok(()),
            Ok(Some(stored)) => Err(Kind::InvalidSettings.error(format!(
                "{} belongs to the cluster {}; use another prefix",
                self.place(""),
                stored.cluster
            ))),
            Err(error) if error.kind != Kind::RepositoryDamaged => Err(error),
            _ => self.write(format::HISTORY, history).await,
        }
    }
}

/// A history with its directory.
#[derive(Debug, Clone)]
pub struct Opened {
    /// ID of the history.
    pub id: String,
    /// Its directory.
    pub repository: Repository,
}

/// Returns the history at `prefix`, if `prefix` is itself the directory of a history.
pub async fn itself(prefix: &Repository) -> Result<Option<Opened>> {
    let inside = prefix.directories("").await?.iter().any(|name| name == format::BACKUPS);
    let history = if inside { prefix.read::<History>(format::HISTORY).await? } else { None };
    Ok(history.map(|history| Opened { id: history.id, repository: prefix.clone() }))
}

/// Opens the history `wanted`, or else the only one.
///
/// # Errors
/// There is no such history, or there are several and none is named.
pub async fn open(prefix: &Repository, wanted: Option<&str>) -> Result<Opened> {
    if let Some(own) = itself(prefix).await?.filter(|own| wanted.is_none_or(|wanted| wanted == own.id)) {
        return Ok(own);
    }
    let id = match wanted {
        // A history that has no backup yet can still be searched or deleted.
        Some(id) if prefix.directories("").await?.iter().any(|found| found == id) => id.to_owned(),
        _ => prefix.choose_history(wanted).await?,
    };
    Ok(Opened { repository: prefix.history(&id), id })
}

/// Returns the histories of the clusters that had this name in any namespace, newest first.
async fn named(prefix: &Repository, name: &str) -> Result<Vec<History>> {
    let mut found = Vec::new();
    for id in prefix.directories("").await? {
        if id.rsplit_once('-').is_some_and(|(start, _)| start == name) {
            let repository = prefix.history(&id);
            match repository.read::<History>(format::HISTORY).await? {
                Some(history) => found.push(History { id, ..history }),
                None if repository.directories(format::BACKUPS).await?.is_empty() => {}
                None => return Err(repository.damaged(format::HISTORY, "is missing")),
            }
        }
    }
    found.sort_by_key(|history| std::cmp::Reverse(history.created));
    Ok(found)
}

/// Returns the newest history with the same namespace and cluster name as the history `id`, unless that is `id` itself.
pub async fn successor(prefix: &Repository, id: &str) -> Result<Option<History>> {
    let all = match named(prefix, id.rsplit_once('-').unwrap_or_default().0).await {
        Err(error) if error.kind == Kind::RepositoryDamaged => return Ok(None),
        all => all?,
    };
    let Some(own) = all.iter().find(|history| history.id == id) else { return Ok(None) };
    Ok(all.iter().find(|history| history.cluster == own.cluster).filter(|newest| newest.id != id).cloned())
}

/// The chain of histories that a restore of a cluster's latest state reads.
#[derive(Debug, Default)]
pub struct Lineage {
    /// The histories, oldest first. Empty if the cluster has never had a backup. The first has backups. Each later one
    /// was restored from the one before it, and ended before its own first backup.
    pub histories: Vec<(Opened, Catalog)>,
    /// IDs of the later histories that have an archive, but neither a backup nor an origin.
    pub unusable: Vec<String>,
}

/// Finds the histories that a restore of a cluster's latest state reads.
///
/// # Errors
/// A request fails, or the history with the backups is not below the prefix.
pub async fn lineage(prefix: &Repository, namespace: &str, name: &str) -> Result<Lineage> {
    let (cluster, mut lineage) = (format!("{namespace}/{name}"), Lineage::default());
    for History { id, origin, .. } in named(prefix, name).await?.into_iter().filter(|it| it.cluster == cluster) {
        let repository = prefix.history(&id);
        let catalog = locate::near(&repository, &Target::Latest, &[]).await?;
        let is_base = !catalog.backups.is_empty() || !catalog.damage.is_empty();
        if is_base || origin.is_some() && !catalog.spans.is_empty() {
            lineage.histories.insert(0, (Opened { id, repository }, catalog));
        } else if !catalog.spans.is_empty() {
            lineage.unusable.push(id);
        }
        if is_base {
            return Ok(lineage);
        }
    }
    if let Some((Opened { id, .. }, _)) = lineage.histories.first() {
        let message =
            format!("the history {id} has no backup, and the one that it was restored from is not below this prefix");
        return Err(Kind::TargetUnreachable.error(message));
    }
    Ok(lineage)
}

/// Checks that a new cluster does not pass over the latest state of an earlier one with its namespace and name. Git
/// keeps `spec.restore` and `spec.import` long after they have run, and applies them again after a disaster.
///
/// `source` is the history that a restore reads, or `None` for an import.
///
/// # Errors
/// A request fails, or that state is in another history than `source`.
pub async fn require_latest(own: &OwnBackups, source: Option<&str>) -> Result<()> {
    let OwnBackups { repository, namespace, name, history } = own;
    let field = if source.is_some() { "restore" } else { "import" };
    let read = async { lineage(&Repository::open(repository)?, namespace, name).await };
    let found = Box::pin(read).await.map_err(|error| {
        error.kind.error(format!(
            "the repository in spec.backup may have backups of an earlier {namespace}/{name}: {error}; let the first pod \
             read it, or add spec.backup only after the {field}"
        ))
    })?;
    match found.histories.last() {
        Some((Opened { id, .. }, _)) if id != history && Some(id.as_str()) != source => {
            Err(Kind::TargetUnreachable.error(format!(
                "the repository in spec.backup has the latest data of an earlier {namespace}/{name} in the history {id}, \
                 which spec.{field} does not read; to get that data, delete the MysqlCluster, and apply it with \
                 spec.backup.autoRestore and without spec.{field}; to {field} anyway, give spec.backup an unused prefix"
            )))
        }
        _ => Ok(()),
    }
}

/// Checks that no cluster with this name has backups in another namespace.
///
/// # Errors
/// A request fails, or there are such backups.
pub async fn require_no_namesake(prefix: &Repository, namespace: &str, name: &str) -> Result<()> {
    let cluster = format!("{namespace}/{name}");
    for History { id, cluster: other, .. } in named(prefix, name).await?.into_iter().filter(|it| it.cluster != cluster)
    {
        if !prefix.history(&id).directories(format::BACKUPS).await?.is_empty() {
            return Err(Kind::TargetUnreachable.error(format!(
                "{} has backups of {other}, but none of {cluster}; to restore those, create the cluster with spec.restore \
                 and the history {id}; for an empty database, use another prefix",
                prefix.place("")
            )));
        }
    }
    Ok(())
}
