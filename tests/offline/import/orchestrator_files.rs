//! Tests with realistic, often untidy orchestrator files.

use baton::{
    api::mysql_cluster::{Mode, PromotionRule},
    import::{Imported, manifest},
};
use serde_json::{Map, Value, json};

use crate::import::{
    rendered,
    samples::{from_orchestrator, recovered, run, sample, secret_key, spec},
};

fn shop(name: &str) -> Imported {
    from_orchestrator(&sample(name), Some("shop=192.0.2.11")).unwrap()
}

#[test]
fn comments_and_trailing_text_do_not_change_the_result() {
    let clean = manifest::yaml(&recovered(json!({ "MySQLTopologyUser": "dba" })).objects).unwrap();
    for name in ["orc-hash-comment.json", "orc-text-after-object.json"] {
        assert_eq!(manifest::yaml(&shop(name).objects).unwrap(), clean, "{name}");
    }
    let text = "\u{feff}// a \"\r{ /* b\r */ \"PostFailoverProcesses\": [\"echo \\\"a # b\\\" //c\"] }\r, {}";
    let imported = from_orchestrator(text, Some("shop=db-1")).unwrap();
    assert_eq!(run(&spec(&imported).hooks[0], &[]), "a # b //c\n");
    assert!(imported.report.next[0].starts_with("line 4: the text after the closing brace is ignored"));
}

#[test]
fn stray_spaces_are_trimmed_from_the_user_and_reported_in_a_pattern() {
    let imported = recovered(json!({ "MySQLTopologyUser": " dba ", "PromotionIgnoreHostnameFilters": ["^backup "] }));
    assert_eq!(secret_key(&imported, "username"), "dba");
    assert!(rendered(&imported).contains(r#""^backup " contains white space"#));
}

#[test]
fn a_command_in_gbk_keeps_its_text() {
    assert_eq!(run(&spec(&shop("orc-gbk.json")).hooks[0], &[]), "切换完成\n");
}

#[test]
fn a_setting_that_is_given_twice_is_reported() {
    let imported = from_orchestrator(r#"{ "Debug": true, "debug": false }"#, Some("shop=db-1")).unwrap();
    assert!(imported.report.next[0].starts_with("Debug is set twice"));
}

#[test]
fn passwords_in_commands_are_not_printed() {
    let text = rendered(&shop("orc-passwords-in-hooks.json"));
    assert!(!text.contains("CanaryPw"), "{text}");
    assert_eq!(text.matches("the command seems to contain a password").count(), 9, "{text}");
    let plain =
        from_orchestrator(&sample("orc-passwords-in-hooks.json").replace("CanaryPw", "plain"), Some("shop=db-1"));
    assert!(spec(&plain.unwrap()).hooks.is_empty(), "passwords must be detected by position, not only by value");
}

#[test]
fn an_aborting_hook_that_cannot_write_its_log_keeps_failover_off() {
    let imported = shop("orc-prefailover-writes-var-log.json");
    assert_eq!(spec(&imported).failover.mode, Mode::DetectOnly);
    assert!(rendered(&imported).contains("the command writes to /var/log/failover.log"));
    let harmless =
        recovered(json!({ "PreFailoverProcesses": ["date >> /tmp/a"], "PostFailoverProcesses": ["date > /a"] }));
    assert_eq!(spec(&harmless).failover.mode, Mode::Automatic);
    assert!(rendered(&harmless).contains("post-failover-1 is likely to fail: the command writes to /a"));
}

#[test]
fn never_promote_patterns_become_rules() {
    let upper = from_orchestrator(&sample("orc-upper-case-hosts.json"), Some("shop=DB-1,DB-BACKUP1")).unwrap();
    let regex = shop("orc-never-promote-regex.json");
    for (imported, pattern, mode) in
        [(&upper, "^DB-BACKUP[0-9]", Mode::DetectOnly), (&regex, "^db-(backup|report)", Mode::Automatic)]
    {
        let [rule] = spec(imported).promotion.rules.as_slice() else { panic!("{}", rendered(imported)) };
        assert_eq!((rule.matches.host_pattern.as_deref(), rule.rule), (Some(pattern), PromotionRule::MustNot));
        assert_eq!(spec(imported).failover.mode, mode);
    }
    assert!(rendered(&upper).contains("a filter matches a server of shop, so the mode is DetectOnly"));
}

#[test]
fn failover_stays_off_if_a_safeguard_is_left_out() {
    let many: Vec<_> = (0..65).map(|index| format!("^db-{index}$")).collect();
    for (setting, value) in [
        ("PromotionIgnoreHostnameFilters", json!(many)),
        ("PromotionIgnoreHostnameFilters", json!(["a".repeat(257)])),
        ("PromotionIgnoreHostnameFilters", json!(["a{17000}"])),
        ("DiscoveryIgnoreReplicaHostnameFilters", json!(many)),
        ("DetectPromotionRuleQuery", json!("x".repeat(5000))),
        ("PreGracefulTakeoverProcesses", json!(["/scripts/ask --password top"])),
    ] {
        let imported = recovered(json!({ setting: value }));
        assert_eq!(spec(&imported).failover.mode, Mode::DetectOnly, "{setting}");
        assert!(rendered(&imported).contains(&format!("despite --automatic, because {setting} ")), "{setting}");
    }
}

#[test]
fn the_report_explains_aliases_that_do_not_work() {
    let imported = from_orchestrator(&sample("orc-alias-filter.json"), None).unwrap();
    let text = rendered(&imported);
    assert_eq!(spec(&imported).failover.mode, Mode::DetectOnly);
    assert!(text.contains("no filter matches the name") && text.contains("pass --cluster ALIAS=HOST:PORT"), "{text}");
    let refusal = from_orchestrator(&sample("orc-alias-with-space.json"), None).unwrap_err().to_string();
    assert!(refusal.starts_with(r#"invalid cluster name "shop main": use at most 52 letters"#), "{refusal}");
}

#[test]
fn seeds_with_long_host_names_get_valid_and_different_names() {
    let seeds =
        ["a", "b"].map(|end| format!("orders-production.cluster-c9akciq32.eu-central-1.rds.example.{end}:3307"));
    let imported = from_orchestrator(&json!({ "DiscoverySeeds": seeds }).to_string(), None).unwrap();
    let objects = manifest::values(&imported.objects).unwrap();
    let clusters: Vec<_> = objects.iter().filter(|object| object["kind"] == "MysqlCluster").collect();
    assert_eq!(clusters.len(), 2);
    for cluster in clusters {
        assert_eq!(crate::schema::broken(cluster, None), [""; 0]);
    }
}

#[test]
fn the_report_asks_for_a_replication_account() {
    assert!(rendered(&recovered(json!({}))).contains("Secret shop-baton-mysql has replication-username"));
}

#[test]
fn free_text_never_runs_in_a_second_shell() {
    let commands = [
        "bash -lc 'echo {failureDescription}'",
        "echo \"echo {failureDescription}\" | sh",
        "eval echo {failureDescription} {successorAlias}",
        "sh -c \"echo '{failureDescription}'\"",
        "sh -c 'NAME={successorAlias} echo done'",
        "sh -c \"echo $ORC_FAILURE_DESCRIPTION\"",
    ];
    // The marker prints RAN if a shell executes it.
    let marker = r#"printf "R\101N""#;
    let texts =
        [format!("$({marker})"), format!("`{marker}`"), format!("a'; {marker}; echo '"), format!("a\n{marker}")];
    for shell in ["sh", "bash"] {
        let imported = recovered(json!({ "ProcessesShellCommand": shell, "PostFailoverProcesses": commands }));
        let hooks = &spec(&imported).hooks;
        assert_eq!(hooks.len(), commands.len());
        for (hook, text) in hooks.iter().flat_map(|hook| texts.iter().map(move |text| (hook, text.as_str()))) {
            let output = run(hook, &[("ORC_FAILURE_DESCRIPTION", text), ("ORC_SUCCESSOR_ALIAS", text)]);
            assert!(!output.contains("RAN"), "{shell} {}: {output}", hook.name);
        }
        assert_eq!(run(&hooks[1], &[("ORC_FAILURE_DESCRIPTION", "disk full: 切换")]), "disk full: 切换\n");
    }
}

#[test]
fn each_of_many_seeds_gets_its_alias() {
    let seeds: Vec<_> = (0..200).map(|i| format!("DB{i}.example:3306")).collect();
    let aliases: Map<_, _> = (0..200).map(|i| (format!("^db{i}[.]"), Value::from(format!("c{i}")))).collect();
    let text = json!({ "DiscoverySeeds": seeds, "ClusterNameToAlias": aliases }).to_string();
    let imported = from_orchestrator(&text, None).unwrap();
    assert_eq!((imported.objects.len(), spec(&imported).servers[0].host.as_str()), (201, "db99.example"));
    assert!(imported.report.taken.iter().all(|line| line.notes.len() <= 20));
}

#[test]
fn input_past_a_limit_is_refused_with_the_limit() {
    let seeds = |count: usize| (0..count).map(|i| format!("db{i}")).collect::<Vec<_>>();
    let settings: Map<_, _> = seeds(2001).into_iter().map(|name| (name, json!(1))).collect();
    let long_hooks = vec!["a ".repeat(2000); 32];
    for (file, limit) in [
        (json!({ "rows": "x".repeat(1 << 20) }), "limit of 1 MiB"),
        (Value::Object(settings), "the limit is 2000"),
        (json!({ "DiscoverySeeds": seeds(10_001) }), "limit of 10000"),
        (json!({ "DiscoverySeeds": seeds(129), "ClusterNameToAlias": { ".": "all" } }), "limit for a cluster is 128"),
        (json!({ "DiscoverySeeds": seeds(300), "PostFailoverProcesses": long_hooks }), "limit of 32 MiB"),
        (json!({ "DataCenterPattern": "a".repeat(16_385) }), "limit of 16384 bytes"),
        (json!({ "DataCenterPattern": "(a{1000}){1000}" }), "when compiled"),
    ] {
        let refusal = from_orchestrator(&file.to_string(), None).unwrap_err().to_string();
        assert!(refusal.contains(limit), "{limit}: {refusal}");
    }
}
