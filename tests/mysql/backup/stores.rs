//! The same life of a repository on two S3 servers, Azurite and fake-gcs-server, each behind the rules of a provider.

use std::{fs, net::Ipv4Addr, time::Duration};

use baton::{
    backup::{plan::Target, protocol::RENEW, store::Location},
    core::instances::protocol::{Password, Phase, RESTORE},
    testing::{
        conda,
        folder::Folder,
        process::{Process, run},
        series::Series,
        storage::{KEY, KEY_ID},
        topology::free_port,
        wait::until,
    },
};
use object_store::azure::{AzureAccessKey, AzureAuthorizer, AzureCredential};
use serde_json::json;
use tokio::time::sleep;

use super::{
    lab::{CHECKSUMS, Lab, order, outcome},
    provider::Provider,
};

const OUTAGE: Duration = Duration::from_secs(600);
const AZURE_KEY: &str = "YmF0b24tdGVzdC1rZXk=";

/// Starts a program in a directory of its own, with the words of `line`. `{}` stands for that directory.
fn start(line: &str) -> (Process, Folder) {
    let folder = Folder::new().unwrap();
    let words =
        Vec::from_iter(line.split_whitespace().map(|word| word.replace("{}", &folder.path().to_string_lossy())));
    (Process::start("env", &words, &folder.path().join("log")).unwrap(), folder)
}

fn fetch(script: &str) -> String {
    run(&format!("{}/dev/{script}", env!("CARGO_MANIFEST_DIR")), &[]).unwrap().trim().to_owned()
}

fn use_store(lab: &mut Lab, location: Location, secret: &[(&str, &str)]) {
    let credentials = secret.iter().map(|(key, value)| ((*key).to_owned(), Password((*value).to_owned()))).collect();
    (lab.assignment.repository.location, lab.assignment.repository.credentials) = (location, Some(credentials));
}

fn use_s3(lab: &mut Lab, endpoint: &str, token: Option<&str>) {
    let location = Location::S3 { bucket: "backups".into(), endpoint: Some(endpoint.to_owned()), region: None };
    let secret = [("access-key-id", KEY_ID), ("secret-access-key", KEY)]
        .into_iter()
        .chain(token.map(|it| ("session-token", it)));
    use_store(lab, location, &Vec::from_iter(secret));
}

fn versity(lab: &Lab) -> String {
    format!("https://127.0.0.1:{}", lab.storage.port())
}

/// Archives, backs up, tests, restarts, searches, restores, verifies and expires.
async fn lives(mut lab: Lab, provider: &Provider) {
    lab.assignment.retention.min_backups = 1;
    let mut archiver = lab.protect().await;
    lab.insert_noise(10).await;
    let test = lab.back_up(&["--test"]).await.test.unwrap().unwrap();
    assert!(test.ends_with("1 archived transactions give the same data"), "{test}");
    archiver.restart();
    lab.primary().query("TRUNCATE app.other").await.unwrap();
    assert_eq!(archiver.catches_up(&lab).await.problem, None);
    assert!(archiver.command(&["find-drop"]).unwrap().contains("TRUNCATE app.other"));
    assert!(archiver.command(&["verify"]).unwrap().contains("read 2 backups"));

    (lab.assignment.retention.window_ms, lab.assignment.revision) = (0, "a short window".into());
    if provider.rules().retention.is_some() {
        let refused = archiver.reports(&lab, "the refusal", |it| !it.warnings.is_empty()).await;
        assert!(
            refused.open && refused.backups.len() == 2 && refused.warnings[0].starts_with("retention failed"),
            "{refused:?}"
        );
        (provider.rules().retention, lab.assignment.revision) = (None, "the end of the policy".into());
    }
    let summary = archiver.reports(&lab, "the retention", |it| it.backups.len() == 1).await;
    assert!(summary.open && summary.warnings.is_empty(), "{summary:?}");
    lab.assert_restores().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn versity_gateway_with_object_lock_and_an_account_for_one_prefix() {
    let mut lab = Lab::start(Series::Mysql84, None).await;
    let provider =
        Provider::start(&versity(&lab), |rules| (rules.object_lock, rules.hides_missing) = (true, true)).await;
    use_s3(&mut lab, &provider.url, None);
    lives(lab, &provider).await;
    assert!(provider.rules().refused > 0 && provider.most("PUT", "") <= 2, "an object gets one version per archiver");
}

#[tokio::test(flavor = "multi_thread")]
async fn seaweedfs_with_a_rate_limit_behind_an_http_proxy() {
    let [high, low] = free_port().unwrap().port().to_be_bytes();
    let (weed, ip) = (conda::program("weed").unwrap().unwrap(), Ipv4Addr::new(127, 79, high, low));
    let _server = start(&format!(
        "AWS_ACCESS_KEY_ID={KEY_ID} AWS_SECRET_ACCESS_KEY={KEY} {weed} server -dir={{}} -ip={ip} -ip.bind={ip} -s3 \
         -master.telemetry=false -master.volumeSizeLimitMB=64 -volume.max=100 -volume.minFreeSpace=0"
    ));
    let create = format!("echo s3.bucket.create -name backups | timeout 10 {weed} shell -master={ip}:9333 2>&1");
    until("the bucket", async || run("sh", &["-c", &create]).ok().filter(|text| text.contains("created bucket"))).await;
    let (mut lab, provider) = (
        Lab::start(Series::Mysql84, None).await,
        Provider::start(&format!("http://{ip}:8333"), |rules| rules.rate = Some(8)).await,
    );
    // Nothing listens at the endpoint, so each request must go through the proxy.
    use_s3(&mut lab, &format!("http://{}", free_port().unwrap()), None);
    lab.assignment.repository.location =
        lab.assignment.repository.location.clone().routed(None, Some(provider.url.clone()));
    lives(lab, &provider).await;
    assert!(provider.rules().refused > 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn azurite_with_an_immutability_policy() {
    let (port, modules) = (free_port().unwrap().port(), fetch("azurite/fetch.sh"));
    let _server = start(&format!(
        "AZURITE_ACCOUNTS=company:{AZURE_KEY} node {modules}/node_modules/azurite/dist/src/blob/main.js --blobHost 127.0.0.1 \
         --blobPort {port} --location {{}} --skipApiVersionCheck --disableTelemetry --silent"
    ));
    let provider = Provider::start(&format!("http://127.0.0.1:{port}"), |_| {}).await;
    let (endpoint, key) =
        (format!("{}/company", provider.url), AzureCredential::AccessKey(AzureAccessKey::try_new(AZURE_KEY).unwrap()));
    let create = async || {
        let request = axum::http::Request::put(format!("{endpoint}/backups?restype=container"));
        let mut request = request.body(object_store::client::HttpRequestBody::empty()).unwrap();
        AzureAuthorizer::new(&key, "company").try_authorize(&mut request).unwrap();
        let client = object_store::client::HttpClient::new(reqwest::Client::builder().no_proxy().build().unwrap());
        client.execute(request).await.ok().filter(|response| response.status().is_success()).map(drop)
    };
    until("the container", create).await;
    provider.rules().retention = Some((409, "BlobImmutableDueToPolicy"));
    let (mut lab, location) = (
        Lab::start(Series::Mysql84, None).await,
        Location::Azure { account: "company".into(), container: "backups".into() },
    );
    use_store(&mut lab, location.routed(Some(endpoint), None), &[("account-key", AZURE_KEY)]);
    lives(lab, &provider).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn fake_gcs_server_with_a_retention_policy() {
    let (port, buckets) = (free_port().unwrap().port(), Folder::new().unwrap());
    fs::create_dir(buckets.path().join("backups")).unwrap();
    let retains = |rules: &mut super::provider::Rules| {
        (rules.gcs, rules.retention) = (true, Some((403, "RetentionPolicyNotMet")))
    };
    let provider = Provider::start(&format!("http://127.0.0.1:{port}"), retains).await;
    let _server = start(&format!(
        "{}/fake-gcs-server -scheme http -host 127.0.0.1 -port {port} -backend memory -data {} -public-host {} -log-level error",
        fetch("gcs/build.sh"),
        buckets.path().display(),
        provider.url.trim_start_matches("http://")
    ));
    let key = run("openssl", &["genpkey", "-algorithm", "RSA", "-quiet"]).unwrap();
    let account =
        json!({ "private_key": key, "private_key_id": "1", "client_email": "backups@example.com" }).to_string();
    let mut lab = Lab::start(Series::Mysql84, None).await;
    use_store(
        &mut lab,
        Location::Gcs("backups".into()).routed(Some(provider.url.clone()), None),
        &[("service-account.json", &account)],
    );
    lives(lab, &provider).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn backup_and_restore_outlast_an_outage_and_expired_credentials() {
    let mut lab = Lab::start(Series::Mysql84, None).await;
    lab.insert_noise(60).await;
    drop(lab.protect().await);
    let rules = |rules: &mut super::provider::Rules| (rules.token, rules.fails_at) = (Some("first"), Some(".0000005"));
    let (reads, writes) = (Provider::start(&versity(&lab), rules).await, Provider::start(&versity(&lab), rules).await);
    let pod = lab.pod();
    use_s3(&mut lab, &reads.url, Some("first"));
    pod.reaches(Phase::Waiting).await;
    pod.request(RESTORE, &order(lab.assignment.repository.clone(), Target::Latest)).await;
    use_s3(&mut lab, &writes.url, Some("first"));
    let mut job = lab.job(&[]);
    job.reaches(&lab, "waiting for the repository: ServiceUnavailable").await;
    pod.reports("the outage", |it| it.restoring.as_ref().is_some_and(|step| step.contains("ServiceUnavailable"))).await;

    sleep(OUTAGE).await;
    for mut rules in [reads.rules(), writes.rules()] {
        (rules.down, rules.token) = (false, Some("second"));
    }
    job.reaches(&lab, "ExpiredToken").await;
    use_s3(&mut lab, &reads.url, Some("second"));
    pod.request(RENEW, &lab.assignment.repository).await;
    outcome(&pod).await.unwrap();
    assert_eq!(pod.sql(CHECKSUMS).await, lab.checksums().await);
    use_s3(&mut lab, &writes.url, Some("second"));
    job.result(&lab).await.backup.unwrap();
    assert_eq!((reads.most("GET", "data.tar"), writes.most("PUT", "data.tar")), (1, 1), "no part is transferred twice");
    assert_eq!(fs::read_dir(lab.objects().join("backups")).unwrap().count(), 2);
}

#[tokio::test]
async fn unknown_certificate_gets_advice() {
    let mut lab = Lab::start(Series::Mysql84, None).await;
    let endpoint = versity(&lab);
    use_s3(&mut lab, &endpoint, None);
    let failure = lab.back_up(&[]).await.backup.unwrap_err();
    assert!(failure.ends_with("in the key ca.crt of the bucket's Secret"), "{failure}");
}
