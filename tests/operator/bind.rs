//! Tests the check that runs when a DNS name is already correct, against a real BIND with `update-policy`.

use std::{fs, path::Path, time::Duration};

use baton::{
    controllers::routing::clients::dns::{DnsError, DnsRoute, Key},
    testing::{
        folder::Folder,
        name_server::{KEY, NameServer, ZONE},
        process::{Process, run},
        topology::{eventually, free_port},
    },
};

const DEADLINE: Duration = Duration::from_secs(30);

/// Labels in the zone, each with the `update-policy` grants of the key. Only `allowed` has all that an update needs.
const GRANTS: [(&str, &str); 4] = [
    ("allowed", "grant baton name allowed.db.example A AAAA CNAME; grant baton name _baton.allowed.db.example TXT;"),
    ("no-grant", ""),
    ("no-epoch", "grant baton name no-epoch.db.example ANY;"),
    ("only-a", "grant baton name only-a.db.example A; grant baton name _baton.only-a.db.example TXT;"),
];

/// Starts a BIND in which every name of [`GRANTS`] points to 192.0.2.1 in epoch 7. Returns its address.
async fn start(folder: &Path) -> (String, Process) {
    let (address, [key, algorithm, secret]) = (free_port().unwrap(), KEY);
    let records = GRANTS.map(|(name, _)| format!("{name} 5 A 192.0.2.1\n_baton.{name} 5 TXT \"epoch=7\"\n")).concat();
    let zone = format!("@ 60 SOA ns hostmaster 1 3600 600 86400 60\n@ 60 NS ns\nns 60 A 127.0.0.1\n{records}");
    fs::write(folder.join("zone"), zone).unwrap();
    let (home, port, grants) = (folder.display(), address.port(), GRANTS.map(|(_, grants)| grants).concat());
    let config = format!(
        r#"options {{ directory "{home}"; pid-file none; session-keyfile none; recursion no; notify no;
            dnssec-validation no; listen-on port {port} {{ 127.0.0.1; }}; listen-on-v6 {{ none; }}; }};
        controls {{ }};
        key {key} {{ algorithm {algorithm}; secret "{secret}"; }};
        zone "{ZONE}" {{ type primary; file "zone"; update-policy {{ {grants} }}; }};"#
    );
    fs::write(folder.join("named.conf"), config).unwrap();
    let program = run(concat!(env!("CARGO_MANIFEST_DIR"), "/dev/debian/fetch.sh"), &["named"]).unwrap();
    let args = ["-g", "-n", "1", "-c", &format!("{home}/named.conf")].map(str::to_owned);
    let log = folder.join("log");
    let process = Process::start(&format!("{}/named", program.trim()), &args, &log).unwrap();
    let running = async || Ok(fs::read_to_string(&log)?.lines().any(|line| line.ends_with(" running")));
    eventually("BIND", crate::fixture::TIMEOUT, running).await.unwrap();
    (address.to_string(), process)
}

fn place(server: &str, label: &str) -> DnsRoute {
    let [name, algorithm, secret] = KEY;
    let key = Key { name: name.to_owned(), algorithm: algorithm.to_owned(), secret: secret.into() };
    DnsRoute {
        server: server.to_owned(),
        zone: ZONE.to_owned(),
        name: format!("{label}.{ZONE}"),
        ttl_s: 5,
        key: Some(key),
    }
}

#[tokio::test]
async fn the_check_fails_exactly_when_bind_would_refuse_the_update() {
    let folder = Folder::new().unwrap();
    let (server, _bind) = start(folder.path()).await;
    let unsigned = DnsRoute { key: None, ..place(&server, "allowed") };
    for place in ["no-grant", "no-epoch", "only-a"].map(|label| place(&server, label)).into_iter().chain([unsigned]) {
        let update = place.point_to("192.0.2.2", 8, DEADLINE).await;
        assert!(matches!(update, Err(DnsError::Refused(..))), "update of {place:?}: {update:?}");
        let check = place.point_to("192.0.2.1", 7, DEADLINE).await;
        assert!(matches!(check, Err(DnsError::Refused(..))), "check of {place:?}: {check:?}");
    }
    let (allowed, journal) = (place(&server, "allowed"), folder.path().join("zone.jnl"));
    assert!(!allowed.point_to("192.0.2.1", 7, DEADLINE).await.unwrap());
    assert!(!journal.exists(), "the check must not change the zone");
    for (epoch, host) in (8..).zip(["192.0.2.2", "2001:db8::2", "db-2.example"]) {
        assert!(allowed.point_to(host, epoch, DEADLINE).await.unwrap());
        let size = fs::metadata(&journal).unwrap().len();
        assert!(!allowed.point_to(host, epoch, DEADLINE).await.unwrap());
        assert_eq!(fs::metadata(&journal).unwrap().len(), size, "the check of {host} must not change the zone");
    }
}

#[tokio::test]
async fn the_check_does_not_change_a_zone_in_knot() {
    let server = NameServer::start().await.unwrap();
    let (place, limit) = (place(server.addr(), "shop"), Duration::from_secs(10));
    for (epoch, host) in (8..).zip(["192.0.2.2", "2001:db8::2", "db-2.example"]) {
        assert!(place.point_to(host, epoch, limit).await.unwrap());
        let records = || [ZONE, &place.name].map(|name| server.records(name));
        let before = records();
        assert!(before[0].iter().any(|record| record.contains("SOA")), "{before:?}");
        assert!(!place.point_to(host, epoch, limit).await.unwrap());
        assert_eq!(records(), before);
    }
}
