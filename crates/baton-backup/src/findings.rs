//! Findings record what GTID sets cannot show: a backup that failed its restore test, or a break after which the
//! archive lacks changes. The object's name holds the whole finding, so that one listing reads them all.

use jiff::{SignedDuration, Timestamp};
use serde_json::json;

use crate::{
    Result,
    format::{self, FINDINGS, FORMAT},
    repository::Repository,
};

const REJECTED: &str = "rejected";

/// A reason to trust backups less than their manifests say.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Finding {
    /// The backup with this ID has failed its test.
    Rejected(String),
    /// The earlier backups and the archive do not restore later times exactly.
    Break {
        /// The backups whose IDs sort before this text are affected.
        before: String,
        /// The last time that the affected backups restore exactly.
        after: Timestamp,
        /// UUID of the server that has the changes, if its replicas lack them.
        only_on: Option<String>,
    },
}

impl Finding {
    /// Returns a break that affects every backup that has started by now.
    pub fn now(after: Timestamp, only_on: Option<String>) -> Self {
        Self::Break { before: format::id_start(Timestamp::now() + SignedDuration::from_secs(1)), after, only_on }
    }

    pub(crate) fn name(&self) -> String {
        match self {
            Self::Rejected(id) => format!("{id}_{REJECTED}.json"),
            Self::Break { before, after, only_on } => {
                let server = only_on.as_ref().map(|uuid| format!("_{uuid}")).unwrap_or_default();
                format!("{before}_{}{server}.json", after.as_microsecond())
            }
        }
    }

    fn parse(name: &str) -> Option<Self> {
        let mut fields = name.strip_suffix(".json")?.split('_');
        let id = fields.next()?.to_owned();
        Some(match fields.next()? {
            REJECTED => Self::Rejected(id),
            time => {
                let after = Timestamp::from_microsecond(time.parse().ok()?).ok()?;
                Self::Break { before: id, after, only_on: fields.next().map(str::to_owned) }
            }
        })
    }

    /// Stores the finding. `reason` is a description for users. It is not encrypted, so it must not reveal any data.
    pub async fn store(&self, repository: &Repository, reason: &str) -> Result<()> {
        tracing::warn!(finding = self.name(), reason, "recording a finding in the repository");
        repository.write(&format!("{FINDINGS}/{}", self.name()), &json!({ "format": FORMAT, "reason": reason })).await
    }
}

/// Returns the findings of a history, oldest first.
pub async fn list(repository: &Repository) -> Result<Vec<Finding>> {
    let (mut all, mut pages) = (Vec::new(), repository.pages(FINDINGS, ""));
    while let Some(page) = pages.next().await? {
        all.extend(page.iter().filter_map(|(name, _)| Finding::parse(name)));
    }
    Ok(all)
}
