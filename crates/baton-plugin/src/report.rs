//! `kubectl baton report`: writes a support bundle with a cluster's resources, Events and logs, for a reader who has no
//! access to the cluster. Secrets are redacted.

use std::{
    fs::{self, OpenOptions},
    io::Write,
    path::{Path, PathBuf},
};

use baton_api::v1alpha1::{
    LABEL_FLEET, MysqlBackup, MysqlBackupSchedule, MysqlCluster, MysqlDatabase, MysqlFailover, MysqlFleet,
    MysqlOperation, MysqlRegistration, MysqlSwitchover, MysqlUser,
};
use baton_client::render::pods::PodNames;
use baton_core::report::printable;
use flate2::{Compression, write::GzEncoder};
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::events::v1::Event;
use kube::{ResourceExt, core::DynamicObject};
use serde_json::Value;

use super::{
    Access, CommandOutcome, PluginError, Session,
    anonymize::Anonymizer,
    live,
    log_line::{Line, LogFilter, readable},
    logs::{self, Operator},
    output,
    redact::{self, Redactor},
    session::{Kind, api_call},
    table::table,
};

/// Arguments of `report`.
#[derive(Debug, Clone)]
pub struct ReportArgs {
    /// Name of the `MysqlCluster`.
    pub cluster: String,
    /// Location of the operator's pods.
    pub operator: Operator,
    /// Maximum age of the log lines to include.
    pub since: SignedDuration,
    /// Whether to replace host names and IP addresses with placeholders.
    pub anonymise: bool,
    /// Output path: a `.tar.gz` file or a directory. With `None`, an archive named after the cluster and the current
    /// time.
    pub to: Option<PathBuf>,
}

/// One file of the bundle.
#[derive(Debug, Clone, PartialEq, Eq)]
struct File {
    path: String,
    /// Description of the file in `CONTENTS.txt`.
    about: String,
    text: String,
}

/// Collects, redacts and writes the bundle.
///
/// # Errors
/// [`PluginError`] if the cluster's resources cannot be read, or the output path exists or cannot be written.
pub async fn run(session: &mut Session, args: &ReportArgs) -> Result<CommandOutcome, PluginError> {
    let now = session.now();
    let (mut resources, texts) = gather(session, args).await?;
    let mut files = finish(&mut resources, texts, args)?;
    files.insert(0, contents(&files, args, now));
    let name = format!("baton-report-{}-{}", args.cluster, now.strftime("%Y%m%dT%H%M%SZ"));
    let to = args.to.clone().unwrap_or_else(|| PathBuf::from(format!("{name}.tar.gz")));
    if to.extension().is_some_and(|ending| ending == "gz" || ending == "tgz") {
        write_archive(&to, &name, &files, now)?;
    } else {
        write_directory(&to, &files)?;
    }
    session.print(&format!("{} created:\n{}", to.display(), files.first().map_or("", |contents| &contents.text)))?;
    Ok(CommandOutcome::Done)
}

/// Path of a resource in the bundle, and the resource as JSON.
type Found = (String, Value);

/// Lists the objects of a kind as they are stored, so that the bundle also has those that cannot be parsed.
async fn list<K: Kind>(access: &Access) -> Result<Vec<Found>, PluginError> {
    Ok(files::<K>(&access.all_stored::<K>().await?))
}

fn files<K: Kind>(stored: &[DynamicObject]) -> Vec<Found> {
    let folder = K::plural(&()).replacen("mysql", "", 1);
    stored.iter().map(|it| (format!("{folder}/{}.yaml", it.name_any()), output::value(it))).collect()
}

async fn gather(session: &Session, args: &ReportArgs) -> Result<(Vec<Found>, Vec<File>), PluginError> {
    let (access, name) = (&session.access, &args.cluster);
    let cluster = access.stored::<MysqlCluster>(name).await?;
    let mut resources = vec![(format!("clusters/{name}.yaml"), output::value(&cluster))];
    resources.extend(files::<MysqlFailover>(&access.stored_of::<MysqlFailover>(name).await?));
    resources.extend(files::<MysqlSwitchover>(&access.stored_of::<MysqlSwitchover>(name).await?));
    resources.extend(files::<MysqlOperation>(&access.stored_of::<MysqlOperation>(name).await?));
    // The bundle is still useful if these kinds are not installed, or the user may not list them.
    resources.extend(list::<MysqlRegistration>(access).await.unwrap_or_default());
    resources.extend(list::<MysqlUser>(access).await.unwrap_or_default());
    resources.extend(list::<MysqlDatabase>(access).await.unwrap_or_default());
    resources.extend(list::<MysqlBackup>(access).await.unwrap_or_default());
    resources.extend(list::<MysqlBackupSchedule>(access).await.unwrap_or_default());
    resources.extend(list::<MysqlFleet>(access).await.unwrap_or_default());
    resources.retain(|(_, object)| match object["kind"].as_str() {
        // The query and the messages of a fleet name hosts in forms that the anonymizer does not recognize.
        Some("MysqlFleet") if args.anonymise => false,
        Some("MysqlFleet") => cluster.labels().get(LABEL_FLEET).is_some_and(|it| object["metadata"]["name"] == *it),
        Some("MysqlCluster" | "MysqlRegistration") => object["metadata"]["name"] == *name,
        _ => object["spec"]["clusterName"] == *name,
    });
    let instances = cluster.data["status"]["instances"].as_array().into_iter().flatten();
    let named = resources.iter().map(|(_, object)| &object["metadata"]).chain(instances);
    let names: Vec<_> = named.filter_map(|it| it["name"].as_str().map(str::to_owned)).collect();
    let file = |path: &str, about: &str, text| File { path: path.to_owned(), about: about.to_owned(), text };
    let missing = |error: PluginError| format!("not collected: {}\n", flattened(&error.to_string()));
    let since = session.now() - args.since;
    let about = LogFilter { cluster: format!("{}/{name}", access.namespace), record: None };
    let texts = vec![
        file("versions.txt", "versions of the plugin, Kubernetes and the operator", versions(session, args).await),
        file("events.txt", "Events of the cluster and its failovers and switchovers", {
            let found = access.exact().readable().await;
            found.map_or_else(missing, |found| events(found, &names))
        }),
        file("log.txt", "operator log lines for this cluster, and the logs of its Jobs", {
            let found = logs::read(access, &args.operator, name, &about, since).await;
            found.map_or_else(missing, |found| {
                // Keep addresses, so that the log matches the resources in the bundle.
                let text = |line: &Line| flattened(&readable(&line.text, &about.cluster, &PodNames::default()));
                let lines = found.lines.iter().map(|line| format!("{} {}\n", line.pod, text(line)));
                let problems = found.problems.iter().map(|problem| format!("not collected: {}\n", flattened(problem)));
                problems.chain(lines).collect()
            })
        }),
        file("recording.json", "the operator's probe results and decisions, as input for `baton replay`", {
            let uid = cluster.metadata.uid.as_deref().unwrap_or_default();
            let response = live::text(access, &args.operator, &cluster, &format!("recording/{uid}")).await;
            response.unwrap_or_else(missing)
        }),
    ];
    Ok((resources, texts))
}

/// Returns `text` on one line. Control characters become spaces, because an escape such as `\n` would join the next
/// word and hide it from the redaction patterns.
fn flattened(text: &str) -> String {
    text.replace(printable::is_special, " ")
}

/// Lists the versions of the plugin, Kubernetes and the operator. A failed lookup is listed with its error, which also
/// helps with diagnosis.
async fn versions(session: &Session, args: &ReportArgs) -> String {
    let mut text = format!("kubectl-baton {}\n", env!("CARGO_PKG_VERSION"));
    text += &match api_call("read the version", session.access.client.apiserver_version()).await {
        Ok(version) => format!("kubernetes {}\n", version.git_version),
        Err(error) => format!("kubernetes: {error}\n"),
    };
    match logs::operators(&session.access, &args.operator).await {
        Ok(pods) => {
            for pod in pods {
                let first = pod.spec.as_ref().and_then(|spec| spec.containers.first());
                let image = first.and_then(|first| first.image.as_deref()).unwrap_or("no image");
                // Omit the registry, whose name may be private.
                text += &format!("operator {}: {}\n", pod.name_any(), image.rsplit('/').next().unwrap_or(image));
            }
        }
        Err(error) => text += &format!("operator: {error}\n"),
    }
    text
}

/// Formats the Events of the objects in `names` as a table, oldest first.
fn events(mut events: Vec<Event>, names: &[String]) -> String {
    let about = |event: &Event| event.regarding.as_ref().and_then(|about| about.name.clone()).unwrap_or_default();
    let last = |event: &Event| {
        let series = event.series.as_ref().map(|series| series.last_observed_time.0);
        series.or(event.event_time.as_ref().map(|time| time.0)).or(event.creation_timestamp().map(|time| time.0))
    };
    events.retain(|event| names.contains(&about(event)));
    events.sort_by_key(last);
    let row = |event: &Event| {
        let time = last(event).map(|time| format!("{time:.0}")).unwrap_or_default();
        let text = |text: &Option<String>| flattened(text.as_deref().unwrap_or_default());
        vec![time, text(&event.type_), text(&event.reason), about(event), text(&event.note)]
    };
    table(&["LAST-SEEN", "TYPE", "REASON", "OBJECT", "NOTE"], &events.iter().map(row).collect::<Vec<_>>())
}

/// Redacts secrets, anonymizes hosts if requested, and returns the text files and the resources as bundle files.
fn finish(resources: &mut [Found], mut texts: Vec<File>, args: &ReportArgs) -> Result<Vec<File>, PluginError> {
    let invalid = |error: regex::Error| PluginError::Format(error.to_string());
    let redactor = Redactor::new().map_err(invalid)?;
    resources.iter_mut().for_each(|(_, value)| redact::resource(value));
    texts.iter_mut().for_each(|file| file.text = redactor.text(&file.text));
    if args.anonymise {
        let kept = resources.iter().flat_map(|(_, value)| {
            let metadata = value.get("metadata");
            ["name", "namespace"]
                .map(|field| metadata.and_then(|metadata| metadata.get(field)?.as_str()).map(str::to_owned))
        });
        let mut anonymous = Anonymizer::new(kept.flatten().collect()).map_err(invalid)?;
        resources.iter().for_each(|(_, value)| anonymous.learn(value));
        texts.iter().for_each(|file| anonymous.read(&file.text));
        resources.iter_mut().for_each(|(_, value)| anonymous.resource(value));
        texts.iter_mut().for_each(|file| file.text = anonymous.text(&file.text));
    }
    for (path, value) in resources.iter() {
        let text = redactor.text(&output::yaml(value)?);
        texts.push(File { path: path.clone(), about: String::new(), text });
    }
    Ok(texts)
}

/// Builds `CONTENTS.txt`, which lists the other files and explains what was redacted.
fn contents(files: &[File], args: &ReportArgs, now: Timestamp) -> File {
    let entry = |file: &File| {
        let about = if file.about.is_empty() { String::new() } else { format!(": {}", file.about) };
        format!("  {}{about}\n", file.path)
    };
    let files: String = files.iter().map(entry).collect();
    let names = match args.anonymise {
        true => {
            "Host names and IP addresses are replaced by consistent placeholders. Cluster, zone and account names are kept."
        }
        false => "The report contains host names and IP addresses; --anonymise replaces them.",
    };
    let text = format!(
        "Support report for {}, created {now:.0}\n{files}No Secret was read. Hook payloads and commands, and recognized \
         passwords, tokens and keys, are replaced by REDACTED.\n{names}\nReview the report before you share it.\n",
        args.cluster
    );
    File { path: "CONTENTS.txt".to_owned(), about: "this file".to_owned(), text }
}

/// Writes the files to a new `.tar.gz` archive, under the directory `folder`. Fails if `to` exists.
fn write_archive(to: &Path, folder: &str, files: &[File], now: Timestamp) -> Result<(), PluginError> {
    let target = OpenOptions::new().write(true).create_new(true).open(to)?;
    let mut archive = tar::Builder::new(GzEncoder::new(target, Compression::default()));
    for file in files {
        let mut header = tar::Header::new_gnu();
        header.set_size(u64::try_from(file.text.len()).unwrap_or(u64::MAX));
        header.set_mode(0o600);
        header.set_mtime(u64::try_from(now.as_second()).unwrap_or_default());
        archive.append_data(&mut header, format!("{folder}/{}", file.path), file.text.as_bytes())?;
    }
    archive.into_inner()?.finish()?.flush()?;
    Ok(())
}

/// Writes the files to a new directory. Fails if `to` exists.
fn write_directory(to: &Path, files: &[File]) -> Result<(), PluginError> {
    fs::create_dir(to)?;
    for file in files {
        let path = to.join(&file.path);
        path.parent().map_or(Ok(()), fs::create_dir_all)?;
        fs::write(path, &file.text)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests;
