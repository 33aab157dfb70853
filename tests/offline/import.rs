//! Tests that import orchestrator and MHA files and check the resulting manifests, report or error.
//!
//! The manifests generated from the large files are also an example in `tests/api`, which is tested against a real API
//! server.

mod mha_files;
mod orchestrator_files;
mod properties;
mod samples;

use std::{collections::BTreeMap, fs, path::Path, process::Command};

use baton::{
    api::{MysqlCluster, MysqlFleet},
    import::{
        Imported, Options, Refused,
        clusters::Named,
        manifest::{self, Object},
        mha,
        orchestrator::{self, Clusters},
        settings::{self, Becomes, Kind},
        shell,
    },
};
use serde_json::{Value, json};

const CLUSTERS: [&str; 3] = [
    "shop=db-shop-1.fra1.example.com,db-shop-2.fra1.example.com,db-shop-report.ams1.example.com",
    "cart=cart-1:3307,cart-2:3307",
    "Pay_EU=10.0.1.1,10.0.1.2",
];

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

fn file(name: &str) -> String {
    fs::read_to_string(root().join("tests/import").join(name)).unwrap()
}

fn named() -> Clusters {
    Clusters { named: CLUSTERS.iter().map(|text| text.parse::<Named>().unwrap()).collect(), fleet: None }
}

fn with_hooks(automatic: bool) -> Options {
    Options { hook_image: Some("registry.example/scripts:1".to_owned()), automatic, ..Options::default() }
}

/// Returns the report and manifests as the user sees them, and asserts that the manifests pass CRD validation.
fn rendered(imported: &Imported) -> String {
    let (values, yaml) = (manifest::values(&imported.objects).unwrap(), manifest::yaml(&imported.objects).unwrap());
    let read = yaml.split("---\n").skip(1).map(|text| serde_saphyr::from_str::<Value>(text).unwrap());
    assert_eq!(read.collect::<Vec<_>>(), values);
    imported.objects.iter().zip(values).for_each(|(object, value)| accepted(object, value));
    format!("{}\n{yaml}", imported.report)
}

fn accepted(object: &Object, value: Value) {
    match object {
        Object::Secret(_) => {}
        Object::Cluster(whole) => {
            assert_eq!(crate::schema::broken(&value, None), Vec::<String>::new(), "{value:#}");
            let (mut read, spec) = (serde_json::from_value::<MysqlCluster>(value.clone()).unwrap(), &value["spec"]);
            // These two are left out so that they follow `failover.mode`.
            if spec["detection"]["replicationSettings"].is_null() {
                read.spec.detection.replication_settings = whole.spec.detection.replication_settings;
            }
            if spec["failover"]["readOnlyPrimary"].is_null() {
                read.spec.failover.read_only_primary = whole.spec.failover.read_only_primary;
            }
            assert_eq!(read.spec, whole.spec, "omitted fields must equal their defaults");
        }
        Object::Fleet(whole) => {
            assert_eq!(crate::schema::broken(&value, None), Vec::<String>::new(), "{value:#}");
            let read: MysqlFleet = serde_json::from_value(value).unwrap();
            assert_eq!(read.spec, whole.spec);
            let mut spec = Value::Object(whole.spec.template.clone());
            spec["servers"] = json!([{ "host": "10.0.0.1" }]);
            let cluster = json!({ "kind": "MysqlCluster", "metadata": { "name": "one" }, "spec": spec });
            assert_eq!(crate::schema::broken(&cluster, None), Vec::<String>::new(), "{cluster:#}");
        }
    }
}

#[test]
fn orchestrator_production_file_imports_as_detect_only() {
    let imported = orchestrator::import(&file("production.json"), &named(), &Options::default()).unwrap();
    let text = rendered(&imported);
    assert!(!text.contains("only-for-orchestrator") && !text.contains("secret-of"), "{text}");
    insta::assert_snapshot!(text);
}

#[test]
fn orchestrator_production_file_imports_as_automatic_with_hooks() {
    let imported = orchestrator::import(&file("production.json"), &named(), &with_hooks(true)).unwrap();
    insta::assert_snapshot!(rendered(&imported));
}

#[test]
fn seeds_become_clusters() {
    let imported = orchestrator::import(&file("minimal.json"), &Clusters::default(), &Options::default()).unwrap();
    insta::assert_snapshot!(rendered(&imported));
}

#[test]
fn certificates_are_verified_as_orchestrator_verified_them() {
    let clusters = Clusters { named: vec!["shop=10.0.0.1".parse().unwrap()], fleet: None };
    for (text, ca) in [
        (r#"{ "MySQLTopologyUseMutualTLS": true }"#, Some("ca.crt=/etc/ssl/certs/ca-certificates.crt")),
        (r#"{ "MySQLTopologyUseMixedTLS": true }"#, Some("ca.crt=/etc/ssl/certs/ca-certificates.crt")),
        (r#"{ "MySQLTopologySSLCAFile": "/ca.pem" }"#, Some("ca.crt=/ca.pem")),
        (r#"{ "MySQLTopologyUseMutualTLS": true, "MySQLTopologySSLSkipVerify": true }"#, None),
    ] {
        let output = rendered(&orchestrator::import(text, &clusters, &Options::default()).unwrap());
        assert_eq!(output.contains("caSecretName: baton-mysql-ca"), ca.is_some(), "{output}");
        assert!(ca.is_none_or(|ca| output.contains(ca) && output.contains("mode: VerifyIdentity")), "{output}");
    }
}

#[test]
fn paths_in_printed_commands_are_quoted() {
    let clusters = Clusters { named: vec!["shop=db-1".parse().unwrap()], fleet: None };
    let options = Options { namespace: Some("a b".to_owned()), ..Options::default() };
    for (ca, argument) in [("/my certs/$(id)", "'/my certs/$(id)'"), ("/ca,more=/key", "/dev/stdin < '/ca,more=/key'")]
    {
        let file = json!({ "MySQLTopologyUseMutualTLS": true, "MySQLTopologySSLCAFile": ca,
            "MySQLTopologySSLCertFile": "/a;b", "MySQLTopologySSLPrivateKeyFile": "/ann's" });
        let output = rendered(&orchestrator::import(&file.to_string(), &clusters, &options).unwrap());
        assert!(output.contains(&format!("-n 'a b' --from-file=ca.crt={argument}\n")), "{output}");
        assert!(output.contains(r"--cert='/a;b' --key='/ann'\''s'"), "{output}");
    }
}

#[test]
fn fleet_requires_clusters_with_identical_settings() {
    let options = Options { secret: Some("there".to_owned()), ..with_hooks(true) };
    let import = |text: &str, named: &[&str]| {
        let named = named.iter().map(|text| text.parse().unwrap()).collect();
        orchestrator::import(text, &Clusters { named, fleet: Some("all".to_owned()) }, &options)
    };
    let alike = import(&file("verified.json"), &["shop=10.0.0.1", "Pay_EU=10.0.1.1,10.0.1.2"]);
    insta::assert_snapshot!(rendered(&alike.unwrap()));
    for (text, reason) in [
        (r#"{ "RecoverMasterClusterFilters": ["alias=a"] }"#, "spec.failover of b differs from the first cluster's"),
        (r#"{ "DataCenterPattern": "[.](.*)" }"#, "assign zones, regions or labels, which a fleet's seeds cannot hold"),
    ] {
        let Refused(problems) = import(text, &["a=db-1.fra", "b=db-2.fra"]).unwrap_err();
        assert!(problems[0].contains(reason), "{problems:?}");
    }
}

#[test]
fn a_file_without_clusters_has_a_report_and_no_manifests() {
    let imported = orchestrator::import("{}", &Clusters::default(), &Options::default()).unwrap();
    assert!(imported.objects.is_empty() && imported.report.taken.is_empty(), "{imported:?}");
}

#[test]
fn reload_applies_only_settings_shared_by_all_clusters() {
    let (mut spec, report) = orchestrator::reload::read(&file("production.json")).unwrap();
    let wanted = json!({
        "discovery": { "from": "ReplicaHosts" },
        "failover": { "blockPeriod": "30m" },
        "promotion": {
            "lagQuery": "SELECT TIMESTAMPDIFF(SECOND, beat, NOW()) FROM platform.heartbeat", "maxLag": "5m",
            "relayLog": "Wait", "within": "Zone",
        },
        "queries": {
            "domain": "SELECT write_name FROM platform.cluster", "serverAlias": "SELECT @@report_host",
            "promotionRule": "SELECT promotion FROM platform.server WHERE host = @@report_host",
        },
    });
    assert_eq!(spec, wanted);
    spec["credentials"] = json!({ "secretName": "there" });
    spec["servers"] = json!([{ "host": "10.0.0.1" }]);
    let cluster = json!({ "kind": "MysqlCluster", "metadata": { "name": "one" }, "spec": spec });
    assert_eq!(crate::schema::broken(&cluster, None), Vec::<String>::new());
    for setting in
        ["MySQLTopologyPassword", "PreFailoverProcesses", "DiscoveryIgnoreReplicaHostnameFilters", "RaftEnabled"]
    {
        assert!(report.contains(&format!("not applied: {setting}: ")), "{setting}: {report}");
    }
    assert!(!report.contains("only-for-orchestrator") && !report.contains("secret-of"), "{report}");
    assert_eq!(
        orchestrator::reload::read("{}"),
        Ok((json!({}), String::new())),
        "an empty file must clear previously applied settings"
    );
}

#[test]
fn passwords_are_written_on_request() {
    let options = Options { passwords: true, ..with_hooks(false) };
    let text = rendered(&orchestrator::import(&file("production.json"), &named(), &options).unwrap());
    assert!(text.contains("password: only-for-orchestrator") && text.contains("access_token=d2f0"), "{text}");
    assert!(!text.contains("secret-of"), "{text}");
    let text = rendered(&mha::import(&file("app1.cnf"), None, "app1", &options).unwrap());
    assert!(text.contains("replication-password: only-for-replicas"), "{text}");
}

#[test]
fn mha_file_imports_as_detect_only() {
    let global = file("masterha_default.cnf");
    let imported = mha::import(&file("app1.cnf"), Some(&global), "app1", &Options::default()).unwrap();
    let text = rendered(&imported);
    assert!(!text.contains("only-for"), "{text}");
    insta::assert_snapshot!(text);
}

#[test]
fn mha_file_imports_as_automatic_with_scripts() {
    let imported = mha::import(&file("app1.cnf"), None, "App_1", &with_hooks(true)).unwrap();
    insta::assert_snapshot!(rendered(&imported));
}

#[test]
fn invalid_files_are_refused_with_the_reason() {
    let folder = root().join("tests/import/refused");
    let mut refusals = BTreeMap::new();
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        let text = fs::read_to_string(&path).unwrap();
        let name = path.file_name().unwrap().to_string_lossy().into_owned();
        let outcome = if name.ends_with(".cnf") {
            mha::import(&text, None, "app1", &Options::default())
        } else {
            orchestrator::import(&text, &named(), &Options::default())
        };
        let Refused(reasons) = outcome.expect_err(&name);
        refusals.insert(name, reasons);
    }
    insta::assert_yaml_snapshot!(refusals);
}

#[test]
fn values_beyond_schema_limits_are_omitted_and_reported() {
    let commands: Vec<_> = (0..40).map(|index| format!("/scripts/{index}")).collect();
    let long = "x".repeat(5000);
    let text = json!({
        "RecoveryPeriodBlockSeconds": u64::MAX,
        "FailMasterPromotionOnLagMinutes": u64::MAX,
        "ReplicationLagQuery": "SELECT 1",
        "DetectRegionQuery": long,
        "DiscoveryIgnoreHostnameFilters": [long, "ok", ""],
        "PromotionIgnoreHostnameFilters": (0..70).map(|index| format!("^db-{index}$")).collect::<Vec<_>>(),
        "PreFailoverProcesses": [long, "cat <<END\n{failedHost}\nEND"],
        "PostFailoverProcesses": commands,
    });
    let text = rendered(&orchestrator::import(&text.to_string(), &named(), &with_hooks(false)).unwrap());
    for wanted in [
        "omitted pre-failover-1: the command is longer",
        "omitted pre-failover-2: placeholders in or after a here-document",
        "omitted post-failover-33: a cluster is limited to 32 hooks",
        "the field is limited to 64 patterns",
        "omitted: the query is longer than 4096 characters",
        "blockPeriod: 87600h",
    ] {
        assert!(text.contains(wanted), "{wanted}: {text}");
    }
}

#[test]
fn failover_stays_off_if_an_aborting_hook_is_omitted() {
    let automatic = |text: &str, image: bool| {
        let text = format!(r#"{{ "RecoverMasterClusterFilters": ["*"], {text} }}"#);
        let options =
            Options { hook_image: image.then(|| "scripts:1".to_owned()), automatic: true, ..Options::default() };
        let text = rendered(&orchestrator::import(&text, &named(), &options).unwrap());
        let detect_only = text.contains("failover.mode is DetectOnly despite --automatic");
        assert_eq!(text.contains("\n    mode: Automatic"), !detect_only, "{text}");
        !detect_only
    };
    let [ask, secret] = ["/scripts/ask", "/scripts/ask --password top"]
        .map(|command| format!(r#""PreFailoverProcesses": ["{command}"]"#));
    assert!(automatic(&ask, true));
    assert!(!automatic(&ask, false) && !automatic(&secret, true));
    assert!(
        automatic(r#""PostFailoverProcesses": ["/scripts/tell"]"#, false),
        "a PostFailover hook cannot abort a failover"
    );
    let options = Options { automatic: true, ..Options::default() };
    let text = rendered(&mha::import(&file("app1.cnf"), None, "app1", &options).unwrap());
    assert!(text.contains("\n    mode: DetectOnly"), "shutdown_script was omitted, so failover must stay off: {text}");
}

/// Runs each command twice, once with values pasted in as orchestrator does and once with variables. The output must be
/// the same.
#[test]
fn rewritten_commands_behave_like_commands_with_pasted_values() {
    let values = [("failedHost", "db-1"), ("countReplicas", "3"), ("failureDescription", "no writes, 3 replicas")];
    let variables = ["ORC_FAILED_HOST", "ORC_COUNT_REPLICAS", "ORC_FAILURE_DESCRIPTION"];
    let run = |command: &str| {
        let env = variables.iter().zip(values.map(|(_, value)| value));
        let output = Command::new("bash").args(["-c", command]).envs(env).env("ORC_LOST_REPLICAS", "a:1,b:2").output();
        let output = output.unwrap();
        assert!(output.stderr.is_empty(), "{command}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap()
    };
    for command in [
        "echo {failedHost}:{countReplicas}",
        "echo 'it is {failedHost}, {failureDescription}'",
        r#"echo "it's {failedHost}: '{failureDescription}'" '"{failedHost}"'"#,
        r"echo $'it\'s\t{failedHost}'",
        r#"echo "$(printf '%s-%s' {failedHost} "{countReplicas}")" `echo {failedHost}`"#,
        "echo $(( {countReplicas} + 1 )); if [ {countReplicas} -gt 2 ]; then echo many; fi",
        "case {failedHost} in db-1) echo one;; *) echo other;; esac # isn't {failedHost}\necho '{failedHost}'",
        r#"echo '{"text": "{failedHost}"}' {a,b} ${HOME:+home} \{failedHost\}"#,
        "bash -c 'echo {failedHost}'",
        "echo {countLostReplicas} '{countLostReplicas}' \"{countLostReplicas}\"",
    ] {
        let completed = values.iter().fold(command.replace("{countLostReplicas}", "2"), |text, (token, value)| {
            text.replace(&format!("{{{token}}}"), value)
        });
        assert_eq!(run(&shell::with_variables(command).unwrap()), run(&completed), "{command}");
    }
}

/// Returns the other settings that `setting` needs in order to have an effect.
fn prerequisites(setting: &str) -> Value {
    match setting {
        "MySQLTopologySSLSkipVerify" => json!({ "MySQLTopologyUseMutualTLS": true, "MySQLTopologySSLCAFile": "/ca" }),
        "MySQLTopologySSLCertFile" => {
            json!({ "MySQLTopologyUseMutualTLS": true, "MySQLTopologySSLPrivateKeyFile": "/key" })
        }
        "MySQLTopologySSLPrivateKeyFile" => {
            json!({ "MySQLTopologyUseMutualTLS": true, "MySQLTopologySSLCertFile": "/cert" })
        }
        "FailMasterPromotionOnLagMinutes" => json!({ "ReplicationLagQuery": "SELECT 1" }),
        "RecoveryPeriodBlockMinutes" => json!({ "RecoveryPeriodBlockSeconds": 0 }),
        "RecoveryIgnoreHostnameFilters" | "RecoverNonWriteableMaster" => {
            json!({ "RecoverMasterClusterFilters": ["*"] })
        }
        "ProcessesShellCommand" => json!({ "PostFailoverProcesses": ["/scripts/after"] }),
        _ => json!({}),
    }
}

#[test]
fn every_setting_that_becomes_a_field_changes_it() {
    // The first two settings describe Baton's default behavior. `DiscoverySeeds` is ignored because the test names its
    // cluster.
    let without = ["MySQLTopologyUseMixedTLS", "DelayMasterPromotionIfSQLThreadNotUpToDate", "DiscoverySeeds"];
    let clusters = Clusters { named: vec!["shop=db-1".parse().unwrap()], fleet: None };
    let field = |file: &Value, path: &str| {
        let imported = orchestrator::import(&file.to_string(), &clusters, &with_hooks(true)).unwrap();
        let Some(Object::Cluster(cluster)) = imported.objects.last() else { panic!("{imported:?}") };
        serde_json::to_value(&cluster.spec).unwrap().pointer(&format!("/{}", path.replace('.', "/"))).cloned()
    };
    let mut changed = 0;
    for group in orchestrator::settings::all() {
        let Becomes::Field(path, _) = group.becomes else { continue };
        for (name, kind) in group.settings.iter().filter(|(name, _)| !without.contains(name)) {
            let mut file = prerequisites(name);
            let before = field(&file, path);
            file[*name] = match kind {
                Kind::Flag => json!(true),
                Kind::Number => json!(7),
                Kind::Texts => json!(["/scripts/do {failedHost}"]),
                Kind::Pattern => json!("(db)"),
                Kind::Patterns | Kind::Filters => json!(["db-1"]),
                _ => json!("SELECT 'x'"),
            };
            assert_ne!(field(&file, path), before, "{name} changes spec.{path}");
            changed += 1;
        }
    }
    assert!(changed > 40, "{changed}");
}

/// Asserts that a file contains `text`. If `BATON_BLESS` is set, rewrites the file first.
fn current(path: &str, text: &str) {
    let path = root().join(path);
    if std::env::var_os("BATON_BLESS").is_some() {
        fs::write(&path, text).unwrap();
    }
    let found = fs::read_to_string(&path).unwrap_or_default();
    assert!(
        found == text,
        "{} is out of date; run BATON_BLESS=1 cargo test --features testing --test offline import::",
        path.display()
    );
}

#[test]
fn imported_example_for_the_api_server_tests_is_current() {
    let options = Options { secret: Some("shop-mysql".to_owned()), ..with_hooks(true) };
    let of_orchestrator = orchestrator::import(&file("production.json"), &named(), &options).unwrap();
    let verified = Clusters { fleet: Some("imported".to_owned()), named: vec!["tls=10.0.0.1".parse().unwrap()] };
    let verified = orchestrator::import(&file("verified.json"), &verified, &options).unwrap();
    let of_mha = mha::import(&file("app1.cnf"), None, "app1", &options).unwrap();
    let objects = [of_orchestrator.objects, verified.objects, of_mha.objects].concat();
    let yaml = manifest::yaml(&objects).unwrap();
    let header = "# What `baton import` makes of the files in tests/import.\n";
    current("tests/api/accepted/imported.yaml", &yaml.replacen("---\n", header, 1));
}

/// Renders the groups of settings as a Markdown table.
fn settings_table(groups: &[settings::Group]) -> String {
    let mut table = "| setting | becomes |\n| --- | --- |\n".to_owned();
    for group in groups {
        let names: Vec<_> = group.settings.iter().map(|(name, _)| format!("`{name}`")).collect();
        let becomes = match group.becomes {
            Becomes::Field(path, "") => format!("`spec.{path}`"),
            Becomes::Field(path, about) => format!("`spec.{path}`: {about}"),
            Becomes::Secret(key) => format!("`{key}` of the Secret"),
            Becomes::Place(place) => place.to_owned(),
            Becomes::Nothing(reason) => format!("nothing: {reason}"),
        };
        table.push_str(&format!("| {} | {becomes} |\n", names.join(", ")));
    }
    table
}

#[test]
fn the_page_about_migration_has_every_setting() {
    let path = "docs/import-settings.md";
    let mut page = fs::read_to_string(root().join(path)).unwrap();
    let groups = orchestrator::settings::all();
    for (mark, groups) in [("orchestrator", groups.as_slice()), ("mha", mha::GROUPS)] {
        let [begin, end] = [format!("<!-- settings of {mark} -->\n"), format!("<!-- end of {mark} -->\n")];
        let (before, rest) = page.split_once(&begin).expect(&begin);
        let (_, after) = rest.split_once(&end).expect(&end);
        page = format!("{before}{begin}{}{end}{after}", settings_table(groups));
    }
    current(path, &page);
}
