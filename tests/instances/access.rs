//! Passwords, certificates and `kubectl baton sql`.

use baton::api::mysql_cluster::instances::names::{ANNOTATION_RENEW_CERTIFICATE, ANNOTATION_ROTATE_PASSWORDS};
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair};
use serde_json::{Value, json};

use crate::fixture::{
    Cluster,
    commands::{attempt, run},
    ensure, holds, until,
};

#[test]
fn passwords_and_certificates_change_without_a_restart() {
    let cluster = Cluster::start("access", &json!({}));
    let (processes, primary) = (cluster.processes(), cluster.primary());

    cluster.case("the generated certificate is renewed");
    renew_certificate(&cluster);

    cluster.case("a certificate Secret that does not exist");
    cluster.change(&json!({ "certificateSecretName": "own" }));
    assert!(cluster.reason("InvalidCertificate").contains("does not exist"));
    cluster.writes();
    // The servers trust a new CA for two minutes before they use its certificate. The next cases run meanwhile.
    let own = own_certificate(&cluster.namespace);
    cluster.apply(&json!({ "apiVersion": "v1", "kind": "Secret", "metadata": { "name": "own" }, "stringData": own }));
    cluster.settle();
    refresh_mounts(&cluster);

    cluster.case("the passwords are rotated");
    let admin = cluster.secret("shop-admin");
    rotate_passwords(&cluster);
    assert_eq!(until("the new password", || cluster.log_in(&cluster.secret("shop-admin"))), "baton_admin@%");
    let denied = cluster.log_in(&admin);
    assert!(denied.as_ref().is_err_and(|error| error.contains("Access denied")), "{denied:?}");

    cluster.case("kubectl baton sql");
    let sql = |choice: &[&str]| {
        let command = ["kubectl", "--namespace", &cluster.namespace, "sql", "shop"];
        let query = ["--", "-NBe", "SELECT @@hostname"];
        run(env!("CARGO_BIN_EXE_baton"), &[&command[..], choice, &query[..]].concat(), "")
    };
    assert_eq!(sql(&[]), primary);
    assert!(cluster.replicas().contains(&sql(&["--replica"])));
    assert_eq!(sql(&["--instance", "shop-3"]), "shop-3");

    cluster.case("the servers use the user's certificate");
    until("the copy", || ensure(own["tls.crt"] == cluster.secret("shop-server-tls")["tls.crt"], "it is the old one"));
    wait_until_served(&cluster);
    let mut admin = cluster.secret("shop-admin");
    admin.insert("ca.crt".to_owned(), own["ca.crt"].as_str().unwrap().to_owned());
    assert_eq!(until("the login", || cluster.log_in(&admin)), "baton_admin@%");
    // Existing sessions keep the old certificate, so only new ones prove that the operator accepts this one.
    let operator = &cluster.secret("shop-operator")["username"];
    let replica = cluster.replicas().remove(0);
    let sessions = format!("SELECT ID FROM information_schema.PROCESSLIST WHERE USER = '{operator}'");
    let old = cluster.sql(&replica, &sessions);
    old.lines().for_each(|id| drop(cluster.try_sql(&replica, &format!("KILL {id}"))));
    until("a new session of the operator", || {
        ensure(cluster.sql(&replica, &sessions).lines().any(|id| old.lines().all(|old| old != id)), "there is none")
    });
    cluster.wait("TlsVerified", |object| holds(object, "TlsVerified"));
    cluster.settle();

    assert_eq!((cluster.processes(), cluster.primary()), (processes, primary));
    cluster.assert_no_row_is_lost();
}

/// Requests new passwords, and waits until the replicas use the new account and the old accounts are dropped.
pub fn rotate_passwords(cluster: &Cluster) {
    let old = cluster.secret("shop-operator");
    cluster.request(ANNOTATION_ROTATE_PASSWORDS);
    let accounts = format!("'{}', '{}'", old["username"], old["replication-username"]);
    let remaining = format!("SELECT COUNT(*) FROM mysql.user WHERE user IN ({accounts})");
    until("the removal of the old accounts", || {
        // Querying the server during the rotation would add to the load.
        let rotating = cluster.status()["rollout"]["progress"].is_string();
        ensure(!rotating && cluster.try_sql(&cluster.primary(), &remaining)? == "0", "they exist")
    });
    cluster.settle();
    let new = cluster.secret("shop-operator");
    assert!(new["password"] != old["password"] && new["replication-password"] != old["replication-password"]);
    for replica in cluster.replicas() {
        let user = cluster.sql(&replica, "SELECT USER FROM performance_schema.replication_connection_configuration");
        assert_eq!(user, new["replication-username"]);
    }
}

/// Requests a new certificate, and waits until every server presents it.
pub fn renew_certificate(cluster: &Cluster) {
    let old = cluster.secret("shop-server-tls");
    cluster.request(ANNOTATION_RENEW_CERTIFICATE);
    until("the new certificate", || {
        ensure(cluster.secret("shop-server-tls")["tls.crt"] != old["tls.crt"], "it is the old one")
    });
    assert_eq!(cluster.secret("shop-server-tls")["ca.crt"], old["ca.crt"]);
    wait_until_served(cluster);
    cluster.settle();
}

/// Makes the kubelet update the mounted Secrets now, instead of within about a minute.
fn refresh_mounts(cluster: &Cluster) {
    let annotation = format!("refreshed={}", jiff::Timestamp::now());
    cluster.kubectl(&["annotate", "pods", "--selector=mysql.baton.dev/instance", "--overwrite", &annotation]);
}

/// Waits until every server presents the certificate in `shop-server-tls`.
fn wait_until_served(cluster: &Cluster) {
    refresh_mounts(cluster);
    let compact = |pem: &str| pem.split_whitespace().collect::<String>();
    let expected = compact(&cluster.secret("shop-server-tls")["tls.crt"]);
    for instance in cluster.instances() {
        let connect = ["s_client", "-starttls", "mysql", "-connect", &cluster.address(&instance)];
        until(&format!("the certificate of {instance}"), || {
            // The command can fail after it has printed the certificate, because it does not log in.
            let output = attempt("openssl", &connect, "").unwrap_or_else(|output| output);
            let state = if output.contains("BEGIN CERTIFICATE") { "it is the old one" } else { &output };
            ensure(compact(&output).contains(&expected), state)
        });
    }
}

/// Returns the content of a Secret with a certificate from a new CA.
fn own_certificate(namespace: &str) -> Value {
    let (ca_key, key) = (KeyPair::generate().unwrap(), KeyPair::generate().unwrap());
    let mut ca = CertificateParams::default();
    ca.distinguished_name.push(DnType::CommonName, "Shop CA");
    ca.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let ca_pem = ca.self_signed(&ca_key).unwrap().pem();
    let hosts = [format!("*.shop-instances.{namespace}.svc"), format!("shop.{namespace}.svc")];
    let certificate = CertificateParams::new(hosts).unwrap().signed_by(&key, &Issuer::new(ca, ca_key)).unwrap();
    json!({ "ca.crt": ca_pem, "tls.crt": certificate.pem(), "tls.key": key.serialize_pem() })
}
