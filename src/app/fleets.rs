//! Synchronizes the MysqlCluster objects of each `MysqlFleet` with its inventory while this process is the leader. Each
//! fleet has its own task, so a slow inventory does not delay other fleets.

pub mod answer;
mod json;
mod paging;
mod source;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use tokio::{sync::watch, time::sleep};

use super::{AbortOnDrop, Shared};
use crate::{
    core::{
        fleet::{Inventory, Problems, farewell},
        reason::Reason,
        time::Mono,
    },
    engine::ports::Clock,
    k8s::fleets::{
        Fleet, Fleets, Found,
        members::{Member, Members, misread, twice},
    },
};

/// Interval at which the MysqlFleet objects are listed.
const LOOK: Duration = Duration::from_secs(5);
/// Listing interval when the operator was installed without the MysqlFleet CRD or the permission to read it.
const SELDOM: Duration = Duration::from_secs(60);

/// Keeps one task running for each fleet.
pub(super) async fn run(shared: Shared, namespaces: Vec<String>) {
    let fleets = Fleets::new(&shared.client, &namespaces);
    let mut keepers: BTreeMap<String, (watch::Sender<Arc<Fleet>>, AbortOnDrop)> = BTreeMap::new();
    let mut failing = false;
    loop {
        if !shared.leads() {
            keepers.clear();
            sleep(LOOK).await;
            continue;
        }
        let pause = match fleets.all().await {
            Ok(found) => {
                failing = false;
                let uids: BTreeSet<_> = found.iter().map(Fleet::uid).collect();
                keepers.retain(|uid, _| uids.contains(uid));
                for fleet in found {
                    keep(&shared, &fleets, &mut keepers, fleet);
                }
                LOOK
            }
            // The CRD or the permission to list it is missing, so this installation does not use fleets.
            Err(error) if error.is_forbidden() || error.is_not_found() => {
                keepers.clear();
                SELDOM
            }
            Err(error) => {
                if !std::mem::replace(&mut failing, true) {
                    tracing::warn!("{error}");
                }
                LOOK
            }
        };
        sleep(pause).await;
    }
}

fn keep(
    shared: &Shared,
    fleets: &Fleets,
    keepers: &mut BTreeMap<String, (watch::Sender<Arc<Fleet>>, AbortOnDrop)>,
    fleet: Fleet,
) {
    if let Some((sender, _)) = keepers.get(&fleet.uid()) {
        sender.send_if_modified(|old| {
            let changed = !old.wishes_as(&fleet);
            *old = Arc::new(fleet);
            changed
        });
        return;
    }
    let (uid, members) = (fleet.uid(), Members::new(&shared.client, &fleet.key()));
    let (sender, wanted) = watch::channel(Arc::new(fleet));
    let keeper =
        Keeper { shared: shared.clone(), fleets: fleets.clone(), members, missing: BTreeMap::new(), told: None };
    keepers.insert(uid, (sender, AbortOnDrop(tokio::spawn(keeper.run(wanted)))));
}

/// Task that synchronizes one fleet.
struct Keeper {
    shared: Shared,
    fleets: Fleets,
    members: Members,
    /// MysqlCluster objects that are missing from the inventory, each with the time since which this process has
    /// continuously seen it missing.
    missing: BTreeMap<String, Mono>,
    /// Result that was last written to the fleet's status, with the generation it applies to.
    told: Option<(Option<i64>, Found)>,
}

impl Keeper {
    async fn run(mut self, mut wanted: watch::Receiver<Arc<Fleet>>) {
        loop {
            let fleet = Arc::clone(&wanted.borrow_and_update());
            let new = fleet.is_new() && self.told.as_ref().is_none_or(|(told, _)| *told != fleet.generation());
            if new && let Err(error) = self.fleets.show(&fleet, None).await {
                tracing::warn!(fleet = %fleet.key(), "{}: {error}", fleet.key());
            }
            let missing = std::mem::take(&mut self.missing);
            let found = (fleet.generation(), self.pass(&fleet, missing).await);
            if self.told.as_ref() != Some(&found) {
                self.tell(&fleet, &found.1);
                match self.fleets.show(&fleet, Some(&found.1)).await {
                    Ok(()) => self.told = Some(found),
                    Err(error) => tracing::warn!(fleet = %fleet.key(), "{}: {error}", fleet.key()),
                }
            }
            tokio::select! {
                changed = wanted.changed() => if changed.is_err() { return },
                () = sleep(fleet.interval()) => {}
            }
        }
    }

    fn tell(&self, fleet: &Fleet, found: &Found) {
        let (key, clusters) = (fleet.key(), found.clusters.unwrap_or_default());
        for warning in &found.warnings {
            tracing::warn!(fleet = %key, warning, "the inventory was read with a warning");
        }
        match found.problems.first() {
            None => {
                tracing::info!(fleet = %key, clusters, "{key}: {clusters} clusters are as the inventory lists them")
            }
            Some(problem) => tracing::warn!(fleet = %key, clusters, reason = found.reason, "{key}: {problem}"),
        }
    }

    /// Reads the inventory and reconciles the MysqlCluster objects with it once. `missing` comes from the previous
    /// comparison. It is discarded if this one fails, which restarts the pruning delay.
    async fn pass(&mut self, fleet: &Fleet, missing: BTreeMap<String, Mono>) -> Found {
        let failed = |reason, problem: String| Found { problems: vec![problem], reason, ..Found::default() };
        if let Some(excess) = fleet.excess() {
            return failed("InvalidTemplate", excess.to_owned());
        }
        if let Some(field) = twice(fleet.template()) {
            return failed("InvalidTemplate", format!("template.{field}: the inventory tells it"));
        }
        if let Some(problem) = misread(fleet.template()) {
            return failed("InvalidTemplate", problem.to_owned());
        }
        let (secrets, read) = match fleet.source(&self.shared.client).await {
            Ok(source) => (source.secrets(), source::read(source, fleet.single_page()).await),
            Err(error) => return failed(error.category(), error.to_string()),
        };
        let inventory = match read {
            Ok(inventory) => inventory,
            Err(error) => {
                return failed(Reason::SourceFailed.name(), format!("the inventory cannot be read: {error}"))
                    .redacted(&secrets);
            }
        };
        match self.members.all().await {
            Ok(there) => self.settle(fleet, &inventory, &there, &missing).await.redacted(&secrets),
            Err(error) => failed(Reason::ApiUnavailable.name(), error.to_string()),
        }
    }

    async fn settle(
        &mut self,
        fleet: &Fleet,
        inventory: &Inventory,
        there: &BTreeMap<String, Member>,
        missing: &BTreeMap<String, Mono>,
    ) -> Found {
        let mut problems = Problems::of(inventory);
        for (name, listed) in &inventory.clusters {
            let member = there.get(name);
            if member.is_some_and(|member| !member.ours) {
                problems.push(format!("{name}: there is a MysqlCluster of this name that is not of this fleet"));
            } else if member.is_some() && inventory.partial.is_some() {
                // Some of its servers may be in the missing rows.
                continue;
            } else if !self.shared.leads() {
                problems.push("another operator goes on".to_owned());
                break;
            } else if let Err(error) = self.members.apply(name, listed, fleet.template(), member).await {
                problems.push(format!("{name}: {error}"));
            }
        }
        let ours = there.iter().filter(|(_, member)| member.ours);
        let present = ours.map(|(name, member)| (name.clone(), member.ready)).collect();
        let now = self.shared.clock.now();
        let farewell = farewell(inventory, &present, missing, problems.count(), &fleet.prune(), now);
        self.missing = farewell.missing;
        let left = present.keys().filter(|name| !inventory.clusters.contains_key(*name)).count();
        let mut removed = 0;
        for (name, member) in farewell.remove.iter().filter_map(|name| Some((name, there.get(name)?))) {
            if member.recovering || !self.shared.leads() {
                continue;
            }
            tracing::warn!(fleet = %fleet.key(), "{}: {name} is removed: its cluster is not listed", fleet.key());
            match self.members.remove(name, member).await {
                Ok(()) => removed += 1,
                Err(error) => problems.push(format!("{name}: {error}")),
            }
        }
        if let Some(held) = farewell.held {
            problems.push(held);
        }
        Found {
            clusters: Some(inventory.clusters.len()),
            missing: left.saturating_sub(removed),
            reason: if problems.count() == 0 { "InStep" } else { "Incomplete" },
            problems: problems.into_lines(),
            warnings: inventory.warnings.clone(),
        }
    }
}
