//! Starts and stops the work that must run only on the primary: scheduled events, and feeds (replication channels from
//! a source outside the cluster).

use std::{collections::BTreeSet, slice, time::Duration};

use tokio::time::Instant;

use super::{
    super::{
        definition::Definition,
        dialect::{
            change::{self, Repoint, Threads},
            events as event_sql,
            events::Status,
            promotion,
        },
        events,
        options::Account,
        session::Session,
    },
    context::{ActionContext, Failed},
    remaining_ms,
};
use baton_core::model::{
    id::ServerAddr,
    observation::{Channel, EventName, Events, Observation},
    snapshot::workload::feed,
};

/// Part of the action's time budget that is reserved for turning `super_read_only` back on.
const READ_ONLY_RESERVE: Duration = Duration::from_millis(500);
/// Longest time that a fence or a switchover spends on disabling scheduled events.
const DEMOTE_EVENTS: Duration = Duration::from_millis(300);

impl ActionContext<'_> {
    pub(super) async fn start_feed(&mut self, source: &ServerAddr) -> Result<(), Failed> {
        let observed = self.writable().await?;
        let name = match feed(&observed, source) {
            Some(prepared) => self.checked_feed(source, prepared)?,
            None => self.create_feed(source, &observed).await?,
        };
        let start = change::start(self.version(), Threads::Both, Some(slice::from_ref(&name)), None);
        self.execute("START REPLICA for the external channel", &start).await
    }

    /// Returns the name of an existing channel for the feed from the external server `source`. Fails if that channel
    /// could import different data than the original feed did.
    fn checked_feed(&self, source: &ServerAddr, prepared: &Channel) -> Result<String, Failed> {
        let original = self.inventory().feed(source);

        // A rolled-back switchover has stopped the original channel.
        let is_original = self.inventory().feed_server(source).as_ref() == Some(self.addr);
        let reason = match original {
            _ if is_original => return Ok(prepared.name.clone()),
            _ if !prepared.auto_position => "does not use GTID auto-positioning",
            Some(original) if original.filters != prepared.setup.filters => {
                "has different replication filters than the channel on the old primary"
            }
            _ => return Ok(prepared.name.clone()),
        };
        Err(Failed::Precondition(format!(
            "{} {reason}; fix the channel and run START REPLICA for it",
            prepared.label()
        )))
    }

    /// Probes the server, and fails if it has stopped being the primary since the action was planned.
    async fn writable(&mut self) -> Result<Box<Observation>, Failed> {
        let observed = self.quick_probe().await?;
        if observed.settings.writable() {
            Ok(observed)
        } else {
            Err(Failed::Precondition("the server is no longer writable".to_owned()))
        }
    }

    /// Creates a stopped copy of the old primary's replication channel from the external server `source`, and returns
    /// its name.
    async fn create_feed(&mut self, source: &ServerAddr, observed: &Observation) -> Result<String, Failed> {
        let version = self.version();
        let cannot = |why: &str| {
            Failed::Precondition(format!(
                "failed to recreate the replication channel from the external source {source}: {why}; \
                 create it with CHANGE REPLICATION SOURCE TO"
            ))
        };
        let working = self.inventory().feed(source);
        let original = working.or_else(|| self.inventory().stopped_feed(source));
        let original = original.ok_or_else(|| cannot("Baton never read the configuration of the original channel"))?;
        if !original.auto_position {
            return Err(cannot("the original channel does not use GTID auto-positioning"));
        }
        let account = self
            .feed_account(&original)
            .ok_or_else(|| cannot("Baton cannot read the password of the original channel"))?;
        let config = Repoint {
            channel: self.free_channel_name(observed, &original.name, "feed")?,
            live: false,
            source: source.clone(),
            tls: original.tls.clone(),
            heartbeat_ms: observed.settings.net_timeout_s.max(1) * 500,
            connect_retry_s: original.connect_retry_s,
            retry_count: original.retry_count,
        };
        let mut texts = vec![change::configure(version, &config, Some(account.credentials()), &original.all_options())];
        texts.extend(change::filters(version, &config.channel, &original.filters));
        let created = self
            .execute("CHANGE REPLICATION SOURCE for the external channel", &texts.join("; "))
            .await
            .map_err(Failed::without_secrets);
        // A copy of the channel with other filters would import other data, so it must not stay where it could be
        // started.
        let copy = self.quick_probe().await?;
        if feed(&copy, source).is_some_and(|channel| created.is_err() || channel.setup.filters != original.filters) {
            self.execute(
                "RESET REPLICA ALL for the external channel",
                &change::reset_replica(version, &config.channel),
            )
            .await?;
            created?;
            return Err(cannot(&format!(
                "this server lacks the replication filters of the original channel ({})",
                original.filters
            )));
        }
        created.map(|()| config.channel)
    }

    /// Returns the account for a channel from outside the cluster: its stored one, or else the Secret's replication
    /// account if the channel logs in as the same user.
    fn feed_account(&self, original: &Definition) -> Option<Account> {
        let stored =
            original.password().map(|password| Account { user: original.user.clone(), password: password.clone() });
        stored.or_else(|| self.options.replication.clone().filter(|account| account.user == original.user))
    }

    pub(super) async fn release_feed(&mut self, source: &ServerAddr) -> Result<(), Failed> {
        let observed = self.quick_probe().await?;
        let Some(channel) = feed(&observed, source) else { return Ok(()) };
        let stop = change::stop(self.version(), Threads::Both, Some(slice::from_ref(&channel.name)));
        self.execute("STOP REPLICA for the external channel", &stop).await?;
        if observed.setup.portable_channels.contains(&channel.name) {
            self.execute(
                "RESET REPLICA ALL for the external channel",
                &change::reset_replica(self.version(), &channel.name),
            )
            .await?;
        }
        Ok(())
    }

    /// Stops the feeds (channels from outside the cluster) of a primary that is being replaced. Their appliers ignore
    /// `read_only`.
    pub(super) async fn stop_feeds(&mut self) -> Result<(), Failed> {
        if self.own_channels.is_none() {
            return Ok(());
        }
        let observed = self.quick_probe().await?;
        let is_primary = self.scope.primary.as_ref() == Some(self.addr);
        let feeds =
            |channel: &&Channel| is_primary || channel.source.as_ref().is_some_and(|it| self.scope.feeds.contains(it));
        let names: Vec<_> = observed.outside.active().filter(feeds).map(|channel| channel.name.clone()).collect();
        if names.is_empty() {
            return Ok(());
        }
        // An applier in the middle of a transaction needs its receiver to finish it.
        for which in [Threads::Applier, Threads::Receiver] {
            self.execute("STOP REPLICA for the external channel", &change::stop(self.version(), which, Some(&names)))
                .await?;
        }
        Ok(())
    }

    pub(super) async fn restore_events(&mut self, wanted: &Events) -> Result<(), Failed> {
        self.writable().await?;
        let changes = [(&wanted.enabled, Status::Enabled), (&wanted.disabled, Status::Disabled)];
        let altered = self.alter_events(Status::ReplicaSideDisabled, &changes, self.until).await;
        if wanted.scheduler {
            self.execute("SET GLOBAL event_scheduler = ON", &event_sql::scheduler(true)).await?;
        }
        altered
    }

    pub(super) async fn disable_events(&mut self, names: &BTreeSet<EventName>) -> Result<(), Failed> {
        let version = self.version();
        let observed = self.quick_probe().await?;
        if observed.settings.writable() {
            return Err(Failed::Precondition(
                "scheduled events were not disabled because the server is writable".to_owned(),
            ));
        }
        let until = self.until.checked_sub(READ_ONLY_RESERVE).unwrap_or(self.until);
        let changes = [(names, Status::ReplicaSideDisabled)];
        if !observed.settings.super_read_only {
            return self.alter_events(Status::Enabled, &changes, until).await;
        }
        // An overdue event with a privileged definer would write as soon as super_read_only is off.
        if observed.setup.events.scheduler {
            self.execute("SET GLOBAL event_scheduler = OFF", &event_sql::scheduler(false)).await?;
        }
        self.execute("SET GLOBAL super_read_only = OFF", promotion::administrators_only(version)).await?;
        let altered = self.alter_events(Status::Enabled, &changes, until).await;
        self.execute("making the server read-only", &promotion::read_only(version)).await?;
        altered
    }

    /// Disables the scheduled events of a primary that is being replaced, on versions without `super_read_only`. There,
    /// `read_only` does not stop an event with a privileged definer. A failure does not block the recovery, because a
    /// later reconcile pass tries again.
    pub(super) async fn demote_events(&mut self) {
        let survey =
            self.main.cache.check_results.survey.clone().filter(|_| self.scope.primary.as_ref() == Some(self.addr));
        let Some(survey) = survey.filter(|survey| survey.events.scheduler && !self.version().has_super_read_only())
        else {
            return;
        };
        let until = self.until.min(Instant::now() + DEMOTE_EVENTS);
        let changes = [(&survey.events.enabled, Status::ReplicaSideDisabled)];
        let altered = tokio::time::timeout_at(until, self.alter_events(Status::Enabled, &changes, until)).await;
        if !matches!(altered, Ok(Ok(()))) {
            tracing::warn!(server = %self.addr, result = ?altered, "failed to disable the old primary's events");
        }
    }

    async fn alter_events(
        &self,
        from: Status,
        changes: &[(&BTreeSet<EventName>, Status)],
        until: Instant,
    ) -> Result<(), Failed> {
        if changes.iter().all(|(names, _)| names.is_empty()) {
            return Ok(());
        }
        let connect = Session::connect(self.addr, self.options, &self.slot.known, "baton/events", remaining_ms(until));
        let session = Box::pin(connect).await.map_err(Failed::Writer)?;
        Box::pin(events::alter(session, from, changes, until)).await.map_err(|error| match error.code {
            Some(_) => Failed::Refused("ALTER EVENT", error),
            None => Failed::Writer(error),
        })
    }
}
