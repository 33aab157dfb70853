//! Starts and stops the replication threads of this cluster's channels. `START REPLICA` is given an account if the
//! channel has no usable one.

use super::{
    super::{
        definition::Definition,
        dialect::change::{self, Threads},
        login,
        options::Account,
    },
    context::{ActionContext, Failed},
};
use baton_core::model::observation::{Channel, Receiver};

impl ActionContext<'_> {
    /// The statement that stops threads of this cluster's channels.
    pub(super) fn stop_statement(&self, which: Threads) -> String {
        change::stop(self.version(), which, self.own_channels.as_deref())
    }

    pub(super) async fn stop_threads(&mut self, which: Threads) -> Result<(), Failed> {
        let label = match which {
            Threads::Receiver => "STOP REPLICA IO_THREAD",
            Threads::Applier => "STOP REPLICA SQL_THREAD",
            Threads::Both => "STOP REPLICA",
        };
        self.execute_thread_statement(label, &self.stop_statement(which)).await
    }

    pub(super) async fn start_threads(&mut self, which: Threads) -> Result<(), Failed> {
        let label = match which {
            Threads::Receiver => "START REPLICA IO_THREAD",
            Threads::Applier => "START REPLICA SQL_THREAD",
            Threads::Both => "START REPLICA",
        };
        let account = if which == Threads::Applier { None } else { self.start_account().await? };
        let text = change::start(
            self.version(),
            which,
            self.own_channels.as_deref(),
            account.as_ref().map(Account::credentials),
        );
        let started = self.execute_thread_statement(label, &text).await;
        if account.is_some() { started.map_err(Failed::without_secrets) } else { started }
    }

    /// Executes a statement that starts or stops replication threads. It succeeds on a server without a channel.
    pub(super) async fn execute_thread_statement(&mut self, label: &'static str, text: &str) -> Result<(), Failed> {
        match self.execute(label, text).await {
            // The thread is already running or stopped, which MariaDB and old MySQL versions report as an error.
            Err(Failed::Refused(_, error)) if matches!(error.code, Some(1199 | 1254 | 1255)) => Ok(()),
            // The error number for "replication is not configured" varies by version, so check for channels instead.
            Err(Failed::Refused(_, _)) if self.probe().await?.channels.is_empty() => Ok(()),
            other => other,
        }
    }

    /// Returns the definitions of this cluster's channels, as last read from the server's configuration.
    fn own_definitions(&self) -> Vec<&Definition> {
        let channels = self.main.cache.check_results.survey.iter().flat_map(|survey| &survey.channels);
        channels.filter(|channel| !self.scope.is_outside(self.addr, &channel.name, channel.source.as_ref())).collect()
    }

    /// Returns the account for a receiver that cannot use a stored one. In order of preference: the Secret's account if
    /// a server accepts it, an account read from another replica, or the Secret's account unverified.
    fn fallback_account(&self) -> Option<Account> {
        let secret = self.options.replication.as_ref().filter(|account| login::fits(account, self.version()));
        let inventory = self.inventory();
        let accepted = secret.filter(|account| inventory.is_accepted(account)).cloned();
        accepted.or_else(|| inventory.replica_account().as_deref().cloned()).or_else(|| secret.cloned())
    }

    /// Whether the channel's stored replication password was changed on the source after the receiver connected.
    fn stored_password_is_outdated(&self) -> bool {
        let inventory = self.inventory();
        let outdated = |channel: &&Definition| {
            let stored = Account { user: channel.user.clone(), password: channel.password()?.clone() };
            Some(
                inventory.trial(channel.source.as_ref()?, &stored)?.refusal.is_some()
                    && !inventory.is_accepted(&stored),
            )
        };
        let replaced = self.options.replication.as_ref().is_some_and(|secret| inventory.is_accepted(secret));
        replaced && self.own_definitions().iter().any(|channel| outdated(channel) == Some(true))
    }

    /// Returns whether `START REPLICA` should run without an account, either because the stored one is known to work or
    /// because no other is available.
    fn starts_without_account(&self) -> bool {
        let own = self.own_definitions();
        let stored =
            !own.is_empty() && own.iter().all(|channel| channel.stored.is_some() && !channel.lacks_stored_account());
        self.is_mariadb() || stored && !self.stored_password_is_outdated() || self.fallback_account().is_none()
    }

    /// Returns the account to pass to `START REPLICA`, if one is needed. A stopped channel shows an empty user if it
    /// has no stored account.
    async fn start_account(&mut self) -> Result<Option<Account>, Failed> {
        if self.starts_without_account() {
            return Ok(None);
        }
        let observed = self.quick_probe().await?;
        let forgotten = observed.channels.iter().any(|channel| channel.setup.user.as_deref() == Some(""));
        Ok(self.fallback_account().filter(|_| forgotten || self.stored_password_is_outdated()))
    }

    /// Fails if a receiver is known not to start again once it is stopped.
    pub(super) fn check_restartable(&self) -> Result<(), Failed> {
        if self.own_definitions().iter().any(|channel| channel.lacks_stored_account())
            && self.fallback_account().is_none()
        {
            let reason = "cannot restart the receiver thread: its account was passed to START REPLICA and is not \
                 stored; set replication-username and replication-password in the credentials Secret";
            return Err(Failed::Precondition(reason.to_owned()));
        }
        Ok(())
    }

    /// Stops the receivers. MariaDB discards its relay logs when a thread starts while both are stopped, so an applier that a user
    /// stopped is started while the receiver still runs.
    pub(super) async fn stop_receiver(&mut self) -> Result<(), Failed> {
        if self.is_mariadb() {
            let observed = self.probe().await?;
            let idle = |channel: &Channel| !channel.applier_running && channel.applier_error.is_none();
            if observed.channels.iter().any(|channel| idle(channel) && channel.receiver != Receiver::Stopped) {
                self.start_threads(Threads::Applier).await?;
            }
        }
        self.stop_threads(Threads::Receiver).await
    }

    /// Restarts the receivers. On MySQL both statements are sent in one batch, so that an operator crash in between
    /// cannot leave the receivers stopped. On MariaDB a single batch could discard relay logs.
    pub(super) async fn restart_receiver(&mut self) -> Result<(), Failed> {
        self.check_restartable()?;
        if self.is_mariadb() {
            self.stop_receiver().await?;
            // Apply the relay logs first. MariaDB may fetch unapplied transactions again when the receiver starts, and
            // the source may be gone by then.
            self.wait_drained().await?;
            return self.start(Threads::Receiver).await;
        }
        self.restart_receiver_with(&[]).await
    }

    /// Stops the receivers of a MySQL server, executes `changes` and starts the receivers, in one batch.
    pub(super) async fn restart_receiver_with(&mut self, changes: &[String]) -> Result<(), Failed> {
        let account = self.fallback_account().filter(|_| self.stored_password_is_outdated());
        let start = change::start(
            self.version(),
            Threads::Receiver,
            self.own_channels.as_deref(),
            account.as_ref().map(Account::credentials),
        );
        let text = [&[self.stop_statement(Threads::Receiver)], changes, &[start]].concat().join("; ");
        self.execute_thread_statement("the restart of the receiver thread", &text)
            .await
            .map_err(Failed::without_secrets)?;
        if account.is_none() && self.start_account().await?.is_some() {
            // The channel lost its unstored account when it stopped. The receiver may still be running and failing to
            // log in, so stop it before starting it with an account.
            self.stop_threads(Threads::Receiver).await?;
            self.start_threads(Threads::Receiver).await?;
        }
        Ok(())
    }

    /// Starts replication threads, unless that would discard unapplied relay logs.
    pub(super) async fn start(&mut self, which: Threads) -> Result<(), Failed> {
        self.keep_relay_logs(false).await?;
        self.start_threads(which).await
    }

    /// Fails if MariaDB would discard unapplied transactions, which happens when a thread starts while both are
    /// stopped. `restart` means that the caller stops the receivers first. An applier that failed with an error stays
    /// stopped in that case.
    pub(super) async fn keep_relay_logs(&mut self, restart: bool) -> Result<(), Failed> {
        if !self.is_mariadb() {
            return Ok(());
        }
        let observed = self.probe().await?;
        let discards = |channel: &Channel| {
            let stopped = channel.receiver == Receiver::Stopped || restart && channel.applier_error.is_some();
            stopped && !channel.applier_running && !channel.drained(&observed.executed)
        };
        if observed.channels.iter().any(discards) {
            let reason = "the applier thread is stopped, and MariaDB would discard the unapplied relay log if a \
                 replication thread were started";
            return Err(Failed::Precondition(reason.to_owned()));
        }
        Ok(())
    }
}
