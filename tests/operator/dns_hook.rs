//! Tests `baton hook dns` against a real DNS server.

use std::process::{Command, Output};

use baton::testing::name_server::{KEY, NameServer, ZONE};

/// Runs the hook for the new primary `to`. `changed` overrides or adds environment variables.
fn run(server: &NameServer, to: &str, changed: &[(&str, &str)]) -> Output {
    let [key, algorithm, secret] = KEY;
    let env = [
        ("BATON_DNS_SERVER", server.addr()),
        ("BATON_DNS_ZONE", ZONE),
        ("BATON_DNS_NAME", "shop.db.example"),
        ("BATON_DNS_KEY_NAME", key),
        ("BATON_DNS_KEY_ALGORITHM", algorithm),
        ("BATON_DNS_KEY_SECRET", secret),
        ("BATON_NEW_PRIMARY", to),
        ("BATON_EPOCH", "7"),
        ("BATON_TIMEOUT_SECONDS", "10"),
    ];
    Command::new(env!("CARGO_BIN_EXE_baton")).args(["hook", "dns"]).envs(env).envs(changed.to_vec()).output().unwrap()
}

#[tokio::test]
async fn dns_hook_points_name_to_new_primary_and_rejects_older_epochs() {
    let server = NameServer::start().await.unwrap();
    let run_in_epoch = |to: &str, epoch: &str| {
        let output = run(&server, to, &[("BATON_EPOCH", epoch)]);
        assert_eq!(output.status.success(), output.stderr.is_empty(), "{output:?}");
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    };
    let printed = |to: &str| run_in_epoch(to, "7");
    assert_eq!(printed("10.0.0.1:3306"), "shop.db.example now points to 10.0.0.1\n");
    assert_eq!(printed("10.0.0.1:3306"), "shop.db.example already points to 10.0.0.1\n");
    assert_eq!(printed("[2001:db8::1]:3306"), "shop.db.example now points to 2001:db8::1\n");
    assert_eq!(printed("db-2.example:3306"), "shop.db.example now points to db-2.example\n");
    assert_eq!(printed("10.0.0.2:3306"), "shop.db.example now points to 10.0.0.2\n");
    assert_eq!(run_in_epoch("10.0.0.2:3306", "9"), "shop.db.example already points to 10.0.0.2\n");
    // Simulate a hook of an older epoch whose pod was still pending when the next switchover completed.
    let late = run_in_epoch("10.0.0.1:3306", "8");
    assert!(
        late.starts_with(
            "error: shop.db.example was not updated because it points to the primary of a later epoch (9)"
        ),
        "{late}"
    );
    assert_eq!(run_in_epoch("10.0.0.1:3306", "10"), "shop.db.example now points to 10.0.0.1\n");
}

#[tokio::test]
async fn dns_hook_creates_a_name_that_a_wildcard_covers() {
    let server = NameServer::start().await.unwrap();
    for (name, to) in [("*.db.example", "mail.db.example:3306"), ("shop.db.example", "10.0.0.1:3306")] {
        let output = run(&server, to, &[("BATON_DNS_NAME", name)]);
        assert!(output.status.success(), "{name}: {output:?}");
    }
}

#[tokio::test]
async fn dns_hook_reports_failed_and_ignored_updates() {
    let server = NameServer::start().await.unwrap();
    for (changed, expected) in [
        (("BATON_DNS_KEY_SECRET", "d3Jvbmc="), "DNS server 127.0.0.1"),
        (("BATON_DNS_KEY_SECRET", "%"), "invalid TSIG key: the secret is not valid Base64"),
        (("BATON_DNS_KEY_ALGORITHM", "hmac-md5"), "invalid TSIG key: unsupported algorithm hmac-md5"),
        (("BATON_DNS_NAME", "shop.example"), "shop.example is not in zone db.example"),
        (("BATON_DNS_NAME", "a..b"), "a..b is not a valid DNS name"),
        (("BATON_DNS_SERVER", "127.0.0.1:1"), "request to DNS server 127.0.0.1:1 failed: "),
    ] {
        let output = run(&server, "10.0.0.1:3306", &[changed]);
        let printed = String::from_utf8(output.stderr).unwrap();
        assert_eq!(output.status.code(), Some(1), "{changed:?}: {printed}");
        assert!(printed.contains(expected), "{changed:?}: {printed}");
    }
    // A CNAME cannot coexist with other records. The DNS server ignores the update but still reports success.
    let output = run(&server, "db-2.example:3306", &[("BATON_DNS_NAME", "mail.db.example")]);
    let printed = String::from_utf8(output.stderr).unwrap();
    assert!(printed.contains("accepted the update but did not apply it"), "{printed}");
}
