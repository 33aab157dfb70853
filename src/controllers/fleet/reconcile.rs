//! Reconciles the MysqlCluster objects of one fleet with its inventory: validates the template, reads the inventory,
//! applies and prunes the clusters, and writes the status.

use std::collections::{BTreeMap, BTreeSet};

use kube::Api;
use secrecy::SecretString;

use super::{source, template};
use crate::{
    controllers::{
        fleet::{
            members::{Manifest, Member, Members, inventory_field_in, yaml_boolean_problem},
            resource::{Fleet, Fleets, SyncResult},
        },
        routing::retire::delete_routes,
        shared::Shared,
    },
    core::{
        fleet::{Inventory, PROBLEMS_MAX, Problems, Reader, decide_pruning},
        model::{id::ClusterKey, time::Mono},
        report::reason::Reason,
    },
    engine::ports::Clock,
    k8s::deadline::{CallError, call},
    v1alpha1::{LABEL_FLEET, MysqlCluster},
};

/// Controller of one fleet.
pub(super) struct FleetController {
    shared: Shared,
    fleets: Fleets,
    members: Members,
    /// MysqlCluster objects that are missing from the inventory, each with the time since which this process has
    /// continuously seen it missing.
    missing: BTreeMap<String, Mono>,
    /// Result that was last written to the fleet's status, with the generation it applies to.
    reported: Option<(Option<i64>, SyncResult)>,
}

impl FleetController {
    pub(super) fn new(shared: &Shared, fleets: &Fleets, fleet: &Fleet) -> Self {
        let members = Members::new(&shared.client, &fleet.key());
        Self { shared: shared.clone(), fleets: fleets.clone(), members, missing: BTreeMap::new(), reported: None }
    }

    /// Runs one reconciliation. Writes the status only if the result has changed.
    pub(super) async fn reconcile(&mut self, fleet: &Fleet) {
        let generation = fleet.generation();
        if fleet.is_new() && self.reported.as_ref().is_none_or(|(reported, _)| *reported != generation) {
            self.write_status(fleet, None).await;
        }
        let result = (generation, self.sync(fleet).await.unwrap_or_else(|failure| failure));
        if self.reported.as_ref() != Some(&result) {
            log(fleet, &result.1);
            if self.write_status(fleet, Some(&result.1)).await {
                self.reported = Some(result);
            }
        }
    }

    /// Reads the inventory and brings the clusters in line with it. A failure restarts the pruning delay.
    async fn sync(&mut self, fleet: &Fleet) -> Result<SyncResult, SyncResult> {
        let missing = std::mem::take(&mut self.missing);
        let (inventory, secrets) = match (validate(fleet), self.read(fleet).await) {
            (Ok(()), Ok(read)) => read,
            (Ok(()), Err(failed)) => return Err(self.fail(fleet, &Inventory::default(), failed).await),
            (Err(problem), read) => {
                let inventory = read.map(|(inventory, _)| inventory).unwrap_or_default();
                return Err(self.fail(fleet, &inventory, failure("InvalidTemplate", problem)).await);
            }
        };
        let existing = self.members.all().await;
        let existing = existing.map_err(|error| failure(Reason::ApiUnavailable.name(), error.to_string()))?;

        let (mut problems, applied) = self.apply(fleet, &inventory, &existing).await;
        let unchanged = existing.iter().filter(|(name, _)| !applied.contains(*name));
        self.turn_off(fleet, &inventory, unchanged).await.into_iter().for_each(|problem| problems.push(problem));
        let missing = self.prune(fleet, &inventory, &existing, &missing, &mut problems).await;
        let member = |name| existing.get(name).filter(|member| member.ours);
        let members: Vec<_> = inventory.clusters.keys().map(|name| (name, member(name))).collect();
        let rejected = members.iter().filter_map(|(name, member)| Some((name, (*member)?.rejection.as_ref()?)));
        rejected.for_each(|(name, message)| problems.push(format!("MysqlCluster {name} is rejected: {message}")));
        let unprotected = members.iter().filter_map(|(name, member)| {
            Some(format!("{name}: {}", member.map_or(Some("Observing"), |it| it.unprotected.as_deref())?))
        });
        let kept = kept_for_routes(fleet, &inventory, &existing);
        let found = SyncResult {
            ready: members.iter().filter(|(_, member)| member.is_some_and(|it| it.ready)).count(),
            unprotected: unprotected.collect(),
            clusters: Some(inventory.clusters.len()),
            missing,
            reason: if problems.count() == 0 { "InStep" } else { "Incomplete" },
            problems: problems.into_lines(),
            warnings: inventory.warnings.into_iter().chain(kept).collect(),
        };
        Ok(found.redacted(&secrets))
    }

    /// Returns the inventory, and the secrets of its source.
    async fn read(&self, fleet: &Fleet) -> Result<(Inventory, Vec<SecretString>), SyncResult> {
        let source = fleet.source(&self.shared.client).await;
        let source = source.map_err(|error| failure(error.category(), error.to_string()))?;
        let secrets = source.secrets();
        let reader = Reader::keeping(template::variables(&fleet.parse_template()));
        let inventory = source::read(source, fleet.single_page(), reader).await.map_err(|error| {
            failure(Reason::SourceFailed.name(), format!("failed to read the inventory: {error}")).redacted(&secrets)
        })?;
        Ok((inventory, secrets))
    }

    /// Ends a reconciliation that can apply no manifest. The switches are still turned off.
    async fn fail(&self, fleet: &Fleet, inventory: &Inventory, mut failed: SyncResult) -> SyncResult {
        if !template::Switches::of(fleet.parse_template()).is_empty() {
            match self.members.all().await {
                Ok(existing) => failed.problems.extend(self.turn_off(fleet, inventory, existing.iter()).await),
                Err(error) => failed.problems.push(error.to_string()),
            }
        }
        failed
    }

    /// Turns off what the template and the inventory turn off, in the fleet's clusters that are otherwise `unchanged`.
    /// Returns the first failure.
    async fn turn_off(
        &self,
        fleet: &Fleet,
        inventory: &Inventory,
        unchanged: impl Iterator<Item = (&String, &Member)>,
    ) -> Option<String> {
        let (given, mut problem) = (template::Switches::of(fleet.parse_template()), None);
        for (name, member) in unchanged {
            let switches = given.off(inventory.switches.get(name));
            if member.ours
                && self.shared.leads()
                && let Err(error) = self.members.turn_off(name, member, &switches).await
            {
                problem.get_or_insert(format!("MysqlCluster {name} was not turned off: {error}"));
            }
        }
        problem
    }

    /// Creates or updates the clusters that the inventory lists. Also returns the names of those that were applied.
    async fn apply(
        &mut self,
        fleet: &Fleet,
        inventory: &Inventory,
        existing: &BTreeMap<String, Member>,
    ) -> (Problems, BTreeSet<String>) {
        let ClusterKey { namespace, name: fleet_name } = fleet.key();
        let (mut problems, mut current) = (Problems::of(inventory), BTreeSet::new());
        for (name, listed) in &inventory.clusters {
            let member = existing.get(name);
            if member.is_some_and(|member| !member.ours) {
                problems.push(format!("MysqlCluster {name} already exists and is not part of this fleet; to adopt it, run: kubectl -n {namespace} label --overwrite mysqlcluster {name} {LABEL_FLEET}={fleet_name}"));
            } else if member.is_some() && inventory.partial.is_some() {
                // The inventory is incomplete, and the missing rows may hold servers of this cluster. Leave it
                // unchanged.
                continue;
            } else if !self.shared.leads() {
                problems.push(
                    "this operator replica lost leadership; the next leader applies the remaining clusters".to_owned(),
                );
                break;
            } else {
                let applied = async {
                    let template = template::render(fleet.parse_template(), name, listed)?;
                    let manifest = self.members.manifest(name, listed, template, member);
                    self.send(name, &manifest, member).await.map_err(|error| error.to_string())
                };
                match applied.await {
                    Ok(refusal) => {
                        current.insert(name.clone());
                        if let Some(error) = refusal {
                            problems.push(format!("MysqlCluster {name} is updated, but keeps its routes: {error}"));
                        }
                    }
                    Err(error) => problems.push(format!("MysqlCluster {name}: {error}")),
                }
            }
        }
        (problems, current)
    }

    /// Applies the manifest of one cluster. Returns the API server's refusal if only the routes were left unchanged.
    async fn send(
        &mut self,
        name: &str,
        manifest: &Manifest,
        member: Option<&Member>,
    ) -> Result<Option<CallError>, CallError> {
        let sent = self.members.send(name, manifest, member).await;
        let Some(member) = member else { return sent.map(|_| None) };
        let refusal = match sent {
            Ok(_) => None,
            Err(error) => {
                if !error.is_forbidden() || !Box::pin(self.members.send_with_stored_routes(name, manifest)).await {
                    return Err(error);
                }
                Some(error)
            }
        };
        self.members.release(name, member).await?;
        Ok(refusal)
    }

    /// Deletes the fleet's clusters that the inventory no longer lists, as far as `spec.prune` allows. Returns the number
    /// of such clusters that remain.
    async fn prune(
        &mut self,
        fleet: &Fleet,
        inventory: &Inventory,
        existing: &BTreeMap<String, Member>,
        missing: &BTreeMap<String, Mono>,
        problems: &mut Problems,
    ) -> usize {
        let ours = existing.iter().filter(|(_, member)| member.ours);
        let present = ours.map(|(name, member)| (name.clone(), member.ready)).collect();
        let plan =
            decide_pruning(inventory, &present, missing, problems.count(), &fleet.prune(), self.shared.clock.now());
        self.missing = plan.missing;
        // The delay starts when the writes end, so that a short outage of the primary does not cost its routes.
        self.missing.retain(|name, _| existing.get(name).is_some_and(|member| !member.routes_writes));
        let mut remaining = present.keys().filter(|name| !inventory.clusters.contains_key(*name)).count();
        for (name, member) in plan.remove.iter().filter_map(|name| Some((name, existing.get(name)?))) {
            if member.recovering || member.routes_writes {
                continue;
            }
            match self.fleets.is_current(fleet).await {
                Ok(true) if self.shared.leads() => {}
                // The next leader decides again, or the next reconciliation does with the new spec.
                Ok(_) => break,
                Err(error) => {
                    problems.push(format!("MysqlCluster {name} was not deleted: {error}"));
                    break;
                }
            }
            tracing::warn!(fleet = %fleet.key(), name, "deleting a MysqlCluster that the inventory no longer lists");
            match Box::pin(self.retire(fleet, name, member)).await {
                Ok(()) => remaining = remaining.saturating_sub(1),
                Err(error) => problems.push(format!("MysqlCluster {name}: {error}")),
            }
        }
        if let Some(blocked) = plan.held {
            problems.push(blocked);
        }
        remaining
    }

    /// Deletes a cluster. Its routes go first, so that a failure is retried, and again afterwards, because the cluster
    /// may have restored them in between.
    async fn retire(&mut self, fleet: &Fleet, name: &str, member: &Member) -> Result<(), String> {
        let clusters = Api::<MysqlCluster>::namespaced(self.shared.client.clone(), &fleet.key().namespace);
        let cluster = call("read the MysqlCluster", clusters.get(name)).await.map_err(|error| error.to_string())?;
        if cluster.metadata.resource_version != member.read.1 {
            return Err("it was not deleted, because it has just changed".to_owned());
        }
        delete_routes(&self.shared, &cluster).await?;
        self.members.remove(name, member).await.map_err(|error| error.to_string())?;
        delete_routes(&self.shared, &cluster).await
    }

    /// Writes the fleet's status, and returns whether that succeeded.
    async fn write_status(&self, fleet: &Fleet, found: Option<&SyncResult>) -> bool {
        let result = self.fleets.write_status(fleet, found).await;
        result
            .inspect_err(
                |error| tracing::warn!(fleet = %fleet.key(), %error, "failed to write the status of the MysqlFleet"),
            )
            .is_ok()
    }
}

/// Returns the warning about the unlisted clusters that are not pruned because of their routes.
fn kept_for_routes(fleet: &Fleet, inventory: &Inventory, existing: &BTreeMap<String, Member>) -> Option<String> {
    fleet.prune().after_ms?;
    let unlisted = existing.iter().filter(|(name, member)| member.ours && !inventory.clusters.contains_key(*name));
    let kept = unlisted.filter(|(_, member)| member.routes_writes).map(|(name, _)| name.as_str());
    let names = kept.take(PROBLEMS_MAX).collect::<Vec<_>>().join(", ");
    (!names.is_empty()).then(|| {
        format!(
            "not pruned, because their routes lead to a primary that may take writes: {names}; list them again, shut \
             their servers down, or delete the MysqlClusters"
        )
    })
}

fn validate(fleet: &Fleet) -> Result<(), String> {
    if let Some(excess) = fleet.excess() {
        return Err(excess.to_owned());
    }
    let template = fleet.parse_template();
    if let Some(field) = inventory_field_in(&template) {
        return Err(format!(
            "template.{field} must not be set, because the inventory determines it; remove it from spec.template"
        ));
    }
    if template.get("labels").is_some_and(|labels| !labels.is_object()) {
        return Err("template.labels must be a map of label names to values".to_owned());
    }
    yaml_boolean_problem(&template).map_or(Ok(()), |problem| Err(problem.to_owned()))
}

fn failure(reason: &'static str, problem: String) -> SyncResult {
    SyncResult { problems: vec![problem], reason, ..SyncResult::default() }
}

fn log(fleet: &Fleet, found: &SyncResult) {
    let (key, clusters) = (fleet.key(), found.clusters.unwrap_or_default());
    for warning in &found.warnings {
        tracing::warn!(fleet = %key, warning, "the inventory was read with a warning");
    }
    match found.problems.first() {
        None => tracing::info!(fleet = %key, clusters, "the MysqlClusters of the fleet match its inventory"),
        Some(problem) => {
            tracing::warn!(fleet = %key, clusters, reason = found.reason, problem, "failed to synchronize the fleet with its inventory")
        }
    }
}

#[cfg(test)]
mod tests;
