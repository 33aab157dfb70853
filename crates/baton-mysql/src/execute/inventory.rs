//! Cached information about all servers of a cluster, for actions that depend on servers other than their target.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use tokio::time::Instant;

use super::super::{
    account, definition::Definition, login::LoginTest, options::Account, probe::CheckResults, survey::Survey,
};
use baton_core::model::{id::ServerAddr, snapshot::scope::Scope};

/// Maximum number of cached channel definitions.
const DEFINITIONS_MAX: usize = 4096;
/// Time in which a new table is expected to reach every replica.
const REPLICATION_GRACE: Duration = Duration::from_secs(10);

/// The servers and channels that belong to the cluster (its scope), and the results of each server's background checks.
#[derive(Debug, Default)]
pub(crate) struct Inventory {
    pub(crate) scope: Arc<Scope>,
    checks: BTreeMap<ServerAddr, CheckResults>,
    /// The last working definition of each channel, by server and channel name. An entry outlives its channel and its
    /// server. A promoted replica drops its channel just before the old primary needs a similar one, and a dead
    /// primary's feed (its channel from outside the cluster) has to be recreated.
    definitions: BTreeMap<(ServerAddr, String), (Instant, Definition)>,
    /// When a server that lacked the epoch table was first seen with it.
    epoch_table_since: BTreeMap<ServerAddr, Instant>,
    /// When an action last began a full probe of each server.
    pub(crate) full_probe_at: BTreeMap<ServerAddr, Instant>,
}

impl Inventory {
    pub(super) fn note(&mut self, addr: &ServerAddr, checks: CheckResults) {
        let before = self.survey(addr).map(|survey| (survey.at, survey.has_epoch_table));
        if let Some(survey) = checks.survey.as_ref().filter(|survey| before.is_none_or(|(at, _)| at != survey.at)) {
            if survey.has_epoch_table && before.is_some_and(|(_, had_table)| !had_table) {
                self.epoch_table_since.insert(addr.clone(), survey.at);
            }
            for channel in survey.channels.iter().filter(|channel| channel.connected) {
                self.definitions.insert((addr.clone(), channel.name.clone()), (survey.at, channel.clone()));
            }
            while self.definitions.len() > DEFINITIONS_MAX {
                let oldest = self.definitions.iter().min_by_key(|(_, (at, _))| *at).map(|(key, _)| key.clone());
                self.definitions.retain(|key, _| Some(key) != oldest.as_ref());
            }
        }
        self.checks.insert(addr.clone(), checks);
    }

    pub(super) fn keep_only(&mut self, keep: impl Fn(&ServerAddr) -> bool) {
        self.checks.retain(|addr, _| keep(addr));
        self.epoch_table_since.retain(|addr, _| keep(addr));
        self.full_probe_at.retain(|addr, _| keep(addr));
    }

    pub(super) fn checks(&self, addr: &ServerAddr) -> Option<&CheckResults> {
        self.checks.get(addr)
    }

    pub(super) fn survey(&self, addr: &ServerAddr) -> Option<&Survey> {
        self.checks.get(addr)?.survey.as_deref()
    }

    /// Returns an account that a replica currently uses for replication, or else one that a replica used earlier.
    pub(crate) fn replica_account(&self) -> Option<Arc<Account>> {
        account::best(self.checks.values().map(|checks| &checks.account))
    }

    /// Returns the result of the last test login with `account` on a server.
    pub(super) fn trial(&self, addr: &ServerAddr, account: &Account) -> Option<&LoginTest> {
        self.checks.get(addr)?.trials.iter().find(|trial| trial.account == *account)
    }

    /// Returns whether a test login with the replication account `account` succeeded on any server.
    pub(super) fn is_accepted(&self, account: &Account) -> bool {
        self.checks.keys().any(|addr| self.trial(addr, account).is_some_and(|trial| trial.refusal.is_none()))
    }

    fn inside(&self) -> impl Iterator<Item = (&ServerAddr, Instant, &Definition)> {
        let all = self.definitions.iter().map(|((addr, _), (at, channel))| (addr, *at, channel));
        all.filter(|(addr, _, channel)| !self.scope.is_outside(addr, &channel.name, channel.source.as_ref()))
    }

    /// Returns the template for a new channel to `source`: the channel that `source` had as a replica, or else that of
    /// another replica.
    pub(super) fn template(&self, source: &ServerAddr) -> Option<Definition> {
        // Consider current members only. Once a server has left the cluster, its feed is no longer classified as an
        // outside channel.
        let members = self.inside().filter(|(addr, ..)| self.checks.contains_key(*addr));
        members.max_by_key(|(addr, at, _)| (*addr == source, *at)).map(|(.., channel)| channel.clone())
    }

    /// The last working definition of the feed, a replication channel from the external server `source`.
    pub(super) fn feed(&self, source: &ServerAddr) -> Option<Definition> {
        let feeds = self.definitions.values().filter(|(_, channel)| channel.source.as_ref() == Some(source));
        feeds.max_by_key(|(at, _)| *at).map(|(_, channel)| channel.clone())
    }

    /// Returns a stopped channel from the external server `source`, for an operator that started after that feed was
    /// stopped. `None` if such channels differ in their filters, because it is then unknown which one was the feed.
    pub(super) fn stopped_feed(&self, source: &ServerAddr) -> Option<Definition> {
        let channels = self.checks.keys().filter_map(|addr| self.survey(addr)).flat_map(|survey| &survey.channels);
        let mut copies = channels.filter(|channel| channel.source.as_ref() == Some(source));
        let first = copies.next()?;
        copies.all(|other| other.filters == first.filters).then(|| first.clone())
    }

    /// Returns the server on which the replication channel from the external server `source` last worked.
    pub(super) fn feed_server(&self, source: &ServerAddr) -> Option<ServerAddr> {
        let feeds = self.definitions.iter().filter(|(_, (_, channel))| channel.source.as_ref() == Some(source));
        feeds.max_by_key(|(_, (at, _))| *at).map(|((addr, _), _)| addr.clone())
    }

    /// Returns a server whose channel has a `PRIVILEGE_CHECKS_USER`, and whose applier could therefore fail on one of
    /// Baton's own writes. Former channels count too, because an old primary inherits the option when it rejoins.
    pub(super) fn restricted_applier(&self) -> Option<&ServerAddr> {
        let current = self.checks.keys().filter_map(|addr| Some((addr, self.survey(addr)?)));
        let mut current = current.filter(|(_, survey)| survey.channels.iter().any(Definition::is_restricted));
        let mut former =
            self.inside().filter(|(addr, _, channel)| channel.is_restricted() && self.checks.contains_key(*addr));
        current.next().map(|(addr, _)| addr).or_else(|| former.next().map(|(addr, ..)| addr))
    }

    /// Returns a server that lacks the epoch table although `writer` has it, for example after a restore of only the
    /// application's schemas. Its applier would fail on the next epoch row. Servers with replication filters are
    /// ignored, because a filter that dropped the table also drops its rows.
    pub(super) fn without_epoch_table(&self, writer: &ServerAddr) -> Option<&ServerAddr> {
        self.survey(writer).filter(|survey| survey.has_epoch_table)?;
        let expected = |survey: &Survey| {
            self.epoch_table_since.get(writer).is_none_or(|since| survey.at > *since + REPLICATION_GRACE)
        };
        let unfiltered =
            |survey: &Survey| survey.filters.is_empty() && survey.channels.iter().all(|it| it.filters.is_empty());
        let lacks = |survey: &Survey| !survey.has_epoch_table && expected(survey) && unfiltered(survey);
        self.checks.keys().find(|addr| self.survey(addr).is_some_and(lacks))
    }
}
