//! Tests shared access to the API and the web page through the chart's Service with TLS (docs/api-access.md), first
//! with passwords and then with Kubernetes tokens. Clients know only the Service name and the CA certificate.

use std::{fs, path::Path, time::Duration};

use baton::testing::{folder::Folder, wait::until_within};
use bcrypt::Version;
use data_encoding::BASE64;
use serde_json::json;

use super::environment::{NAMESPACE, Node, attempt, chart, cluster, endpoints, get, install, kubectl, run};

/// Name of the API's Service.
const SERVICE: &str = "baton-api";
/// Service name with its namespace, as it appears in the certificate.
const HOST: &str = "baton-api.baton-demo";
/// Chart value that selects the API's certificate.
const TLS: &str = "api.tls.secretName=baton-api-tls";
/// Value of the `app` label on all objects that the test creates outside the chart.
const LABEL: &str = "api-test";
/// Timeout for the operators to respond after a Helm upgrade.
const TIMEOUT: Duration = Duration::from_secs(120);
/// Number of failed logins that one operator replica allows a user before throttling.
const ATTEMPTS: usize = 10;
/// Script that requests `/api/clusters` using only the tools in the MySQL image. Arguments: the CA certificate, the
/// API's host name, and Base64-encoded `user:password`.
const FROM_A_POD: &str = r#"
    printf %s "$1" >/tmp/api-ca.crt
    printf 'GET /api/clusters HTTP/1.0\r\nAuthorization: Basic %s\r\n\r\n' "$3" |
        openssl s_client -quiet -verify_return_error -CAfile /tmp/api-ca.crt -verify_hostname "$2" -connect "$2:3000" 2>&1
    rm /tmp/api-ca.crt"#;

/// Creates a CA in `folder` and issues a certificate for the API.
async fn certify(folder: &Path) {
    let own = "-subj /CN=ca -keyout @ca.key -out @ca.crt".to_owned();
    let issued = format!(
        "-subj /CN=baton-api -addext subjectAltName=DNS:{HOST} -addext basicConstraints=critical,CA:FALSE \
         -CA @ca.crt -CAkey @ca.key -keyout @tls.key -out @tls.crt"
    );
    for words in [own, issued] {
        let words = format!("req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2 {words}");
        let words = words.replace('@', &format!("{}/", folder.display()));
        run("openssl", &words.split_whitespace().collect::<Vec<_>>(), "").await;
    }
}

/// Returns a line for the users file in the format of `htpasswd -B`.
fn user(name: &str) -> String {
    let hash = bcrypt::hash_with_result(format!("{name}-password"), 5).unwrap();
    format!("{name}:{}\n", hash.format_for_version(Version::TwoY))
}

/// Creates the Secrets that the chart values name, and the ServiceAccounts `view` and `edit` with the built-in roles of
/// the same names.
async fn prepare(folder: &Path) {
    let file = |name: &str| fs::read_to_string(folder.join(name)).unwrap();
    let named = |name: &str| json!({ "name": name, "labels": { "app": LABEL } });
    let users: String = ["ann", "bob", "ci"].map(user).concat();
    let mut items = vec![
        json!({ "apiVersion": "v1", "kind": "Secret", "metadata": named("baton-users"), "stringData": { "users": users } }),
        json!({ "apiVersion": "v1", "kind": "Secret", "metadata": named("baton-api-tls"), "type": "kubernetes.io/tls",
            "stringData": { "tls.crt": file("tls.crt"), "tls.key": file("tls.key") } }),
    ];
    for role in ["view", "edit"] {
        items.push(json!({ "apiVersion": "v1", "kind": "ServiceAccount", "metadata": named(role) }));
        // The binding is cluster-wide because the operator watches all namespaces.
        items.push(json!({ "apiVersion": "rbac.authorization.k8s.io/v1", "kind": "ClusterRoleBinding",
            "metadata": named(&format!("{LABEL}-{role}")),
            "roleRef": { "apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": role },
            "subjects": [{ "kind": "ServiceAccount", "name": role, "namespace": NAMESPACE }] }));
    }
    let list = json!({ "apiVersion": "v1", "kind": "List", "items": items }).to_string();
    run("kubectl", &["--namespace", NAMESPACE, "apply", "--server-side", "-f", "-"], &list).await;
}

/// Deletes the objects that `prepare` created.
async fn remove() {
    let selector = format!("app={LABEL}");
    kubectl(&["delete", "secrets,serviceaccounts,clusterrolebindings", "--selector", &selector]).await;
}

/// Returns an `Authorization` header with a token for the ServiceAccount.
async fn bearer(account: &str) -> String {
    format!("Authorization: Bearer {}", kubectl(&["create", "token", account]).await.trim())
}

fn url(path: &str) -> String {
    format!("https://{HOST}:3000/{path}")
}

/// A client of the API. Its methods take credentials as curl arguments.
struct Api {
    /// Directory that holds the CA certificate.
    folder: Folder,
    /// Cluster IP of the Service.
    address: String,
    /// Address of the primary of `shop`. The API uses it as the cluster name.
    primary: String,
    /// Address of one replica of `shop`.
    replica: String,
}

impl Api {
    /// Sends a request to `address` under the Service's host name. Returns the HTTP status and body, or curl's error.
    async fn curl(&self, address: &str, user: &[&str], url: &str) -> Result<(u16, String), String> {
        let (resolve, ca) = (format!("{HOST}:3000:{address}"), self.folder.path().join("ca.crt").display().to_string());
        let limits = ["--silent", "--show-error", "--connect-timeout", "2", "--max-time", "10"];
        let asked = ["--cacert", &ca, "--resolve", &resolve, "--write-out", "%{http_code}", url];
        let words: Vec<_> = limits.iter().chain(&asked).chain(user).copied().collect();
        let output = attempt("curl", &words, "").await;
        if !output.status.success() {
            return Err(String::from_utf8_lossy(&output.stderr).into_owned());
        }
        let response = String::from_utf8(output.stdout).unwrap();
        let (text, status) = response.split_at(response.len() - 3);
        Ok((status.parse().unwrap(), text.to_owned()))
    }

    /// Sends a request through the Service. Retries, because the Service may briefly point to a terminated operator.
    async fn ask(&self, user: &[&str], path: &str) -> (u16, String) {
        let url = url(path);
        until_within("a response through the Service", TIMEOUT, || self.curl(&self.address, user, &url)).await
    }

    /// Checks that the Service's endpoints are one leader and one standby, and that both report the same cluster.
    async fn both_replicas_agree(&self, user: &[&str]) -> Result<(), String> {
        let mut response = Vec::new();
        for address in endpoints(SERVICE).await {
            let (_, state) = self.curl(&address, user, &url("api/raft-state")).await?;
            let (_, known) = self.curl(&address, user, &url("api/clusters")).await?;
            response.push(format!("{state} {known}"));
        }
        response.sort();
        let wanted = ["Follower", "Leader"].map(|state| format!("{state:?} [{:?}]", self.primary));
        if response == wanted { Ok(()) } else { Err(format!("{response:?}")) }
    }

    /// Checks the behavior common to all authentication methods: `reader` can read but not change anything, and changes
    /// by `power` are recorded with `name` as their author.
    async fn serves(&self, reader: &[&str], power: &[&str], name: &str) {
        until_within("both operators to report the same cluster", TIMEOUT, || self.both_replicas_agree(reader)).await;
        let (code, page) = self.ask(reader, "web/").await;
        assert!(code == 200 && page.contains(&format!("\"clusters/{NAMESPACE}/shop\"")), "{code} {page}");

        let replica = &self.replica;
        // The downtime lasts only a minute, so that a failure between these calls does not block the next test for
        // long.
        for (call, more) in [("begin-downtime", "/tester/a-test/1m"), ("end-downtime", "")] {
            let path = format!("api/{call}/{}{more}", replica.replace(':', "/"));
            let (code, response) = self.ask(reader, &path).await;
            assert!(code == 403 && response.contains("has read-only access"), "{call}: {code} {response}");
            let (code, response) = self.ask(power, &path).await;
            assert_eq!(code, 200, "{call}: {response}");

            let spec = get(&["mysqlregistration", "shop"]).await["spec"].clone();
            let last = spec["changes"].as_array().unwrap().last().unwrap();
            assert_eq!((&last["what"], &last["server"]), (&json!(call), &json!(replica)), "{last}");
            assert!(last["by"].as_str().unwrap().starts_with(&format!("{name} at ")), "{last}");
            let rests = spec["downtimes"].to_string().contains(&format!("{replica:?}"));
            assert_eq!(rests, call == "begin-downtime", "{spec}");
        }
    }

    /// Checks that the API rejects requests without credentials or without TLS, and throttles password guessing.
    async fn rejects_unauthenticated(&self, reader: &[&str]) {
        for path in ["api/clusters", "web/"] {
            let (code, response) = self.ask(&[], path).await;
            assert_eq!(code, 401, "{path}: {response}");
        }
        let plain = self.curl(&self.address, reader, &format!("http://{HOST}:3000/api/clusters")).await.unwrap_err();
        // The TCP connection succeeds. curl then reports a non-HTTP response (1), an empty response (52) or a reset
        // (56).
        assert!(["(1)", "(52)", "(56)"].iter().any(|code| plain.contains(code)), "{plain}");

        // Each operator replica counts failed logins separately, so send all attempts to the same one.
        let address = endpoints(SERVICE).await.remove(0);
        let clusters = url("api/clusters");
        let code = async |user: &[&str]| self.curl(&address, user, &clusters).await.unwrap().0;
        for number in 1..=ATTEMPTS {
            assert_eq!(code(&["--user", "bob:guess"]).await, 401, "attempt {number}");
        }
        assert_eq!(code(&["--user", "bob:bob-password"]).await, 429, "the correct password is throttled too");
        assert_eq!(code(reader).await, 200, "other users are not throttled");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn api_and_web_page_authenticate_users_through_the_service() {
    let node = Node::take().await;
    remove().await;
    // Read the status before the upgrade, because the next leader may not know all servers immediately.
    let status = cluster().await["status"].clone();
    let replica = status["servers"].as_array().unwrap().iter().find(|server| server["role"] == "Replica").unwrap();
    let [primary, replica] =
        [&status["primary"], &replica["address"]].map(|address| address.as_str().unwrap().to_owned());
    let folder = Folder::new().unwrap();
    certify(folder.path()).await;
    prepare(folder.path()).await;

    let users = ["api.authentication=Basic", "api.usersSecretName=baton-users", "api.powerUsers={ann}", TLS];
    install(&chart(), &users).await;
    let address = get(&["service", SERVICE]).await["spec"]["clusterIP"].as_str().unwrap().to_owned();
    let api = Api { folder, address, primary, replica };
    let reader = ["--user", "ci:ci-password"];
    api.serves(&reader, &["--user", "ann:ann-password"], "ann").await;
    api.rejects_unauthenticated(&reader).await;
    let (authority, password) = (api.folder.path().join("ca.crt"), BASE64.encode(reader[1].as_bytes()));
    let authority = fs::read_to_string(authority).unwrap();
    let response = kubectl(&["exec", "db-0", "--", "sh", "-c", FROM_A_POD, "sh", &authority, HOST, &password]).await;
    assert!(
        response.contains(" 200 OK") && response.contains(&api.primary),
        "the request from a pod that verifies the certificate failed: {response}"
    );

    install(&chart(), &["api.authentication=Token", TLS]).await;
    let (view, edit) = (bearer("view").await, kubectl(&["create", "token", "edit"]).await);
    // A client that cannot send a bearer token passes the token as the password, with any user name.
    let edit = format!("any:{}", edit.trim());
    api.serves(&["--header", &view], &["--user", &edit], &format!("system:serviceaccount:{NAMESPACE}:edit")).await;
    for (token, wanted) in [("Authorization: Bearer invalid".to_owned(), 401), (bearer("default").await, 403)] {
        let answer = api.ask(&["--header", &token], "api/clusters").await;
        assert_eq!(answer.0, wanted, "{answer:?}");
    }

    install(&chart(), &[]).await;
    remove().await;
    node.healthy().await;
}
