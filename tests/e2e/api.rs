//! The API and the web page as people share them (docs/api-access.md): behind the chart's Service, with TLS, for users with
//! passwords and then for those whom Kubernetes knows. Whoever asks knows the name of the Service and an authority.

use std::{fs, path::Path, time::Duration};

use baton::testing::folder::Folder;
use bcrypt::Version;
use data_encoding::BASE64;
use serde_json::json;

use super::place::{NAMESPACE, Node, attempt, chart, cluster, endpoints, get, install, kubectl, run, until};

/// Service of the API.
const SERVICE: &str = "baton-api";
/// The same with its namespace: the name in the certificate.
const HOST: &str = "baton-api.baton-demo";
/// The chart's value for that certificate.
const TLS: &str = "api.tls.secretName=baton-api-tls";
/// Label of all that the test makes beside the chart.
const LABEL: &str = "api-test";
/// Longest time until the operators of an upgrade answer.
const PATIENCE: Duration = Duration::from_secs(60);
/// So often may somebody be wrong with one operator.
const ATTEMPTS: usize = 10;
/// Asks for the clusters with what is in the servers' image. Its arguments: an authority, the API's name, a user with password.
const FROM_A_POD: &str = r#"
    printf %s "$1" >/tmp/api-ca.crt
    printf 'GET /api/clusters HTTP/1.0\r\nAuthorization: Basic %s\r\n\r\n' "$3" |
        openssl s_client -quiet -verify_return_error -CAfile /tmp/api-ca.crt -verify_hostname "$2" -connect "$2:3000" 2>&1
    rm /tmp/api-ca.crt"#;

/// Makes an authority in `folder`, and by it a certificate for the API.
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

/// A user as `htpasswd -B` writes it.
fn user(name: &str) -> String {
    let hash = bcrypt::hash_with_result(format!("{name}-password"), 5).unwrap();
    format!("{name}:{}\n", hash.format_for_version(Version::TwoY))
}

/// Makes the Secrets that the chart is told of, and accounts with the built-in roles whose names they have.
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
        // For the whole cluster: all namespaces are served.
        items.push(json!({ "apiVersion": "rbac.authorization.k8s.io/v1", "kind": "ClusterRoleBinding",
            "metadata": named(&format!("{LABEL}-{role}")),
            "roleRef": { "apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": role },
            "subjects": [{ "kind": "ServiceAccount", "name": role, "namespace": NAMESPACE }] }));
    }
    let list = json!({ "apiVersion": "v1", "kind": "List", "items": items }).to_string();
    run("kubectl", &["--namespace", NAMESPACE, "apply", "--server-side", "-f", "-"], &list).await;
}

/// Removes all of that.
async fn remove() {
    let selector = format!("app={LABEL}");
    kubectl(&["delete", "secrets,serviceaccounts,clusterrolebindings", "--selector", &selector]).await;
}

/// The header by which an account of the namespace is known.
async fn bearer(account: &str) -> String {
    format!("Authorization: Bearer {}", kubectl(&["create", "token", account]).await.trim())
}

fn url(path: &str) -> String {
    format!("https://{HOST}:3000/{path}")
}

/// The API as a client has it. Users are words of curl.
struct Api {
    /// With the authority.
    folder: Folder,
    /// Of the Service.
    address: String,
    /// The shop's primary, by which its cluster is called.
    primary: String,
    /// One of its replicas.
    replica: String,
}

impl Api {
    /// Asks whoever is at `address`, by the name of the Service: status and text of the answer, else why there is none.
    async fn curl(&self, address: &str, user: &[&str], url: &str) -> Result<(u16, String), String> {
        let (resolve, ca) = (format!("{HOST}:3000:{address}"), self.folder.path().join("ca.crt").display().to_string());
        let limits = ["--silent", "--show-error", "--connect-timeout", "2", "--max-time", "10"];
        let asked = ["--cacert", &ca, "--resolve", &resolve, "--write-out", "%{http_code}", url];
        let words: Vec<_> = limits.iter().chain(&asked).chain(user).copied().collect();
        let output = attempt("curl", &words, "").await;
        if !output.status.success() {
            return Err(String::from_utf8_lossy(&output.stderr).into_owned());
        }
        let told = String::from_utf8(output.stdout).unwrap();
        let (text, status) = told.split_at(told.len() - 3);
        Ok((status.parse().unwrap(), text.to_owned()))
    }

    /// What the Service answers. For a moment it may lead to an operator that is gone.
    async fn ask(&self, user: &[&str], path: &str) -> (u16, String) {
        let url = url(path);
        until("an answer of the Service", PATIENCE, || self.curl(&self.address, user, &url)).await
    }

    /// Whether the Service leads to the operator that leads and to one that does not, and both tell the same cluster.
    async fn is_told_by_both(&self, user: &[&str]) -> Result<(), String> {
        let mut told = Vec::new();
        for address in endpoints(SERVICE).await {
            let (_, state) = self.curl(&address, user, &url("api/raft-state")).await?;
            let (_, known) = self.curl(&address, user, &url("api/clusters")).await?;
            told.push(format!("{state} {known}"));
        }
        told.sort();
        let wanted = ["Follower", "Leader"].map(|state| format!("{state:?} [{:?}]", self.primary));
        if told == wanted { Ok(()) } else { Err(format!("{told:?}")) }
    }

    /// Sees what holds however users are known: `reader` sees everything and changes nothing, and what `power` changes is
    /// written down with `name`.
    async fn serves(&self, reader: &[&str], power: &[&str], name: &str) {
        until("two operators that tell the same", PATIENCE, || self.is_told_by_both(reader)).await;
        let (code, page) = self.ask(reader, "web/").await;
        assert!(code == 200 && page.contains(&format!("\"clusters/{NAMESPACE}/shop\"")), "{code} {page}");

        let replica = &self.replica;
        // A minute: where this fails between the two, the next test has the server back soon.
        for (call, more) in [("begin-downtime", "/somebody/a-test/1m"), ("end-downtime", "")] {
            let path = format!("api/{call}/{}{more}", replica.replace(':', "/"));
            let (code, told) = self.ask(reader, &path).await;
            assert!(code == 403 && told.contains("may only read"), "{call}: {code} {told}");
            let (code, told) = self.ask(power, &path).await;
            assert_eq!(code, 200, "{call}: {told}");

            let spec = get(&["mysqlregistration", "shop"]).await["spec"].clone();
            let last = spec["changes"].as_array().unwrap().last().unwrap();
            assert_eq!((&last["what"], &last["server"]), (&json!(call), &json!(replica)), "{last}");
            assert!(last["by"].as_str().unwrap().starts_with(&format!("{name} at ")), "{last}");
            let rests = spec["downtimes"].to_string().contains(&format!("{replica:?}"));
            assert_eq!(rests, call == "begin-downtime", "{spec}");
        }
    }

    /// Sees that nobody gets in without a password, without TLS, or by guessing.
    async fn keeps_out(&self, reader: &[&str]) {
        for path in ["api/clusters", "web/"] {
            let (code, told) = self.ask(&[], path).await;
            assert_eq!(code, 401, "{path}: {told}");
        }
        let plain = self.curl(&self.address, reader, &format!("http://{HOST}:3000/api/clusters")).await.unwrap_err();
        // It was connected, and then there was no HTTP, nothing at all, or a reset.
        assert!(["(1)", "(52)", "(56)"].iter().any(|code| plain.contains(code)), "{plain}");

        // Each operator counts by itself, so one of them is asked.
        let address = endpoints(SERVICE).await.remove(0);
        let clusters = url("api/clusters");
        let code = async |user: &[&str]| self.curl(&address, user, &clusters).await.unwrap().0;
        for number in 1..=ATTEMPTS {
            assert_eq!(code(&["--user", "bob:guess"]).await, 401, "attempt {number}");
        }
        assert_eq!(code(&["--user", "bob:bob-password"]).await, 429, "the right one has to wait, too");
        assert_eq!(code(reader).await, 200, "nobody else has to");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn users_share_the_api_and_the_page_behind_the_service() {
    let node = Node::take().await;
    remove().await;
    // As it is now: who leads next may not know all of it at once.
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
    api.keeps_out(&reader).await;
    let (authority, password) = (api.folder.path().join("ca.crt"), BASE64.encode(reader[1].as_bytes()));
    let authority = fs::read_to_string(authority).unwrap();
    let told = kubectl(&["exec", "db-0", "--", "sh", "-c", FROM_A_POD, "sh", &authority, HOST, &password]).await;
    assert!(told.contains(" 200 OK") && told.contains(&api.primary), "a pod that checks the certificate: {told}");

    install(&chart(), &["api.authentication=Token", TLS]).await;
    let (view, edit) = (bearer("view").await, kubectl(&["create", "token", "edit"]).await);
    // Who can send no bearer gives the token as the password of any user.
    let edit = format!("any:{}", edit.trim());
    api.serves(&["--header", &view], &["--user", &edit], &format!("system:serviceaccount:{NAMESPACE}:edit")).await;
    for (token, wanted) in [("Authorization: Bearer nobody's".to_owned(), 401), (bearer("default").await, 403)] {
        let answer = api.ask(&["--header", &token], "api/clusters").await;
        assert_eq!(answer.0, wanted, "{answer:?}");
    }

    install(&chart(), &[]).await;
    remove().await;
    node.healthy().await;
}
