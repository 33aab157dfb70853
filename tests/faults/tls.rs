//! Faults in which server certificates become invalid. The servers are still running, so this alone must not cause a
//! failover.

use std::{path::PathBuf, time::Duration};

use anyhow::ensure;
use baton::testing::{folder::Folder, process::run};
use jiff::Timestamp;
use serde_json::json;
use tokio::time::sleep;

use super::{
    invariants::{Expect, Report},
    scenario::{Scenario, scenario},
    testbed::{Setup, TIMEOUT, Testbed},
};

/// Validity period of a certificate that expires during a scenario.
const VALID: Duration = Duration::from_secs(5);

/// Defect of a certificate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Wrong {
    Expired,
    Name,
}

pub fn scenarios() -> Vec<Scenario> {
    let one = "the primary's certificate";
    let (reported, then) = ("no failover, and Ready reports TlsMismatch", "then the primary dies and is replaced");
    vec![
        scenario("F50-tls-expired", 120, &format!("{one} expires: {reported}; {then}, and TLS stays on"), |name| {
            primary(name, Wrong::Expired)
        }),
        scenario(
            "F50-tls-name",
            120,
            &format!("{one} is for another name: {reported}; {then}, and TLS stays on"),
            |name| primary(name, Wrong::Name),
        ),
        scenario(
            "F50-tls-all",
            120,
            "all certificates expire, then the primary dies: no promotion until they are renewed",
            all,
        ),
    ]
}

/// A certificate authority and the certificates that it has issued, in a temporary directory.
struct Authority(Folder);

impl Authority {
    fn new() -> anyhow::Result<Self> {
        let authority = Self(Folder::new()?);
        authority.openssl("req -x509 -newkey rsa:2048 -nodes -days 2 -subj /CN=ca -keyout @ca-key.pem -out @ca.pem")?;
        authority.openssl("req -newkey rsa:2048 -nodes -subj /CN=server -keyout @key.pem -out @request.pem")?;
        let own = "[ca]\ndefault_ca=own\n[own]\ndatabase=@index\nnew_certs_dir=@\ndefault_md=sha256\nrand_serial=1\n\
                   unique_subject=no\npolicy=any\n[any]\ncommonName=supplied\n";
        let folder = authority.0.path().display().to_string();
        std::fs::write(authority.file("own.cnf"), own.replace('@', &format!("{folder}/")))?;
        std::fs::write(authority.file("index"), "")?;
        Ok(authority)
    }

    fn file(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    /// Runs `openssl`. A leading `@` in an argument is replaced with the CA's directory.
    fn openssl(&self, words: &str) -> anyhow::Result<()> {
        let word = |word: &str| match word.strip_prefix('@') {
            Some(name) => self.file(name).display().to_string(),
            None => word.to_owned(),
        };
        let words: Vec<_> = words.split(' ').map(word).collect();
        run("openssl", &words.iter().map(String::as_str).collect::<Vec<_>>())?;
        Ok(())
    }

    /// Issues a server certificate, overwriting the previous one. A certificate that should expire is valid for
    /// [`VALID`], because a server would not load one that has already expired.
    fn certify(&self, host: &str, wrong: Option<Wrong>) -> anyhow::Result<()> {
        let valid = if wrong == Some(Wrong::Expired) { VALID } else { Duration::from_secs(86_400) };
        let name = if wrong == Some(Wrong::Name) { "203.0.113.1" } else { host };
        std::fs::write(self.file("names"), format!("subjectAltName=IP:{name}"))?;
        let at = |time: Timestamp| time.strftime("%y%m%d%H%M%SZ").to_string();
        let (from, until) = (at(Timestamp::now() - Duration::from_secs(60)), at(Timestamp::now() + valid));
        self.openssl(&format!(
            "ca -batch -notext -config @own.cnf -cert @ca.pem -keyfile @ca-key.pem -startdate {from} -enddate {until} \
             -extfile @names -in @request.pem -out @{host}.pem"
        ))
    }

    fn options(&self, host: &str) -> [(&'static str, String); 3] {
        let file = |name: &str| self.file(name).display().to_string();
        [("ca", file("ca.pem")), ("cert", file(&format!("{host}.pem"))), ("key", file("key.pem"))]
    }
}

/// Sets up a cluster in which the replicas and Baton use TLS and verify the server's identity.
async fn verified(name: &str) -> anyhow::Result<(Testbed, Authority)> {
    let (mut bed, authority) = (Testbed::new(name, Setup::default()).await?, Authority::new()?);
    let servers = 0..bed.topology.servers.len();
    for index in servers.clone() {
        let host = bed.server(index).addr().host().to_owned();
        authority.certify(&host, None)?;
        let options = authority.options(&host);
        for (option, file) in &options {
            bed.sql(index, &[&format!("SET GLOBAL ssl_{option} = '{file}'")]).await?;
        }
        // Keep the certificate after a restart.
        bed.server_mut(index).add_options(options.map(|(option, file)| format!("--ssl-{option}={file}")));
        // Disable the session cache, because a client that resumes a TLS session does not verify the certificate again.
        bed.sql(index, &["SET GLOBAL ssl_session_cache_mode = OFF", "ALTER INSTANCE RELOAD TLS"]).await?;
    }
    let file = authority.file("ca.pem");
    let tls = format!(
        "CHANGE REPLICATION SOURCE TO SOURCE_SSL = 1, SOURCE_SSL_VERIFY_SERVER_CERT = 1, SOURCE_SSL_CA = '{}'",
        file.display()
    );
    for index in [1, 2] {
        bed.sql(index, &["STOP REPLICA", &tls, "START REPLICA"]).await?;
    }
    let data = json!({ "ca.crt": std::fs::read_to_string(file)? });
    let secret = json!({ "apiVersion": "v1", "kind": "Secret", "metadata": { "name": "ca" }, "stringData": data });
    bed.kubernetes.apply("Secret", secret).await?;
    bed.configure(&json!({ "tls": { "mode": "VerifyIdentity", "caSecretName": "ca" } })).await?;
    sleep(Duration::from_secs(2)).await;
    for index in servers.clone() {
        hang_up(&bed, index).await?;
    }
    bed.ready().await?;
    for index in servers {
        let plain = bed.server(index).value(&sessions("= 'TCP/IP'")).await?;
        let encrypted = bed.server(index).value(&sessions("= 'SSL/TLS'")).await?;
        // The only unencrypted session must be the test's own.
        ensure!(plain == "1" && encrypted != "0", "{plain} unencrypted sessions, {encrypted} with TLS");
    }
    Ok((bed, authority))
}

fn sessions(kind: &str) -> String {
    format!(
        "SELECT COUNT(*) FROM performance_schema.threads WHERE PROCESSLIST_USER = 'baton' AND CONNECTION_TYPE {kind}"
    )
}

/// Kills Baton's sessions on a server, which forces it to reconnect.
async fn hang_up(bed: &Testbed, index: usize) -> anyhow::Result<()> {
    let list =
        "SELECT GROUP_CONCAT(id) FROM information_schema.processlist WHERE user = 'baton' AND id <> CONNECTION_ID()";
    let ids = bed.server(index).value(list).await?;
    for id in ids.split(',').filter(|id| !id.is_empty()) {
        // The session may already have ended.
        let _ended = bed.server(index).query(&format!("KILL {id}")).await;
    }
    Ok(())
}

/// Installs a defective certificate on `servers`, waits until it would have expired, and forces Baton to reconnect.
async fn present(bed: &Testbed, authority: &Authority, servers: &[usize], wrong: Wrong) -> anyhow::Result<()> {
    for index in servers {
        authority.certify(bed.server(*index).addr().host(), Some(wrong))?;
        bed.sql(*index, &["ALTER INSTANCE RELOAD TLS"]).await?;
    }
    sleep(VALID + Duration::from_secs(1)).await;
    for index in servers {
        hang_up(bed, *index).await?;
    }
    Ok(())
}

/// Waits until `Ready` is False with the reason `TlsMismatch`, and returns the elapsed milliseconds.
async fn reported(bed: &Testbed) -> anyhow::Result<u128> {
    let reported = async |bed: &Testbed| {
        let (status, reason, _) = bed.condition("Ready").await?;
        Ok(status == "False" && reason == "TlsMismatch")
    };
    bed.until("Ready to report TlsMismatch", TIMEOUT, reported).await
}

/// Checks that every remaining replica still uses TLS and verifies its source's certificate.
async fn still_checked(bed: &Testbed) -> anyhow::Result<()> {
    let status = "SELECT CONCAT_WS(' ', SSL_ALLOWED, SSL_VERIFY_SERVER_CERTIFICATE) \
                  FROM performance_schema.replication_connection_configuration";
    let primary = bed.primary().await?;
    for index in [1, 2].into_iter().filter(|index| *index != primary) {
        let found = bed.server(index).value(status).await?;
        ensure!(found == "YES YES", "SSL_ALLOWED and SSL_VERIFY_SERVER_CERTIFICATE on server {index} are {found:?}");
    }
    Ok(())
}

async fn primary(name: String, wrong: Wrong) -> anyhow::Result<Report> {
    let (mut bed, authority) = verified(&name).await?;
    present(&bed, &authority, &[0], wrong).await?;
    let reported_ms = reported(&bed).await?;
    let (.., message) = bed.condition("Ready").await?;
    bed.quiet(8).await?;
    bed.assert_writable().await?;
    let (.., now) = bed.condition("Ready").await?;
    ensure!(now == message, "the Ready message changed from {message:?} to {now:?}");
    bed.mark_fault("kill");
    bed.server_mut(0).crash()?;
    bed.failed_over(0, TIMEOUT).await?;
    still_checked(&bed).await?;
    authority.certify(bed.server(0).addr().host(), None)?;
    bed.bring_back(0).await?;
    let report = bed.verify(Expect::default()).await?;
    Ok(report.with_note(format!("reported after {reported_ms} ms: {}", message.replace('|', "/"))))
}

async fn all(name: String) -> anyhow::Result<Report> {
    let (mut bed, authority) = verified(&name).await?;
    present(&bed, &authority, &[0, 1, 2], Wrong::Expired).await?;
    let reported_ms = reported(&bed).await?;
    bed.quiet(5).await?;
    bed.assert_writable().await?;
    bed.mark_fault("kill");
    bed.server_mut(0).crash()?;
    bed.assert_no_promotion(5).await?;
    for index in [0, 1, 2] {
        authority.certify(bed.server(index).addr().host(), None)?;
    }
    for index in [1, 2] {
        bed.sql(index, &["ALTER INSTANCE RELOAD TLS"]).await?;
    }
    bed.failed_over(0, TIMEOUT).await?;
    still_checked(&bed).await?;
    bed.bring_back(0).await?;
    let report = bed.verify(Expect { waits: true, ..Expect::default() }).await?;
    Ok(report.with_note(format!("reported after {reported_ms} ms; the pause includes 5 s without a valid certificate")))
}
