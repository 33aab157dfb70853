//! Jobs that export the errant transactions of a quarantined server (`baton job export`), as configured in
//! `spec.failover.export`.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{EmptyDirVolumeSource, EnvVar, PersistentVolumeClaimVolumeSource, Volume};
use sha2::{Digest, Sha256};

use crate::{
    backup::export::extension,
    controllers::model::{exports::Target, pods::PodServer, repository::IDENTITY},
    core::{
        instances::protocol,
        model::{
            id::{ClusterKey, ServerAddr},
            quarantine::Quarantined,
        },
    },
    k8s::jobs::{
        Task, Work,
        pod::{Program, optional_secret, secret, secret_volume, text},
    },
    v1alpha1::{
        MysqlClusterStatus, mysql_cluster,
        mysql_cluster::{ExportState, MysqlClusterSpec, S3Export, instances::names::LABEL_INSTANCE},
    },
};

pub use crate::controllers::model::exports::ExportSettings;

/// Deadline of the export Job, in seconds. The program has a shorter deadline, so that it exits before Kubernetes kills
/// it.
const DEADLINE_S: i64 = 3600;
const PROGRAM_DEADLINE_S: i64 = 3000;
/// Number of retries after the first attempt (`backoffLimit`).
const RETRIES: i32 = 3;
/// Time for which a finished Job is kept, in seconds. After that, a failed export gets a new Job.
const KEEP_S: i32 = 86_400;
/// Longest GTID set that can be passed to a Job, in bytes.
const SET_MAX: usize = 32_768;
/// Mount path of the export volume.
const FOLDER: &str = "/export";

impl Target {
    fn of(config: &mysql_cluster::Export) -> Option<Self> {
        let claim = config.volume_claim_name.clone().map(Self::Claim);
        claim.or_else(|| config.s3.clone().map(Self::S3))
    }

    /// Returns a string that identifies the destination. It must stay the same across versions of Baton, so that
    /// earlier exports are found again. The S3 credentials are not part of it.
    fn identity(&self) -> String {
        match self {
            Self::Claim(name) => name.clone(),
            Self::S3(s3) => {
                let (endpoint, prefix) = (s3.endpoint.as_deref(), s3.prefix.as_deref());
                let (endpoint, prefix) = (endpoint.unwrap_or_default(), prefix.unwrap_or_default());
                format!("s3|{endpoint}|{}|{}|{prefix}", s3.region, s3.bucket)
            }
            Self::Instances(_) => "instance".to_owned(),
        }
    }

    /// Returns the destination as shown to users: the name of the PersistentVolumeClaim, or an `s3://` URL. Returns
    /// `None` if `server` cannot export to it.
    fn folder(&self, server: &ServerAddr) -> Option<String> {
        Some(match self {
            Self::Instances(names) => format!("{}/exports", names.get(server)?),
            Self::Claim(name) => name.clone(),
            Self::S3(S3Export { bucket, prefix: Some(prefix), .. }) => format!("s3://{bucket}/{prefix}"),
            Self::S3(S3Export { bucket, .. }) => format!("s3://{bucket}"),
        })
    }

    /// Returns the volume that the Job writes to. An export to S3 is staged in an `emptyDir` on the node's disk.
    fn volume(&self) -> Volume {
        let volume = Volume { name: "export".to_owned(), ..Volume::default() };
        match self {
            Self::Claim(name) => {
                let claim = PersistentVolumeClaimVolumeSource { claim_name: name.clone(), read_only: None };
                Volume { persistent_volume_claim: Some(claim), ..volume }
            }
            Self::S3(_) | Self::Instances(_) => Volume { empty_dir: Some(EmptyDirVolumeSource::default()), ..volume },
        }
    }

    fn env(&self) -> Vec<EnvVar> {
        let Self::S3(s3) = self else { return Vec::new() };
        let mut env = vec![text("BATON_S3_BUCKET", &s3.bucket), text("BATON_S3_REGION", &s3.region)];
        env.extend(s3.endpoint.as_ref().map(|endpoint| text("BATON_S3_ENDPOINT", endpoint)));
        env.extend(s3.prefix.as_ref().map(|prefix| text("BATON_S3_PREFIX", prefix)));
        env.extend([
            secret("BATON_S3_ACCESS_KEY_ID", &s3.secret_name, "access-key-id"),
            secret("BATON_S3_SECRET_ACCESS_KEY", &s3.secret_name, "secret-access-key"),
            optional_secret("BATON_S3_SESSION_TOKEN", &s3.secret_name, "session-token"),
            optional_secret("BATON_S3_CA", &s3.secret_name, "ca.crt"),
        ]);
        env
    }
}

/// Returns the export settings, or `None` if the spec configures no destination.
pub fn settings_of(spec: &MysqlClusterSpec, pods: &BTreeMap<ServerAddr, PodServer>) -> Option<ExportSettings> {
    let names = pods.iter().filter_map(|(addr, pod)| Some((addr.clone(), pod.tls_name.clone()?)));
    let own_volumes = || {
        let instances = pods.iter().filter(|(_, pod)| pod.facts.instance.is_some());
        let named =
            instances.filter_map(|(addr, pod)| Some((addr.clone(), pod.facts.labels.get(LABEL_INSTANCE)?.clone())));
        spec.instances.as_ref().map(|_| Target::Instances(named.collect()))
    };
    // An instance's own volume has the same data without encryption.
    let export = spec.failover.export.as_ref().filter(|export| !export.unencrypted);
    let of_backups = spec.backup.as_ref().and_then(|backup| backup.repository.encryption.as_ref());
    let key = export.and_then(|export| export.encryption.as_ref().or(of_backups));
    Some(ExportSettings {
        key: key.map(|key| key.secret_name.clone()),
        target: spec.failover.export.as_ref().map_or_else(own_volumes, Target::of)?,
        credentials: spec.credentials.secret_name.clone(),
        tls: spec.tls.clone(),
        had_tls: Default::default(),
        names: names.collect(),
    })
}

/// Returns the servers whose export has succeeded according to the status, with the name of each export Job.
pub(crate) fn exported_servers(status: &MysqlClusterStatus) -> BTreeMap<ServerAddr, String> {
    let saved = status.quarantined.iter().filter_map(|entry| {
        let export = entry.export.as_ref().filter(|export| export.state == ExportState::Succeeded)?;
        Some((entry.address.parse().ok()?, export.job.clone()))
    });
    saved.collect()
}

/// One export of errant transactions. The Job name and file name are deterministic, so every leader derives the same
/// ones.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Export {
    /// Name of the Job.
    pub job: String,
    /// Destination: the PersistentVolumeClaim and the file in it, or the URL of the S3 object.
    pub place: String,
    file: String,
    set: String,
}

impl Export {
    /// Describes the export of the errant transactions of the server `entry`. Returns `None` while their GTID set can
    /// still grow.
    pub fn of(key: &ClusterKey, uid: &str, config: &ExportSettings, entry: &Quarantined) -> Option<Self> {
        let set = entry.extra.as_ref()?.to_string();
        let record = entry.record.as_deref().unwrap_or_default();
        let encrypted = if config.key.is_some() { "|age" } else { "" };
        let purpose = format!("{uid}|{record}|{}|{set}|{}{encrypted}", entry.server, config.target.identity());
        let digest: String = Sha256::digest(purpose).iter().take(8).map(|byte| format!("{byte:02x}")).collect();
        let plain = |text: &str| -> String {
            text.chars().map(|c| if c.is_ascii_alphanumeric() || c == '.' { c } else { '-' }).collect()
        };
        let host: String = plain(entry.server.host()).trim_start_matches(['-', '.']).chars().take(100).collect();
        let file = format!("{}-{host}-{}-{digest}", key.name, entry.server.port());
        let place = format!("{}/{file}.{}", config.target.folder(&entry.server)?, extension(config.key.is_some()));
        Some(Self { job: format!("baton-export-{digest}"), place, file, set })
    }

    /// Like [`Export::of`], and also returns the settings of the export's Job. `saved` is the result of
    /// [`exported_servers`]. An export that was completed without a key stays valid, because it may be impossible to
    /// repeat.
    pub(super) fn current(
        key: &ClusterKey,
        uid: &str,
        config: &ExportSettings,
        saved: &BTreeMap<ServerAddr, String>,
        entry: &Quarantined,
    ) -> Option<(Self, ExportSettings)> {
        let with = |config: ExportSettings| Some((Self::of(key, uid, &config, entry)?, config));
        let plain = with(ExportSettings { key: None, ..config.clone() });
        plain.filter(|(export, _)| saved.get(&entry.server) == Some(&export.job)).or_else(|| with(config.clone()))
    }

    /// Returns the reason why no Job can perform this export, if there is one.
    pub fn impossible(&self) -> Option<&'static str> {
        let reason = "the errant GTID set is too long for an export Job; follow status.quarantined[].instructions";
        (self.set.len() > SET_MAX).then_some(reason)
    }

    /// Builds the request to the instance manager, or returns `None` if a Job performs the export.
    pub(crate) fn request(
        &self,
        key: &ClusterKey,
        config: &ExportSettings,
        entry: &Quarantined,
    ) -> Option<protocol::Export> {
        matches!(config.target, Target::Instances(_)).then(|| protocol::Export {
            file: self.file.clone(),
            set: self.set.clone(),
            cluster: key.to_string(),
            record: entry.record.clone().unwrap_or_default(),
            server: entry.server.to_string(),
        })
    }

    /// Builds the definition of the export Job.
    pub fn task<'a>(
        &self,
        key: &'a ClusterKey,
        uid: &'a str,
        config: &ExportSettings,
        entry: &'a Quarantined,
    ) -> Task<'a> {
        let mut env = vec![
            text("BATON_SERVER", entry.server.to_string()),
            text("BATON_EXTRA", &self.set),
            text("BATON_CLUSTER", key.to_string()),
            text("BATON_RECORD", entry.record.clone().unwrap_or_default()),
            text("BATON_FOLDER", FOLDER),
            text("BATON_FILE", &self.file),
            text("BATON_DEADLINE_SECONDS", PROGRAM_DEADLINE_S.to_string()),
            text("BATON_TLS_MODE", format!("{:?}", config.tls_mode(&entry.server))),
            secret("BATON_USERNAME", &config.credentials, "username"),
            secret("BATON_PASSWORD", &config.credentials, "password"),
        ];
        env.extend(config.target.env());
        env.extend(config.key.as_ref().map(|name| secret("BATON_EXPORT_KEY", name, IDENTITY)));
        let mut volumes = vec![(config.target.volume(), FOLDER.to_owned(), true)];
        if let Some(ca) = &config.tls.ca_secret_name {
            volumes.push((secret_volume("ca", ca), "/tls/ca".to_owned(), false));
            env.push(text("BATON_TLS_CA", "/tls/ca/ca.crt"));
        }
        if let Some(client) = &config.tls.client_secret_name {
            volumes.push((secret_volume("client", client), "/tls/client".to_owned(), false));
            env.push(text("BATON_TLS_CERTIFICATE", "/tls/client/tls.crt"));
            env.push(text("BATON_TLS_KEY", "/tls/client/tls.key"));
        }
        env.extend(config.names.get(&entry.server).map(|name| text("BATON_TLS_NAME", name)));
        Task {
            key,
            uid,
            name: self.job.clone(),
            record: entry.record.as_deref().unwrap_or_default(),
            work: Work::Program(Program {
                args: vec!["job".to_owned(), "export".to_owned()],
                env,
                volumes,
                token: false,
            }),
            hook: None,
            run_s: None,
            deadline_s: DEADLINE_S,
            retries: RETRIES,
            keep_s: KEEP_S,
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::core::model::quarantine::Acknowledged;

    fn one(server: &str, record: Option<&str>, last: u64) -> Quarantined {
        Quarantined {
            server: server.parse().unwrap(),
            version: "9.7.4".parse().unwrap(),
            record: record.map(str::to_owned),
            extra: Some(format!("3e11fa47-71ca-11e1-9e33-c80aa9429562:101-{last}").parse().unwrap()),
            acknowledged: Acknowledged::Impossible,
            reason: String::new(),
        }
    }

    fn key() -> ClusterKey {
        ClusterKey { namespace: "default".to_owned(), name: "shop".to_owned() }
    }

    fn config(target: Target) -> ExportSettings {
        ExportSettings {
            target,
            key: None,
            credentials: "shop".to_owned(),
            tls: mysql_cluster::Tls::default(),
            had_tls: Default::default(),
            names: BTreeMap::new(),
        }
    }

    fn bucket() -> S3Export {
        S3Export {
            bucket: "saved".to_owned(),
            endpoint: Some("https://minio:9000".to_owned()),
            region: "us-east-1".to_owned(),
            prefix: Some("mysql/shop".to_owned()),
            secret_name: "shop-s3".to_owned(),
        }
    }

    #[test]
    fn job_name_is_deterministic_and_unique_per_export() {
        let key = key();
        let config = config(Target::Claim("saved".to_owned()));
        let name = |uid, one: &Quarantined| Export::of(&key, uid, &config, one).unwrap().job;
        let first = one("db-1:3306", Some("shop-7"), 103);
        assert_eq!(name("a", &first), name("a", &first.clone()));
        let others = [
            name("b", &first),
            name("a", &one("db-2:3306", Some("shop-7"), 103)),
            name("a", &one("db-1:3306", Some("shop-8"), 103)),
            name("a", &one("db-1:3306", None, 103)),
            name("a", &one("db-1:3306", Some("shop-7"), 104)),
        ];
        assert!(others.iter().all(|other| *other != name("a", &first)), "{others:?}");
        assert_eq!(name("a", &first), "baton-export-a29f8b23c9c39c02", "the name must be stable across versions");
        let v6 = Export::of(&key, "a", &config, &one("[2001:db8::1]:3306", None, 103)).unwrap();
        assert!(v6.place.starts_with("saved/shop-2001-db8--1-3306-") && v6.place.ends_with(".binlog"), "{}", v6.place);
        let growing = Quarantined { extra: None, ..first };
        assert_eq!(Export::of(&key, "a", &config, &growing), None);
    }

    #[test]
    fn job_name_depends_on_the_destination_but_not_on_its_credentials() {
        let (key, one) = (key(), one("db-1:3306", Some("shop-7"), 103));
        let name = |target| Export::of(&key, "a", &config(target), &one).unwrap().job;
        let changed = |change: fn(&mut S3Export)| {
            let mut bucket = bucket();
            change(&mut bucket);
            name(Target::S3(bucket))
        };
        let names = [
            name(Target::Claim("saved".to_owned())),
            name(Target::Claim("other".to_owned())),
            changed(|_| {}),
            changed(|s3| s3.bucket = "other".to_owned()),
            changed(|s3| s3.endpoint = None),
            changed(|s3| s3.region = "eu-central-1".to_owned()),
            changed(|s3| s3.prefix = None),
        ];
        assert_eq!(names.iter().collect::<std::collections::BTreeSet<_>>().len(), names.len(), "{names:?}");
        assert_eq!(changed(|s3| s3.secret_name = "other".to_owned()), names[2]);
    }

    #[test]
    fn s3_export_job_reads_its_credentials_only_from_the_secret() {
        let (key, one, config) = (key(), one("db-1:3306", Some("shop-7"), 103), config(Target::S3(bucket())));
        let export = Export::of(&key, "a", &config, &one).unwrap();
        assert_eq!(export.place, format!("s3://saved/mysql/shop/{}.binlog", export.file));
        let Work::Program(task) = export.task(&key, "a", &config, &one).work else {
            panic!("expected the operator's image")
        };
        let env = task.env.iter().filter(|variable| variable.name.starts_with("BATON_S3_"));
        insta::assert_yaml_snapshot!(serde_json::to_value((&task.volumes, env.collect::<Vec<_>>())).unwrap());
        let plain = Target::S3(S3Export { prefix: None, ..bucket() });
        assert_eq!(plain.folder(&"db:3306".parse().unwrap()).unwrap(), "s3://saved");
    }

    #[test]
    fn completed_export_without_a_key_stays_current_when_a_key_is_added() {
        let (key, one) = (key(), one("db-1:3306", None, 103));
        let plain = config(Target::Claim("saved".to_owned()));
        let keyed = ExportSettings { key: Some("key".to_owned()), ..plain.clone() };
        let of = |config: &ExportSettings| (Export::of(&key, "a", config, &one).unwrap(), config.clone());
        let current = |job: &str| {
            let saved = BTreeMap::from([(one.server.clone(), job.to_owned())]);
            Export::current(&key, "a", &keyed, &saved, &one).unwrap()
        };
        assert_eq!(current(&of(&plain).0.job), of(&plain));
        assert_eq!(current(&of(&keyed).0.job), of(&keyed));
        assert_eq!(current("of-an-earlier-failover"), of(&keyed));
    }

    #[test]
    fn export_uses_its_own_key_or_else_that_of_the_backups() {
        let backup = json!({ "volume": { "claimName": "backups" }, "encryption": { "secretName": "backup-key" } });
        let used = |backup: &Value, mut export: Value| {
            export["volumeClaimName"] = json!("saved");
            let spec = serde_json::from_value(json!({ "backup": backup, "failover": { "export": export } })).unwrap();
            let (key, one, config) =
                (key(), one("db-1:3306", None, 103), settings_of(&spec, &BTreeMap::new()).unwrap());
            let export = Export::of(&key, "a", &config, &one).unwrap();
            let Work::Program(task) = export.task(&key, "a", &config, &one).work else { panic!("not a program") };
            let variable = task.env.into_iter().find(|variable| variable.name == "BATON_EXPORT_KEY");
            assert_eq!(export.place.ends_with(".binlog.age"), variable.is_some(), "{}", export.place);
            (export.job, variable.map(|variable| variable.value_from.unwrap().secret_key_ref.unwrap().name))
        };
        let (plain, inherited) = (used(&Value::Null, json!({})), used(&backup, json!({})));
        assert_eq!((plain.1.as_deref(), inherited.1.as_deref()), (None, Some("backup-key")));
        assert_ne!(plain.0, inherited.0, "an export in clear text must not count as the encrypted one");
        assert_eq!(used(&backup, json!({ "encryption": { "secretName": "own" } })).1.as_deref(), Some("own"));
        assert_eq!(used(&backup, json!({ "unencrypted": true })), plain);
    }
}
