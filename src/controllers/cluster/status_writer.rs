//! Writes the status of one `MysqlCluster`, by compare-and-swap and only while this process is the leader.
//!
//! The status is written only when its content has changed, and normally at most once a second. Urgent changes, such as
//! a new primary or the end of a recovery, are written sooner.
//!
//! The `MysqlFailover` record reports the progress of a running recovery. Most recoveries finish within two seconds, so
//! the cluster's status is held back for that long and one write then reports the whole result.

use std::{convert::Infallible, sync::Arc, time::Duration};

use jiff::Timestamp;
use kube::{Api, Client};
use tokio::{
    sync::watch,
    time::{Instant, sleep, sleep_until},
};

use super::{
    defaults,
    status::{StatusInput, effective, render, without_instances},
};
use crate::{
    controllers::shared::WritePermits,
    core::model::id::ClusterKey,
    engine::recovery_limiter::RecoveryLimiter,
    k8s::{
        deadline::{CALL, CallError, call},
        status::update_from,
        stored_cluster::{StoredCluster, clusters, parse_spec},
    },
    v1alpha1::{MysqlClusterStatus, mysql_cluster::status::EffectiveSettings},
};

/// Minimum time between two ordinary status writes.
const PACE: Duration = Duration::from_secs(1);
/// Minimum time between a status write and a following urgent one. It lets the several changes of a failover share one
/// write.
const URGENT_PACE: Duration = Duration::from_millis(300);
/// Delay after a failed write, and between two checks of whether this process has become the leader.
const RETRY: Duration = Duration::from_secs(1);
/// Debounce time, so that changes that happen together share one write.
const DEBOUNCE: Duration = Duration::from_millis(100);
/// Time for which status writes are held back after a recovery starts. The recovery raises the epoch by
/// compare-and-swap on the same object, and a conflict with a status write would delay the failover.
const RECOVERY_HOLD: Duration = Duration::from_secs(2);
/// Time for which status writes are held back after the primary stops responding. A failover may start at any moment,
/// and its compare-and-swap on the same object must not conflict with a status write.
const UNREACHABLE_HOLD: Duration = Duration::from_secs(1);
/// Minimum time between two urgent status writes while a recovery is running.
const RECOVERY_URGENT_PACE: Duration = Duration::from_secs(1);
/// Minimum time between two ordinary status writes while a recovery is running, when server states change often.
const RECOVERY_PACE: Duration = Duration::from_secs(3);
/// A *flap* is a change in the number of responding servers. After `FLAPS_MAX` of them, the status is written only every
/// `FLAP_PACE`. On an overloaded machine, servers come and go all the time, and writes about that would add to the load.
const FLAPS_MAX: u32 = 6;
const FLAP_PACE: Duration = Duration::from_secs(10);

/// The part of the stored `MysqlCluster` that decides whether a status write is needed.
#[derive(Debug)]
struct Stored {
    status: Option<MysqlClusterStatus>,
    /// The settings of the stored spec, or `None` if it cannot be parsed.
    settings: Option<EffectiveSettings>,
    generation: Option<i64>,
}

impl Stored {
    fn of(object: &StoredCluster) -> Self {
        let spec = parse_spec(object);
        let (settings, generation) = (spec.as_ref().map(effective), object.metadata.generation);
        Self { status: object.status.clone(), settings, generation }
    }

    /// Returns the status to write, or `None` if the stored status is up to date.
    fn update(&self, input: &StatusInput) -> Option<MysqlClusterStatus> {
        let mut status = render(input, &self.status.clone().unwrap_or_default(), Timestamp::now());
        // While a spec is rejected or has not been processed, the previous one stays in effect.
        let accepted =
            (input.problem.is_none() || without_instances(input).is_some()) && input.generation == self.generation;
        if self.settings.is_some() && (accepted || status.effective.is_none()) {
            status.effective.clone_from(&self.settings);
        }
        Some(status).filter(|status| self.status.as_ref() != Some(status))
    }
}

/// The writer of one cluster's status.
#[derive(Debug)]
pub struct StatusWriter {
    api: Api<StoredCluster>,
    key: ClusterKey,
    newest: Option<Stored>,
    pace: Duration,
    /// Time until which the written flaps count. Each adds `FLAP_PACE`.
    flaps_until: Instant,
    permits: WritePermits,
    limiter: RecoveryLimiter,
}

impl StatusWriter {
    /// Creates the status writer for the cluster `key`.
    pub fn new(client: &Client, key: &ClusterKey) -> Self {
        Self {
            api: clusters(client, &key.namespace),
            key: key.clone(),
            newest: None,
            pace: PACE,
            flaps_until: Instant::now(),
            permits: WritePermits::default(),
            limiter: RecoveryLimiter::default(),
        }
    }

    /// Shares the limit on concurrent writes with the writers of other clusters, and holds writes back during a burst
    /// of recoveries.
    pub(crate) fn with_limits(self, permits: WritePermits, limiter: RecoveryLimiter) -> Self {
        Self { permits, limiter, ..self }
    }

    /// Overrides the minimum time between two ordinary writes.
    #[cfg(test)]
    fn with_pace(mut self, pace: Duration) -> Self {
        self.pace = pace;
        self
    }

    /// Keeps the stored status in sync with `input` until its sender is dropped. `is_leader` is checked before every write.
    pub async fn run(mut self, mut input: watch::Receiver<Option<StatusInput>>, is_leader: impl Fn() -> bool) {
        let mut written: Option<StatusInput> = None;
        let (mut last, mut held_since, mut permit) = (None, None, None);
        loop {
            let wanted = input.borrow_and_update().clone();
            let due = wanted.filter(|wanted| written.as_ref() != Some(wanted));
            let Some(wanted) = due else {
                permit = None;
                if input.changed().await.is_err() {
                    return;
                }
                sleep(DEBOUNCE).await;
                continue;
            };
            held_since = hold_duration(&wanted).map(|_| held_since.unwrap_or_else(Instant::now));
            let until = self.earliest(&wanted, written.as_ref(), last, held_since);
            if Instant::now() < until {
                permit = None;
                tokio::select! {
                    () = sleep_until(until) => {}
                    changed = input.changed() => {
                        if changed.is_err() {
                            return;
                        }
                        sleep(DEBOUNCE).await;
                    }
                }
                continue;
            }
            if !is_leader() {
                // Another leader may write the status in the meantime, so discard the cached one.
                (written, self.newest, permit) = (None, None, None);
                sleep(RETRY).await;
                continue;
            }
            let Some(writing) = permit.take() else {
                // The desired status and the leadership can change while waiting for a write permit, so both are
                // checked again.
                self.limiter.after_burst().await;
                permit = Arc::clone(&self.permits.0).acquire_owned().await.ok();
                continue;
            };
            let result = Box::pin(self.write(&wanted)).await;
            drop(writing);
            if result.is_ok() && written.as_ref().is_some_and(|old| old.answering() != wanted.answering()) {
                let now = Instant::now();
                self.flaps_until = self.flaps_until.clamp(now, now + FLAP_PACE * FLAPS_MAX) + FLAP_PACE;
            }
            match result {
                Err(error) if !error.is_not_found() => {
                    tracing::warn!(%error, "failed to write the MysqlCluster status; retrying");
                    sleep(RETRY).await;
                }
                _ => written = Some(wanted),
            }
            last = Some(Instant::now());
        }
    }

    /// Returns the earliest time at which `wanted` may be written. `written` is the previous write and `last` is its
    /// time. `held_since` is the time since which writes have been held back for a failover.
    fn earliest(
        &self,
        wanted: &StatusInput,
        written: Option<&StatusInput>,
        last: Option<Instant>,
        held_since: Option<Instant>,
    ) -> Instant {
        let urgent = written.is_none_or(|old| old.urgent_part() != wanted.urgent_part());
        let pace = match (wanted.is_recovering(), urgent) {
            (false, true) => URGENT_PACE.min(self.pace),
            (false, false) => self.pace,
            (true, true) => RECOVERY_URGENT_PACE,
            (true, false) => RECOVERY_PACE,
        };
        let held = held_since.zip(hold_duration(wanted)).map(|(held_since, duration)| held_since + duration);
        let paced = last.map(|last| last + pace);
        let is_same_primary = |old: &StatusInput| {
            (old.generation, old.epoch(), &old.last_failover)
                == (wanted.generation, wanted.epoch(), &wanted.last_failover)
        };
        let damped =
            self.flaps_until.checked_sub(FLAP_PACE * FLAPS_MAX).filter(|_| written.is_some_and(is_same_primary));
        paced.max(held).max(damped).unwrap_or_else(Instant::now)
    }

    /// Writes the status if it differs from the stored one. Returns whether it wrote.
    pub async fn write(&mut self, input: &StatusInput) -> Result<bool, CallError> {
        // A recovery writes its new epoch directly to the stored status, which makes the cached copy stale.
        let is_stale = |stored: &Stored| input.epoch() > stored.status.as_ref().and_then(|status| status.epoch);
        self.newest.take_if(|stored| is_stale(stored) || stored.update(input).is_some());
        if self.newest.is_some() {
            return Ok(false);
        }
        let mut object = self.read().await?;
        let removed = Box::pin(defaults::remove(&self.api, &self.key, &mut object)).await;
        let wrote = self.replace(object, input).await?;
        // The status does not depend on the defaults. Without the cached copy, the retry reads the object again.
        removed.inspect_err(|_| self.newest = None).map(|()| wrote)
    }

    /// Writes the status by compare-and-swap, starting from `object`.
    async fn replace(&mut self, object: StoredCluster, input: &StatusInput) -> Result<bool, CallError> {
        let change = |object: &StoredCluster| Ok::<_, Infallible>(Stored::of(object).update(input));
        let updated = update_from(&self.api, object, CALL, change).await?;
        self.newest = Some(Stored::of(&updated.object));
        Ok(updated.written)
    }

    async fn read(&self) -> Result<StoredCluster, CallError> {
        call("read the MysqlCluster", self.api.get(&self.key.name)).await
    }
}

/// Returns how long to hold back `wanted`, so that the write does not conflict with a failover's write to the same
/// object.
fn hold_duration(wanted: &StatusInput) -> Option<Duration> {
    if wanted.is_recovering() { Some(RECOVERY_HOLD) } else { wanted.primary_unreachable().then_some(UNREACHABLE_HOLD) }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::{
        controllers::cluster::status::{
            Problem,
            tests::{shown, view},
        },
        core::{model::id::Epoch, report::status::Reachability},
        testing::api_server::ApiServer,
    };

    fn server() -> ApiServer {
        let server = ApiServer::new();
        server.put(
            "mysqlclusters",
            &json!({
                "apiVersion": "mysql.baton.dev/v1alpha1", "kind": "MysqlCluster",
                "metadata": { "name": "shop", "namespace": "default" },
                "spec": { "credentials": { "secretName": "s" }, "servers": [{ "host": "db-1" }] },
            }),
        );
        server
    }

    fn writer(server: &ApiServer) -> StatusWriter {
        let key = ClusterKey { namespace: "default".to_owned(), name: "shop".to_owned() };
        StatusWriter::new(&server.client(), &key).with_pace(Duration::from_millis(500))
    }

    fn status(server: &ApiServer) -> serde_json::Value {
        server.object("mysqlclusters", "default", "shop").unwrap()["status"].clone()
    }

    async fn soon(what: impl Fn() -> bool) {
        for _ in 0..300 {
            if what() {
                return;
            }
            sleep(Duration::from_millis(10)).await;
        }
        panic!("the condition was not met within 3 s");
    }

    #[tokio::test(start_paused = true)]
    async fn status_of_an_idle_cluster_is_written_once() {
        let server = server();
        let mut writer = writer(&server);
        assert!(writer.write(&shown()).await.unwrap());
        for _ in 0..3 {
            assert!(!writer.write(&shown()).await.unwrap());
        }
        // A newly started process reads the stored status and finds it up to date.
        assert!(!self::writer(&server).write(&shown()).await.unwrap());
        assert_eq!(server.writes().len(), 1);
    }

    #[tokio::test(start_paused = true)]
    async fn status_fields_of_other_writers_are_preserved() {
        let server = server();
        let mut writer = writer(&server);
        writer.write(&shown()).await.unwrap();
        let mut object = server.object("mysqlclusters", "default", "shop").unwrap();
        object["status"]["epoch"] = json!(7);
        object["status"]["lastSwitchover"] =
            json!({ "record": "x", "time": "2026-01-01T00:00:00Z", "phase": "Succeeded" });
        object["spec"]["durability"] = json!({ "mode": "SemiSync", "acks": 1 });
        object["status"]["semiSync"] = json!({ "source": "db-1:3306", "acks": 1, "ackers": ["db-2:3306"] });
        server.put("mysqlclusters", &object);
        let mut changed = shown();
        changed.view.as_mut().unwrap().servers.pop();
        assert!(writer.write(&changed).await.unwrap());
        assert_eq!(status(&server)["epoch"], 7);
        assert_eq!(status(&server)["lastSwitchover"]["record"], "x");
        assert_eq!(status(&server)["semiSync"]["ackers"], json!(["db-2:3306"]), "the stored spec enables semi-sync");
        assert_eq!(status(&server)["answering"], "1/1");
    }

    #[tokio::test(start_paused = true)]
    async fn unparsable_spec_is_reported_in_the_status() {
        let server = server();
        let mut object = server.object("mysqlclusters", "default", "shop").unwrap();
        object["spec"]["durability"] = json!({ "mode": "OfANewerVersion" });
        object["status"]["semiSync"] = json!({ "source": "db-1:3306", "acks": 1, "ackers": ["db-2:3306"] });
        server.put("mysqlclusters", &object);
        let problem = Problem { category: "Unreadable".to_owned(), message: "unknown variant".to_owned() };
        writer(&server).write(&StatusInput { problem: Some(problem), ..shown() }).await.unwrap();
        let conditions = status(&server)["conditions"].as_array().unwrap().clone();
        assert!(conditions.iter().any(|condition| condition["reason"] == "Unreadable"), "{conditions:?}");
        assert_eq!(status(&server)["semiSync"]["acks"], 1, "the last valid spec stays in force");
    }

    #[tokio::test(start_paused = true)]
    async fn ordinary_changes_are_batched_but_a_new_epoch_is_written_promptly() {
        let server = server();
        let (sender, receiver) = watch::channel(Some(shown()));
        let task = tokio::spawn(writer(&server).run(receiver, || true));
        soon(|| status(&server)["answering"] == "2/2").await;
        for count in 0..20 {
            let mut changed = shown();
            changed.view.as_mut().unwrap().analyses[0].message = format!("it lags {count}");
            sender.send_replace(Some(changed));
            sleep(Duration::from_millis(2)).await;
        }
        soon(|| status(&server)["analyses"][0]["message"] == "it lags 19").await;
        assert!(server.writes().len() <= 4, "{}", server.writes().len());
        let mut promoted = shown();
        promoted.view = Some(crate::core::report::status::ClusterView { epoch: Epoch(4), ..view() });
        let started = Instant::now();
        sender.send_replace(Some(promoted));
        soon(|| status(&server)["epoch"] == 4).await;
        assert!(started.elapsed() < Duration::from_millis(400), "{:?}", started.elapsed());
        drop(sender);
        task.await.unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn status_write_is_held_back_at_the_start_of_a_recovery() {
        let server = server();
        let of = |epoch, recovering| {
            let view = crate::core::report::status::ClusterView {
                epoch: Epoch(epoch),
                recovering: Some(recovering),
                ..view()
            };
            Some(StatusInput { view: Some(view), ..shown() })
        };
        let (sender, receiver) = watch::channel(of(3, Epoch(4)));
        let task = tokio::spawn(writer(&server).run(receiver, || true));
        sleep(Duration::from_millis(300)).await;
        assert_eq!(server.writes().len(), 0);
        sender.send_replace(of(4, Epoch(4)));
        soon(|| status(&server)["epoch"] == 4).await;
        task.abort();
    }

    #[tokio::test(start_paused = true)]
    async fn short_recovery_causes_one_status_write_without_a_conflict() {
        let server = server();
        let of = |epoch, recovering: Option<u64>| {
            let recovering = recovering.map(Epoch);
            let view = crate::core::report::status::ClusterView { epoch: Epoch(epoch), recovering, ..view() };
            Some(StatusInput { view: Some(view), ..shown() })
        };
        let (sender, receiver) = watch::channel(of(3, None));
        let task = tokio::spawn(writer(&server).run(receiver, || true));
        soon(|| status(&server)["epoch"] == 3).await;
        sender.send_replace(of(3, Some(4)));
        let mut object = server.object("mysqlclusters", "default", "shop").unwrap();
        object["status"]["epoch"] = json!(4);
        server.put("mysqlclusters", &object);
        for _ in 0..4 {
            sleep(Duration::from_millis(100)).await;
            sender.send_replace(of(4, Some(4)));
        }
        let mut finished = of(4, None);
        finished.as_mut().and_then(|shown| shown.view.as_mut()).unwrap().primary = Some("db-2:3306".parse().unwrap());
        sender.send_replace(finished);
        soon(|| status(&server)["primary"] == "db-2:3306").await;
        sleep(Duration::from_millis(700)).await;
        assert_eq!(server.writes().len(), 2, "{:?}", server.writes());
        task.abort();
    }

    #[tokio::test(start_paused = true)]
    async fn unreachable_primary_is_reported_after_a_delay_if_no_failover_starts() {
        let server = server();
        let (sender, receiver) = watch::channel(Some(shown()));
        let task = tokio::spawn(writer(&server).run(receiver, || true));
        soon(|| status(&server)["answering"] == "2/2").await;
        sleep(Duration::from_millis(400)).await;
        let mut silent = shown();
        let view = silent.view.as_mut().unwrap();
        view.writable =
            crate::core::report::status::ConditionValue::new(None, "Unreachable", "db-1:3306 does not respond");
        sender.send_replace(Some(silent));
        sleep(Duration::from_millis(600)).await;
        assert_eq!(server.writes().len(), 1, "the write is held back in case a failover starts");
        soon(|| status(&server)["conditions"][4]["reason"] == "Unreachable").await;
        task.abort();
    }

    #[tokio::test(start_paused = true)]
    async fn long_recovery_is_reported_while_it_runs() {
        let server = server();
        let recovering = |message: &str| {
            let mut view = crate::core::report::status::ClusterView { recovering: Some(Epoch(3)), ..view() };
            view.analyses[0].message = message.to_owned();
            Some(StatusInput { view: Some(view), ..shown() })
        };
        let (sender, receiver) = watch::channel(recovering("first"));
        let task = tokio::spawn(writer(&server).run(receiver, || true));
        soon(|| status(&server)["conditions"][7]["reason"] == "Recovering").await;
        for message in ["second", "third"] {
            sleep(Duration::from_millis(600)).await;
            sender.send_replace(recovering(message));
        }
        sleep(Duration::from_millis(300)).await;
        assert_eq!(server.writes().len(), 1, "ordinary changes are delayed");
        let mut blocked = recovering("third");
        let view = blocked.as_mut().and_then(|shown| shown.view.as_mut()).unwrap();
        view.writable =
            crate::core::report::status::ConditionValue::new(Some(false), "Blocked", "waiting for a semi-sync replica");
        sender.send_replace(blocked);
        soon(|| status(&server)["conditions"][4]["reason"] == "Blocked").await;
        assert_eq!(server.writes().len(), 2);
        task.abort();
    }

    #[tokio::test(start_paused = true)]
    async fn servers_that_come_and_go_are_reported_less_often_but_a_new_epoch_at_once() {
        let (server, mut input) = (server(), shown());
        let (sender, receiver) = watch::channel(None);
        let task = tokio::spawn(writer(&server).run(receiver, || true));
        for second in 0..100 {
            let state = if second % 2 == 0 { Reachability::Answering } else { Reachability::Unreachable };
            input.view.as_mut().unwrap().servers[1].state = state;
            sender.send_replace(Some(input.clone()));
            sleep(Duration::from_secs(1)).await;
        }
        assert!((10..=20).contains(&server.writes().len()), "{}", server.writes().len());
        input.view.as_mut().unwrap().epoch = Epoch(9);
        sender.send_replace(Some(input));
        sleep(Duration::from_secs(1)).await;
        assert_eq!(status(&server)["epoch"], 9);
        task.abort();
    }

    #[tokio::test(start_paused = true)]
    async fn standby_writes_no_status() {
        let server = server();
        let (_sender, receiver) = watch::channel(Some(shown()));
        let task = tokio::spawn(writer(&server).run(receiver, || false));
        sleep(Duration::from_millis(100)).await;
        task.abort();
        assert_eq!(server.writes().len(), 0);
    }
}
