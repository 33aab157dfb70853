//! Tests with realistic, often untidy MHA files.

use baton::{
    api::mysql_cluster::{Mode, PromotionRule},
    import::{Options, Refused, manifest, mha, text::decode},
};

use crate::import::{
    rendered,
    samples::{from_mha, run, sample, secret_key, spec},
    with_hooks,
};

const CLEAN: &str =
    "[server default]\nuser=dba\npassword=CanaryPw1\n[server1]\nhostname=192.0.2.11\n[server2]\nhostname=192.0.2.12\n";

fn manifests(text: &str) -> String {
    let options = Options { passwords: true, ..with_hooks(true) };
    manifest::yaml(&mha::import(text, None, "app1", &options).unwrap().objects).unwrap()
}

#[test]
fn untidy_samples_give_the_result_of_the_clean_file() {
    for name in [
        "bom",
        "gbk-comment",
        "section-comment",
        "tab-semicolon",
        "zero-with-comment",
        "no-master-false",
        "empty-shutdown-with-comment",
    ] {
        assert_eq!(manifests(&sample(&format!("mha-{name}.cnf"))), manifests(CLEAN), "{name}");
    }
    assert_eq!(
        manifests(&sample("mha-cr-line-ends.cnf")),
        manifests(&sample("mha-two-clusters-a.cnf").replace("_a", ""))
    );
    assert_eq!(manifests(&format!("\u{feff}{}", CLEAN.replace('\n', "\r"))), manifests(CLEAN));
}

#[test]
fn encodings_are_recognised_and_a_guess_is_reported() {
    let marked = format!("\u{feff}{CLEAN}");
    for text in [CLEAN, marked.as_str()] {
        for to_bytes in [u16::to_le_bytes, u16::to_be_bytes] {
            assert_eq!(decode(&text.encode_utf16().flat_map(to_bytes).collect::<Vec<_>>()).unwrap().text, CLEAN);
        }
    }
    let comment = decode(b"# f\xfcr\nuser=a").unwrap();
    assert_eq!((comment.text.as_str(), comment.warning), ("# für\nuser=a", None));
    let value = decode(b"# x\r\npassword=f\xfcr").unwrap();
    assert!(value.warning.unwrap().contains("Latin-1 (line 2)"));
    assert!(decode(b"\x1f\x8b\x08\0").unwrap_err().to_string().contains("not a text file"));
}

#[test]
fn passwords_are_read_as_mha_reads_them() {
    let options = Options { passwords: true, ..Options::default() };
    let import = |text: &str| mha::import(text, None, "app1", &options).unwrap();
    let imported = import(&sample("mha-password-semicolon.cnf"));
    assert_eq!(secret_key(&imported, "password"), "ab ;cd");
    assert!(imported.report.next[0].starts_with("line 3: the text after # or ; is part of password"));
    for (written, wanted) in
        [("ab ; cd", "ab"), ("ab\t;\tcd", "ab"), ("a#b # c", "a#b # c"), ("\"a=b\" ", "a=b"), ("ab'", "ab")]
    {
        assert_eq!(secret_key(&import(&CLEAN.replace("CanaryPw1", written)), "password"), wanted, "{written}");
    }
}

#[test]
fn a_user_keeps_its_own_password() {
    let text = "[server1]\nhostname=a\nuser=zoe\npassword=1\n[server2]\nhostname=b\nuser=ann\npassword=2";
    let imported = mha::import(text, None, "app1", &Options { passwords: true, ..Options::default() }).unwrap();
    assert_eq!((secret_key(&imported, "username"), secret_key(&imported, "password")), ("zoe", "1"));
}

#[test]
fn flags_are_understood_or_refused_with_the_line() {
    let rule = |value: &str| {
        from_mha(&format!("{CLEAN}no_master={value}")).map(|imported| spec(&imported).servers[1].promotion)
    };
    for yes in ["1", "2", "'1'", "1 # backup", "1;backup", "Yes"] {
        assert_eq!(rule(yes), Ok(Some(PromotionRule::MustNot)), "{yes}");
    }
    for no in ["0", "00", "\"0\" ;x", "0#x", "OFF", ""] {
        assert_eq!(rule(no), Ok(None), "{no}");
    }
    assert_eq!(rule("maybe"), Err(Refused(vec![r#"line 8: no_master is "maybe"; it must be 1 or 0"#.to_owned()])));
}

#[test]
fn a_repeated_section_is_merged_and_a_replaced_value_is_reported() {
    let imported = from_mha(&format!("{CLEAN}[server1]\nno_master=1\n[server2]\nhostname=192.0.2.13")).unwrap();
    let servers: Vec<_> =
        spec(&imported).servers.iter().map(|server| (server.host.as_str(), server.promotion)).collect();
    assert_eq!(servers, [("192.0.2.11", Some(PromotionRule::MustNot)), ("192.0.2.13", None)]);
    assert!(rendered(&imported).contains("line 11: hostname replaces an earlier value in [server2]"));
}

#[test]
fn two_files_write_different_secrets() {
    let secret = |name: &str| {
        let imported = mha::import(&sample(&format!("{name}.cnf")), None, name, &Options::default()).unwrap();
        let written = manifest::values(&imported.objects).unwrap()[0]["metadata"]["name"].clone();
        assert_eq!(written, spec(&imported).credentials.secret_name.as_str());
        written
    };
    assert_ne!(secret("mha-two-clusters-a"), secret("mha-two-clusters-b"));
}

#[test]
fn a_comment_does_not_swallow_the_arguments() {
    let text = sample("mha-script-with-comment.cnf").replace("/scripts/move_vip", "echo '#'");
    let output = run(&spec(&from_mha(&text).unwrap()).hooks[0], &[]);
    assert!(output.starts_with("# --command=start --orig_master_ip=192.0.2.11"), "{output}");
}

#[test]
fn the_usual_vip_script_gets_its_ssh_user() {
    let imported = from_mha(&sample("mha-ssh-user.cnf")).unwrap();
    assert_eq!(run(&spec(&imported).hooks[0], &[]), "would run: ssh dbadmin@192.0.2.12 vip-up\n");
}

#[test]
fn scripts_get_the_arguments_that_mha_passes() {
    let scripts = ["shutdown", "master_ip_failover", "master_ip_online_change", "report"];
    let scripts = scripts.map(|name| format!("{name}_script=printf '%s|'\n")).concat();
    let imported = from_mha(&format!(
        "[server default]\n{scripts}ssh_user=dba\nmaster_pid_file=/run/a.pid\n\
         [server1]\nhostname=db-1\nip=192.0.2.11\nssh_host=admin-1\n[server2]\nhostname=192.0.2.12\nssh_user=ops\nssh_port=2222"
    ))
    .unwrap();
    let old = "--orig_master_ip=192.0.2.11|--orig_master_port=3306|--orig_master_host=db-1";
    let old_ssh = "--orig_master_ssh_host=admin-1|--orig_master_ssh_ip=admin-1";
    let new = "--new_master_ip=192.0.2.12|--new_master_port=3306|--new_master_host=192.0.2.12";
    let new_login = "--new_master_ssh_port=2222|--new_master_user=dba|--new_master_password=a b";
    let wanted = [
        "--command=stop|--ip=192.0.2.11|--port=3306|--host=db-1|--ssh_user=dba|--ssh_host=admin-1|--ssh_ip=admin-1|\
         --pid_file=/run/a.pid|"
            .to_owned(),
        format!("--command=start|{old}|{old_ssh}|{new}|--ssh_user=ops|{new_login}|"),
        format!(
            "--command=start|{old}|--orig_master_ssh_user=dba|{old_ssh}|--orig_master_user=dba|--orig_master_password=a b|\
             {new}|--new_master_ssh_user=ops|{new_login}|--orig_master_is_new_slave|"
        ),
        "--orig_master_host=db-1|--new_master_host=192.0.2.12|--new_slave_hosts=db-3|--conf=app1.cnf|\
         --subject=: failover of 192.0.2.11: |--body=a  id  |"
            .to_owned(),
    ];
    let env = [
        ("ORC_REPLICA_HOSTS", "192.0.2.12:3306,db-3:3306,db-4:3306"),
        ("ORC_LOST_REPLICAS", "db-4:3306"),
        ("BATON_MESSAGE", "a `id`"),
    ];
    let hooks = &spec(&imported).hooks;
    assert_eq!(hooks.iter().map(|hook| run(hook, &env)).collect::<Vec<_>>(), wanted);
    assert!(!run(&hooks[3], &[("ORC_SUCCESSOR_HOST", "")]).contains("--new_"), "there is no new primary");
    assert!(rendered(&imported).contains("key: password"));
}

#[test]
fn each_server_is_shut_down_by_its_own_script() {
    let text = "[server default]\nshutdown_script=echo any\n[server1]\nhostname=a\nshutdown_script=echo first\n\
                [server2]\nhostname=b\nshutdown_script=\n[server3]\nhostname=c";
    let imported = from_mha(text).unwrap();
    for (host, wanted) in [("a", "first"), ("b", ""), ("c", "any")] {
        let output = run(&spec(&imported).hooks[0], &[("ORC_FAILED_HOST", host)]);
        assert_eq!(output.split(' ').next(), Some(wanted), "{host}");
    }
}

#[test]
fn failover_stays_off_without_a_script_that_could_stop_it() {
    let mode = |script: &str, options: &Options| {
        let imported = mha::import(&format!("[server default]\n{script}\n{CLEAN}"), None, "app1", options).unwrap();
        assert!(!rendered(&imported).contains("CanaryPw1"));
        spec(&imported).failover.mode
    };
    let no_image = Options { automatic: true, ..Options::default() };
    assert_eq!(mode("master_ip_failover_script=/vip", &with_hooks(true)), Mode::Automatic);
    assert_eq!(mode("report_script=/mail", &no_image), Mode::Automatic);
    assert_eq!(mode("master_ip_failover_script=/vip", &no_image), Mode::DetectOnly);
    for script in ["shutdown_script=/off CanaryPw1", "shutdown_script=/off 'a", "shutdown_script=sudo /off"] {
        assert_eq!(mode(script, &with_hooks(true)), Mode::DetectOnly, "{script}");
    }
}

#[test]
fn large_files_are_refused_with_the_limit_and_few_errors() {
    let line = "Sat Jan  1 10:00:00 2000 - [info] ping succeeded, waiting\n";
    let Refused(problems) = from_mha(&line.repeat(1000)).unwrap_err();
    assert_eq!((problems.len(), problems[19].as_str()), (20, "and 982 more"));
    assert_eq!(from_mha(&line.repeat(20_000)).unwrap_err().0, ["the file is larger than the limit of 1 MiB"]);
    let servers = |count: usize| {
        (0..count).map(|i| format!("[server{i}]\nhostname=db{i}.example\n")).collect::<Vec<_>>().concat()
    };
    assert_eq!(from_mha(&servers(300)).unwrap_err().0, ["the file has 300 servers; the limit for a cluster is 128"]);
    assert!(rendered(&from_mha(&servers(128)).unwrap()).contains("db127.example"));
}

#[test]
fn the_report_has_no_control_characters_from_the_file() {
    let report = from_mha(&CLEAN.replace("dba", "d\u{1b}[2Ja")).unwrap().report.to_string();
    assert!(report.contains(r"d\u{1b}[2Ja") && !report.contains('\u{1b}'), "{report}");
}
