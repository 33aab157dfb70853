//! Points this cluster's channel of a server at a source, and creates the channel if there is none.

use super::{
    super::{
        definition::{self, Definition},
        dialect::{
            self,
            change::{self, ChannelTls, Repoint, Threads},
        },
        login,
        options::{Account, TlsMode},
        rows::Named,
    },
    context::{ActionContext, Failed},
    remaining_ms,
};
use baton_core::model::{
    gtid::GtidSet,
    id::ServerAddr,
    observation::{Channel, Observation},
    snapshot::scope::is_same_dns_name,
};

/// Timeout of a test login with a replication account that no background check has tested yet, in milliseconds.
const TRIAL_MS: u64 = 500;
/// `ER_ACCESS_DENIED_ERROR`.
const ACCESS_DENIED: u32 = 1045;

impl ActionContext<'_> {
    /// Makes the server replicate from `source`. An existing channel keeps its options, and a new one copies those of
    /// another replica. Fails if the server has a transaction that is not in `within`.
    pub(super) async fn repoint(
        &mut self,
        source: &ServerAddr,
        semi_sync: Option<bool>,
        within: Option<&GtidSet>,
    ) -> Result<(), Failed> {
        let version = self.version();
        let observed = self.quick_probe().await?;
        check_movable(&observed, source, within)?;
        let existing = observed.channels.first();
        let account = self.account_for(source, existing).await?;
        let template = if existing.is_none() { self.inventory().template(source) } else { None };
        let config = self.channel_for(source, &observed, template.as_ref()).await?;
        if config.live {
            self.stop_receiver_only(&observed).await?;
        } else {
            self.stop_drained(&observed).await?;
        }
        if existing.is_none() && self.is_mariadb() {
            self.execute("SET GLOBAL gtid_slave_pos", change::MARIADB_START_AT_OWN_END).await?;
        }
        let options = template.map(|template| template.options).unwrap_or_default();
        let text = change::configure(version, &config, account.as_ref().map(Account::credentials), &options);
        self.execute("CHANGE REPLICATION SOURCE", &text).await.map_err(Failed::without_secrets)?;
        if let Some(names) = self.own_channels.as_mut().filter(|names| names.is_empty()) {
            names.push(config.channel);
        }
        if let Some(on) = semi_sync {
            self.semi_sync_replica(on).await?;
        }
        self.start_threads(if config.live { Threads::Receiver } else { Threads::Both }).await
    }

    /// Returns the replication account to store in the channel, or `None` to keep the current one. A working account is
    /// only replaced by one that `source` accepts.
    async fn account_for(&self, source: &ServerAddr, existing: Option<&Channel>) -> Result<Option<Account>, Failed> {
        let secret = self.options.replication.clone().filter(|account| login::fits(account, self.version()));
        let discovered = self.inventory().replica_account().as_deref().cloned();
        let denied =
            |channel: &Channel| channel.receiver_error.as_ref().is_some_and(|error| error.code == ACCESS_DENIED);
        let works = existing.is_some_and(|channel| channel.setup.user.as_deref() != Some("") && !denied(channel));
        match secret {
            Some(secret) if !works && discovered.is_none() || self.accepts(source, &secret, existing).await => {
                Ok(Some(secret))
            }
            _ if works || discovered.is_none() && existing.is_some() => Ok(None),
            _ if discovered.is_some() => Ok(discovered),
            _ => Err(Failed::Precondition(
                "no replication account is available from this server or from a replica; set valid \
                 replication-username and replication-password keys in the credentials Secret"
                    .to_owned(),
            )),
        }
    }

    async fn accepts(&self, source: &ServerAddr, account: &Account, channel: Option<&Channel>) -> bool {
        // If the channel has no TLS and the user changes, the new user must not require TLS. A login in plaintext would
        // show that, but would expose the password.
        let plaintext = channel.is_some_and(|it| {
            !it.tls && it.setup.user.as_ref().is_some_and(|user| !user.is_empty() && *user != account.user)
        });
        let tried = self.inventory().trial(source, account).map(|trial| trial.refusal.is_none());
        if let Some(accepted) = tried.filter(|accepted| !accepted || !plaintext) {
            return accepted;
        }
        let budget_ms = TRIAL_MS.min(remaining_ms(self.until) / 3);
        let known = super::super::session::ConnectionHints::default();
        let tested = login::test((source, self.version()), account, self.options, &known, budget_ms).await;
        matches!(tested, Ok(Ok(requires_tls)) if !(plaintext && requires_tls))
    }

    async fn channel_for(
        &mut self,
        source: &ServerAddr,
        observed: &Observation,
        template: Option<&Definition>,
    ) -> Result<Repoint, Failed> {
        let existing = observed.channels.first();
        let (tls, template_source) = match existing {
            Some(channel) => self.existing_tls(&channel.name).await?,
            None => (self.new_tls(source, template).await?, template.and_then(|template| template.source.clone())),
        };
        let source = if tls.on && tls.verify {
            self.certified_address(source, template_source.as_ref())
        } else {
            source.clone()
        };
        let source = self.inventory().scope.replication_address(&source).clone();
        let host_len_max = self.version().source_host_len_max();
        if source.host().len() > host_len_max {
            return Err(Failed::Precondition(format!(
                "the source host name {} exceeds this server's limit of {host_len_max} characters; \
                 address the source by a shorter name or its IP address",
                source.host()
            )));
        }
        // Use at most half of `replica_net_timeout`. A replica that times out between heartbeats reconnects constantly.
        let default_heartbeat_ms = self.options.heartbeat_ms.min(observed.settings.net_timeout_s.max(1) * 500);
        let wanted_name = template.map(|template| template.name.as_str()).unwrap_or_default();
        Ok(Repoint {
            channel: existing.map_or_else(
                || self.free_channel_name(observed, wanted_name, "baton"),
                |existing| Ok(existing.name.clone()),
            )?,
            live: observed.repoints_live(),
            source,
            tls,
            heartbeat_ms: existing
                .and_then(|channel| channel.heartbeat_interval_ms)
                .filter(|ms| *ms > 0)
                .unwrap_or(default_heartbeat_ms),
            connect_retry_s: existing.map_or(1, |channel| channel.connect_retry_s.max(1)),
            retry_count: existing.map_or(86_400, |channel| channel.retry_count),
        })
    }

    /// Returns a name for a new channel: `wanted` if no channel has it, or else the first free name that begins with
    /// `prefix`.
    pub(super) fn free_channel_name(
        &self,
        observed: &Observation,
        wanted: &str,
        prefix: &str,
    ) -> Result<String, Failed> {
        let channels = || observed.channels.iter().chain(&observed.outside.channels);
        if !self.version().has_channels() && !self.is_mariadb() {
            let taken = channels().next().map(|channel| {
                format!("this server supports only one replication channel and already has {}", channel.label())
            });
            return taken.map_or(Ok(String::new()), |reason| Err(Failed::Precondition(reason)));
        }
        let numbered = (2..channels().count() + 2).map(|number| format!("{prefix}{number}"));
        let mut names = [wanted.to_owned(), prefix.to_owned()].into_iter().chain(numbered);
        Ok(names.find(|name| channels().all(|channel| channel.name != *name)).unwrap_or_default())
    }

    /// The TLS options of a channel, and its source as it is configured.
    async fn existing_tls(&mut self, channel: &str) -> Result<(ChannelTls, Option<ServerAddr>), Failed> {
        let rows = self.query("SHOW REPLICA STATUS", &dialect::probe::channels(self.version())).await?;
        let row = rows.iter().find(|row| definition::name(row) == channel);
        let row = row.ok_or_else(|| {
            Failed::Precondition(format!(
                "replication channel '{channel}' was removed while Baton was changing its source"
            ))
        })?;
        Ok((definition::tls(row), definition::source(row)))
    }

    /// Returns the TLS options for a new channel: those of the template channel if it uses TLS, or else those that
    /// `spec.tls` or the source requires. Without a template, two servers that have had TLS replicate with it.
    async fn new_tls(&mut self, source: &ServerAddr, template: Option<&Definition>) -> Result<ChannelTls, Failed> {
        if let Some(template) = template.filter(|template| template.tls.on) {
            return Ok(template.tls.clone());
        }
        let mode = self.options.tls.mode;
        let verify = matches!(mode, TlsMode::VerifyCa | TlsMode::VerifyIdentity);
        let required = self.inventory().survey(source).is_some_and(|survey| survey.requires_tls);
        // The CA in `spec.tls` is only available to the operator. The replica has to verify its source with its own
        // `ssl_ca` file.
        let ca = if verify { self.query("SELECT @@ssl_ca", dialect::SSL_CA).await? } else { Vec::new() };
        let ca = ca.first().and_then(|row| Named(row).text(&["ssl_ca"])).filter(|ca| !ca.is_empty());
        if verify && ca.is_none() {
            return Err(Failed::Precondition(
                "ssl_ca is not set, so this replica cannot verify its source as spec.tls.mode requires; \
                 set ssl_ca on the server"
                    .to_owned(),
            ));
        }
        let had_tls = template.is_none() && [source, self.addr].iter().all(|it| self.options.tls.is_required(it));
        Ok(ChannelTls {
            on: verify || required || had_tls || mode == TlsMode::Required,
            verify: mode == TlsMode::VerifyIdentity,
            files: ca.map(|ca| ("CA", ca)).into_iter().collect(),
            versions: None,
        })
    }

    /// Returns the source address of a pod for a channel that verifies the host name. A certificate has the pod's DNS
    /// name and not its IP address.
    fn certified_address(&self, source: &ServerAddr, model: Option<&ServerAddr>) -> ServerAddr {
        let name = self.options.tls.names.get(source).map(|name| with_domain_of(name, model.map(ServerAddr::host)));
        name.and_then(|name| ServerAddr::new(&name, source.port()).ok()).unwrap_or_else(|| source.clone())
    }
}

/// Returns a pod's DNS name with the same domain suffix as `model`, which is another pod's name that is known to pass
/// certificate verification.
fn with_domain_of(name: &str, model: Option<&str>) -> String {
    let pod = name.split('.').next().unwrap_or(name);
    let adapted = model.and_then(|model| model.split_once('.')).map(|(_, domain)| format!("{pod}.{domain}"));
    adapted.filter(|adapted| is_same_dns_name(adapted, name)).unwrap_or_else(|| name.to_owned())
}

fn check_movable(observed: &Observation, source: &ServerAddr, within: Option<&GtidSet>) -> Result<(), Failed> {
    let more = within.map_or(0, |set| observed.total().subtract(set).count());
    let reason = match observed.channels.as_slice() {
        _ if more > 0 => {
            format!("cannot replicate from {source}, which lacks {more} transactions that this server has")
        }
        [first, second, ..] => {
            format!(
                "cannot change the replication source: channels {:?} and {:?} both belong to this cluster; \
                 remove one with RESET REPLICA ALL FOR CHANNEL",
                first.name, second.name
            )
        }
        _ => return Ok(()),
    };
    Err(Failed::Precondition(reason))
}

#[cfg(test)]
mod tests {
    use super::with_domain_of;

    #[test]
    fn a_pod_name_is_spelled_like_the_name_that_the_channel_verified() {
        let name = "db-1.db.shop.svc";
        assert_eq!(with_domain_of(name, Some("db-0.db")), "db-1.db");
        assert_eq!(with_domain_of(name, Some("db-0.db.shop.svc.cluster.local")), "db-1.db.shop.svc.cluster.local");
        for other in [Some("10.0.0.1"), Some("primary.example.com"), None] {
            assert_eq!(with_domain_of(name, other), name);
        }
    }
}
