//! `baton hook http`.

use std::{collections::BTreeMap, env, fs, path::Path};

use clap::Args;
use reqwest::{RequestBuilder, Url};

use super::{Common, variables};
use crate::{
    controllers::hooks::spec::{SECRET_PREFIX, expectation, referenced_names},
    core::{
        failover::hook::ON_BEHALF,
        report::redact::{header_secrets, redact},
    },
    http_client::{
        self, Request, error_message,
        fill::{Escaping, fill},
    },
};

/// Shortest part of a secret URL that is taken for a token.
const TOKEN_LEN_MIN: usize = 12;

/// Key in an `http` hook's Secret that holds the CA for verifying the server.
const CA: &str = "ca.crt";

/// Arguments of `baton hook http`.
#[derive(Debug, Args)]
pub(in crate::cli) struct Http {
    /// URL of the request.
    #[arg(long, env = "BATON_HTTP_URL")]
    url: String,
    /// HTTP method.
    #[arg(long, env = "BATON_HTTP_METHOD", default_value = "POST")]
    method: String,
    /// Request headers, as a JSON object.
    #[arg(long, env = "BATON_HTTP_HEADERS", default_value = "{}")]
    headers: String,
    /// Request body. Default: all hook variables as JSON, or no body for GET.
    #[arg(long, env = "BATON_HTTP_BODY")]
    body: Option<String>,
    /// Directory with one file per additional header, such as a mounted Secret. The file ca.crt is not sent: it holds
    /// the CA to trust.
    #[arg(long, env = "BATON_HTTP_SECRET")]
    secret: Option<std::path::PathBuf>,
    /// Regular expression that the body of the response must match.
    #[arg(long, env = "BATON_HTTP_EXPECT")]
    expect: Option<String>,
    #[command(flatten)]
    common: Common,
}

/// Reads a mounted Secret into a map from file name to content. Skips names that start with a dot, which are internal
/// to the Kubernetes volume.
fn read_secret_dir(folder: &Path) -> Result<BTreeMap<String, String>, String> {
    let read_error = |error: std::io::Error| format!("failed to read the Secret in {}: {error}", folder.display());
    let mut found = BTreeMap::new();
    for entry in fs::read_dir(folder).map_err(read_error)? {
        let entry = entry.map_err(read_error)?;
        let name = entry.file_name().to_string_lossy().into_owned();
        if !name.starts_with('.') {
            found.insert(name, fs::read_to_string(entry.path()).map_err(read_error)?);
        }
    }
    Ok(found)
}

pub(super) async fn run(args: Http) -> Result<String, String> {
    let headers: BTreeMap<String, String> = serde_json::from_str(&args.headers)
        .map_err(|error| format!("BATON_HTTP_HEADERS is not a JSON object of strings: {error}"))?;
    // A waiting Job has no volume with the Secret.
    let mut values = match env::var("BATON_HTTP_SECRET_VALUES") {
        Ok(text) => {
            serde_json::from_str(&text).map_err(|_| "BATON_HTTP_SECRET_VALUES is not a JSON object of strings")?
        }
        Err(_) => args.secret.as_deref().map(read_secret_dir).transpose()?.unwrap_or_default(),
    };
    let ca = values.remove(CA).map(String::into_bytes);
    let texts = headers.values().chain(&args.body).chain([&args.url]);
    let by_reference = texts.flat_map(|text| referenced_names(text)).any(|name| name.starts_with(SECRET_PREFIX));
    let secrets =
        values.iter().map(|(key, value)| (format!("{SECRET_PREFIX}{key}"), value.trim().to_owned())).collect();
    let hidden: Vec<_> = values.values().flat_map(|value| spellings(value.trim())).collect();
    let hide = |text: String| redact(&text, hidden.iter().map(String::as_str));
    let secret_headers = if by_reference { BTreeMap::new() } else { values };
    let Http { url, method, body, expect, common, .. } = args;
    let request = Request { url, method, headers, ca, secret_headers, body, timeout: common.limit() };
    let request = http_client::build(&request, &variables(), &secrets).map_err(hide)?;
    let result = if common.dry_run { show(request, &common).await } else { send(request, expect, &common).await };
    result.map(hide).map_err(hide)
}

/// Returns the forms in which a request, or an error page that quotes it, can show a secret.
fn spellings(secret: &str) -> Vec<String> {
    let escaped =
        [Escaping::Json, Escaping::Url, Escaping::Xml].map(|inside| fill("$()", inside, |_| Some(secret.to_owned())));
    let url = Url::parse(secret).map(String::from).unwrap_or_default();
    let tokens = url.split(['/', '?', '&', '=']).skip(3).filter(|part| part.len() >= TOKEN_LEN_MIN);
    header_secrets(secret)
        .chain(tokens)
        .chain([url.as_str()])
        .map(str::to_owned)
        .chain(escaped.into_iter().flatten())
        .collect()
}

async fn send(request: RequestBuilder, expect: Option<String>, common: &Common) -> Result<String, String> {
    let expect = expect.as_deref().map(expectation).transpose()?;
    let response = match request.send().await {
        Err(error) if error.is_timeout() || error.is_request() && !is_tls(&error) => {
            return common.unreachable(error_message(&error));
        }
        result => result.map_err(|error| error_message(&error))?,
    };
    let status = response.status();
    let is_needed = !status.is_success() || expect.is_some();
    let page = if is_needed { http_client::first_page(response).await } else { Vec::new() };
    let answer = http_client::describe(status, &page);
    match (status.as_u16(), expect) {
        (502..=504, _) => common.unreachable(answer),
        (200..300, Some(expect)) if !expect.is_match(&page) => Err(format!("no match for {expect}; {answer}")),
        (code @ 200..300, _) => Ok(format!("the server responded with HTTP {code}")),
        _ => Err(answer),
    }
}

/// Checks whether the server was reached, but its certificate or protocol was rejected.
fn is_tls(error: &(dyn std::error::Error + 'static)) -> bool {
    let inner = error.downcast_ref::<std::io::Error>().and_then(std::io::Error::get_ref);
    error.is::<rustls::Error>() || inner.is_some_and(|inner| is_tls(inner)) || error.source().is_some_and(is_tls)
}

/// Checks that the server takes a connection, and returns the request without sending it.
async fn show(request: RequestBuilder, common: &Common) -> Result<String, String> {
    let request = request.build().map_err(|error| error_message(&error))?;
    let url = request.url();
    let address = format!("{}:{}", url.host_str().unwrap_or_default(), url.port_or_known_default().unwrap_or_default());
    let connected = tokio::time::timeout(common.limit(), tokio::net::TcpStream::connect(&address)).await;
    let connected = connected.unwrap_or_else(|late| Err(late.into()));
    connected.map_err(|error| format!("failed to connect to {address}: {error}"))?;
    let mut lines = vec![format!("would send {} {url}", request.method())];
    let headers = request.headers().iter().filter(|(name, _)| *name != ON_BEHALF);
    lines.extend(headers.map(|(name, value)| format!("{name}: {}", String::from_utf8_lossy(value.as_bytes()))));
    lines.extend(request.body().and_then(|body| body.as_bytes()).map(|it| String::from_utf8_lossy(it).into_owned()));
    Ok(lines.join(" | "))
}
