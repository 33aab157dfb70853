//! `kubectl baton restore`: creates a new cluster from the repository of an existing one, and prints its progress.

use baton_api::v1alpha1::{
    GROUP, MysqlCluster, VERSION,
    mysql_cluster::{
        Restore,
        backup::{
            ARCHIVING, RestoreTarget,
            status::{RestorePhase, TimeRange},
        },
    },
};
use baton_client::render::backups;
use jiff::Timestamp;
use kube::{ResourceExt, core::DynamicObject};
use serde_json::{Value, json};

use super::{
    CommandOutcome, PluginError, Session, Wait, backup, output, rollout,
    session::{POST, api_call},
};

/// Arguments of `restore`.
#[derive(Debug, Clone)]
pub(crate) struct RestoreArgs {
    /// Name of the `MysqlCluster` whose repository is read.
    pub source: String,
    /// Name of the new `MysqlCluster`.
    pub name: String,
    /// The moment to restore. `None` means the latest state.
    pub to: Option<RestoreTarget>,
    /// The transactions to leave out.
    pub skip_gtids: Option<String>,
    /// Whether to restore what the status does not offer.
    pub inexact: bool,
    /// Number of instances. `None` means that of the source.
    pub count: Option<u32>,
    /// Size of each volume. `None` means that of the source.
    pub size: Option<String>,
    /// Whether to print the manifest instead of creating it.
    pub dry_run: bool,
    /// Whether and how long to print the progress.
    pub wait: Wait,
}

/// Creates the new cluster, and follows it until it is up to date.
pub(crate) async fn run(session: &mut Session, args: &RestoreArgs) -> Result<CommandOutcome, PluginError> {
    let source: MysqlCluster = session.access.exact().get(&args.source).await?;
    let manifest = manifest(&source, args)?;
    if let Some(refusal) = refusal(&source, args, session.now()).filter(|_| !args.inexact) {
        session.note(&refusal)?;
        return Ok(CommandOutcome::Refused);
    }
    if args.dry_run {
        session.print(&output::yaml(&manifest)?)?;
        return Ok(CommandOutcome::Done);
    }
    let object: DynamicObject =
        serde_json::from_value(manifest).map_err(|error| PluginError::Format(error.to_string()))?;
    let api = session.access.untyped::<MysqlCluster>();
    api_call("create the MysqlCluster", api.create(&POST, &object)).await?;
    session.print(&format!("mysqlcluster.{GROUP}/{} created", args.name))?;
    if !args.wait.wait {
        return Ok(CommandOutcome::Done);
    }
    let outcome = rollout::follow_until_done(session, &args.name, args.wait).await?;
    let restored: MysqlCluster = session.access.get(&args.name).await?;
    let Some(restore) = restored.status.and_then(|status| status.restore) else { return Ok(outcome) };
    session.print(&restore.message)?;
    Ok(if restore.phase == RestorePhase::Skipped { CommandOutcome::Failed } else { outcome })
}

/// Builds the new cluster. It gets the instances of the source, but not its routes, hooks or backups, so that it cannot
/// take the source's clients.
fn manifest(source: &MysqlCluster, args: &RestoreArgs) -> Result<Value, PluginError> {
    let spec = backup::repository(source)?;
    let usage = |message: &str| PluginError::Usage(format!("{} {message}", source.name_any()));
    let history = backups::status(source).ok_or_else(|| usage("has no backup yet"))?.history.clone();
    let mut instances = match &source.spec.instances {
        Some(instances) => json!(instances),
        None if args.size.is_some() => json!({ "image": spec.image, "storage": {} }),
        None => return Err(usage("has no instances whose volume size could be copied; set --size")),
    };
    // That certificate is for the names of the source, and a restore runs no scripts.
    instances.as_object_mut().into_iter().for_each(|fields| {
        fields.retain(|name, _| !["certificateSecretName", "initSql", "stopped"].contains(&name.as_str()))
    });
    if let Some(count) = args.count {
        instances["count"] = json!(count);
    }
    if let Some(size) = &args.size {
        instances["storage"]["size"] = json!(size);
    }
    let mut restore = Restore::new(spec.repository.clone());
    restore.history = Some(history);
    restore.to = args.to.clone();
    restore.skip_gtids = args.skip_gtids.clone();
    let mut new = json!({ "instances": instances, "restore": restore });
    if source.spec.has_only_instances() {
        new["detection"] = json!({ "tier": source.spec.detection.tier });
    }
    if new["instances"]["count"] == 2 {
        new["durability"] = json!({ "mode": source.spec.durability.mode });
    }
    let api_version = format!("{GROUP}/{VERSION}");
    Ok(json!({ "apiVersion": api_version, "kind": "MysqlCluster", "metadata": { "name": args.name }, "spec": new }))
}

/// Says why the target would not give the exact data.
fn refusal(source: &MysqlCluster, args: &RestoreArgs, now: Timestamp) -> Option<String> {
    let archiving = source.status.as_ref()?.conditions.iter().find(|it| it.type_ == ARCHIVING && it.status == "False");
    if let Some(condition) =
        archiving.filter(|it| args.to.is_none() && ["Incomplete", "Gap"].contains(&it.reason.as_str()))
    {
        return Some(format!("{}; --inexact restores what the repository has", condition.message));
    }
    let (time, status): (Timestamp, _) = (args.to.as_ref()?.time.as_ref()?.parse().ok()?, backups::status(source)?);
    let covers = |range: &TimeRange| (range.from.0..=range.until.as_ref().map_or(now, |until| until.0)).contains(&time);
    (!status.recoverable.iter().any(covers))
        .then(|| format!("the time {time} cannot be restored; restorable times: {}", backups::ranges(status)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::{managed, session, with};

    async fn dry_run(time: &str) -> (CommandOutcome, String) {
        let mut cluster = managed();
        cluster["spec"]["backup"] = json!({ "s3": { "bucket": "backups", "secretName": "s3" } });
        cluster["spec"]["routing"] = json!({ "primaryService": "orders" });
        cluster["spec"]["instances"]["metrics"] = json!(true);
        let closed = json!({ "from": "2025-12-01T00:00:00Z", "until": "2025-12-02T00:00:00Z" });
        cluster["status"]["backup"] =
            json!({ "history": "shop-1", "recoverable": [closed, { "from": "2025-12-03T00:00:00Z" }] });
        let api = with(&cluster);
        let (mut session, screen) = session(&api);
        let to = Some(RestoreTarget { time: Some(time.to_owned()), ..RestoreTarget::default() });
        let (source, name, wait) = ("shop".to_owned(), "copy".to_owned(), Wait { wait: false, timeout: None });
        let args = RestoreArgs {
            source,
            name,
            to,
            skip_gtids: None,
            inexact: false,
            count: Some(1),
            size: None,
            dry_run: true,
            wait,
        };
        (run(&mut session, &args).await.unwrap(), screen.text())
    }

    #[tokio::test]
    async fn new_cluster_reads_the_repository_but_takes_no_route_and_writes_no_backup() {
        let (outcome, text) = dry_run("2025-12-24T10:00:00Z").await;
        let new: MysqlCluster = serde_saphyr::from_str(&text).unwrap();
        assert!(text.contains("metrics: true"), "{text}");
        assert_eq!((outcome, new.spec.routing, new.spec.backup), (CommandOutcome::Done, None, None));
        assert_eq!(
            (new.spec.restore.unwrap().history.unwrap(), new.spec.instances.unwrap().count),
            ("shop-1".into(), 1)
        );
    }

    #[tokio::test]
    async fn time_in_a_gap_or_in_the_future_is_refused_with_the_ranges() {
        for time in ["2025-12-02T12:00:00Z", "2026-02-01T00:00:00Z"] {
            let (outcome, text) = dry_run(time).await;
            assert_eq!(outcome, CommandOutcome::Refused);
            assert!(text.trim().ends_with("to 2025-12-02T00:00:00Z, 2025-12-03T00:00:00Z to now"), "{text}");
        }
    }
}
