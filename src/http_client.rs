//! HTTP client for the `http` hook, fleet inventories, Consul and trace delivery.

pub(crate) mod fill;

use std::{collections::BTreeMap, env, time::Duration};

use reqwest::{
    Certificate, Client, ClientBuilder, Method, RequestBuilder, Response, StatusCode,
    header::{CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue},
    redirect::Policy,
};

use self::fill::{Escaping, fill};
use crate::core::failover::hook;

/// Maximum number of characters of an error response that are quoted in the error message.
const EXCERPT_LEN_MAX: usize = 256;
/// Maximum number of bytes that are read of an error response. The rest is not downloaded.
const ERROR_PAGE_MAX: usize = 16 * 1024;

/// HTTP request. Its URL, headers and body can contain `$(NAME)` hook variables.
#[derive(Debug, Clone)]
pub(crate) struct Request {
    /// Request URL.
    pub url: String,
    /// HTTP method.
    pub method: String,
    /// Request headers.
    pub headers: BTreeMap<String, String>,
    /// Confidential headers. Variables are not substituted in them.
    pub secret_headers: BTreeMap<String, String>,
    /// Request body. `None` sends all variables as JSON, or an empty body for `GET` and `HEAD`.
    pub body: Option<String>,
    /// CA certificates in PEM format, which replace the system trust store. `None` uses the system trust store.
    pub ca: Option<Vec<u8>>,
    /// Timeout for the whole request, including the response body.
    pub timeout: Duration,
}

/// Returns the builder of a client for Baton's own pods, which uses no proxy and follows no redirect.
pub(crate) fn direct() -> ClientBuilder {
    baton_http::tls::install_provider();
    Client::builder().no_proxy().redirect(Policy::none())
}

/// Reads the start of a response's body.
pub(crate) async fn first_page(mut response: Response) -> Vec<u8> {
    let mut page = Vec::new();
    while page.len() < ERROR_PAGE_MAX
        && let Ok(Some(part)) = response.chunk().await
    {
        page.extend_from_slice(&part);
    }
    page
}

pub(crate) fn describe(status: StatusCode, page: &[u8]) -> String {
    let text: String = String::from_utf8_lossy(page).trim().chars().take(EXCERPT_LEN_MAX).collect();
    format!("the server responded with HTTP {status}: {text}")
}

/// Sends a request, and returns a successful response before its body is read.
pub(crate) async fn open(request: &Request) -> Result<Response, String> {
    let response = dispatch(request).await?;
    if response.status().is_success() {
        Ok(response)
    } else {
        Err(format!("the server responded with HTTP {}", response.status()))
    }
}

/// Sends a request and returns the status and body of the response, for any status code.
///
/// # Errors
/// The request failed, or the body is longer than `max_bytes` bytes.
pub(crate) async fn exchange(request: &Request, max_bytes: usize) -> Result<(StatusCode, Vec<u8>), String> {
    let response = dispatch(request).await?;
    Ok((response.status(), read(response, max_bytes).await?))
}

pub(crate) async fn read(mut response: Response, max_bytes: usize) -> Result<Vec<u8>, String> {
    let too_long = || format!("the response is larger than the limit of {max_bytes} bytes");
    if response.content_length().is_some_and(|length| usize::try_from(length).map_or(true, |length| length > max_bytes))
    {
        return Err(too_long());
    }
    let mut body = Vec::new();
    while let Some(part) = response.chunk().await.map_err(|error| error_message(&error))? {
        if body.len().saturating_add(part.len()) > max_bytes {
            return Err(too_long());
        }
        body.extend_from_slice(&part);
    }
    Ok(body)
}

async fn dispatch(request: &Request) -> Result<Response, String> {
    build(request, &BTreeMap::new(), &BTreeMap::new())?.send().await.map_err(|error| error_message(&error))
}

/// Fills in a request. `secrets` are further variables, which the default body omits.
pub(crate) fn build(
    request: &Request,
    variables: &BTreeMap<String, String>,
    secrets: &BTreeMap<String, String>,
) -> Result<RequestBuilder, String> {
    baton_http::tls::install_provider();
    let value = |name: &str| variables.get(name).or(secrets.get(name)).cloned();
    let headers = headers(request, value)?;
    let kind = headers.get(CONTENT_TYPE).and_then(|kind| kind.to_str().ok()).unwrap_or_default().to_lowercase();
    let reduced = |name: &str| variables.get(name).map(|text| hook::text::plain(text, true)).or_else(|| value(name));
    let body = match &request.body {
        Some(body) => match escaping(&kind, body) {
            Some(inside) => fill(body, inside, value)?,
            None => fill(body, Escaping::Text, reduced)?,
        },
        // Some gateways reject `GET` and `HEAD` requests that have a body.
        None if ["GET", "HEAD"].contains(&request.method.as_str()) => String::new(),
        None => serde_json::json!(variables).to_string(),
    };
    let method = Method::from_bytes(request.method.as_bytes()).map_err(|error| error.to_string())?;
    // A secret at the start is itself a URL, and is not escaped.
    let start =
        secrets.iter().find_map(|(name, url)| Some((url.as_str(), request.url.strip_prefix(&format!("$({name})"))?)));
    let (start, rest) = start.unwrap_or(("", &request.url));
    let url = format!("{start}{}", fill(rest, Escaping::Url, value)?);
    // Do not follow redirects, so that the server cannot have the secret headers sent to another host.
    let mut client = Client::builder().timeout(request.timeout).redirect(Policy::none());
    if let Some(pem) = &request.ca {
        let found = Certificate::from_pem_bundle(pem).unwrap_or_default();
        if found.is_empty() {
            return Err("the key ca.crt in the Secret contains no PEM certificate".to_owned());
        }
        client = client.tls_certs_only(found);
    } else if url.starts_with("http://")
        && ["http_proxy", "HTTP_PROXY", "all_proxy", "ALL_PROXY"].iter().all(|it| env::var_os(it).is_none())
    {
        // Loading the system's trust store takes longer than most requests.
        client = client.tls_certs_only([]);
    }
    let client = client.build().map_err(|error| error_message(&error))?;
    Ok(client.request(method, url).headers(headers).body(body))
}

/// Returns the escaping for a body of the media type `kind`, or `None` if Baton does not know its syntax.
fn escaping(kind: &str, body: &str) -> Option<Escaping> {
    let kind = kind.split(';').next().unwrap_or_default().trim();
    Some(match () {
        () if kind.ends_with("xml") || kind.ends_with("html") => Escaping::Xml,
        // JSON is the default type, which a hook with XML may have left unchanged.
        () if kind.contains("json") && body.trim_start().starts_with('<') => Escaping::Xml,
        () if kind.contains("json") => Escaping::Json,
        () if kind.contains("urlencoded") => Escaping::Url,
        () if kind == "text/plain" => Escaping::Text,
        () => return None,
    })
}

fn headers(request: &Request, value: impl Fn(&str) -> Option<String> + Copy) -> Result<HeaderMap, String> {
    let mut headers = HeaderMap::new();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    let mut add = |name: &str, text: &str| {
        // This rejects line breaks, which could inject another header.
        let text = HeaderValue::from_str(text).map_err(|_| {
            format!("the value of HTTP header {name} contains an invalid character, such as a line break")
        })?;
        let name =
            HeaderName::from_bytes(name.as_bytes()).map_err(|_| format!("{name} is not a valid HTTP header name"))?;
        headers.insert(name, text);
        Ok::<_, String>(())
    };
    for (name, text) in &request.headers {
        add(name, &fill(text, Escaping::Text, value)?)?;
    }
    for (name, text) in &request.secret_headers {
        add(name, text.trim())?;
    }
    add(hook::ON_BEHALF, "a resource")?;
    Ok(headers)
}

/// Formats an error with its causes. Omits the URL, which may contain secrets.
pub(crate) fn error_message(error: &reqwest::Error) -> String {
    let summary = match () {
        () if error.is_timeout() => "the request timed out",
        () if error.is_connect() => "failed to connect",
        () => "the request failed",
    };
    let causes: String = anyhow::Chain::new(error).skip(1).map(|cause| format!(": {cause}")).collect();
    format!("{summary}{causes}")
}

#[cfg(test)]
mod tests {
    use axum::Router;
    use tokio::{
        io::{AsyncReadExt, AsyncWriteExt},
        net::TcpListener,
        task::JoinHandle,
    };

    use super::*;

    /// Serves one response with a body of 300 MB. The task returns how many megabytes the client took.
    async fn huge_page(head: &'static str) -> (Request, JoinHandle<usize>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let server = tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut received = Vec::new();
            while !received.ends_with(b"\r\n\r\n") {
                received.push(stream.read_u8().await.unwrap());
            }
            stream.write_all(format!("HTTP/1.1 {head}\r\n\r\n").as_bytes()).await.unwrap();
            let (megabyte, mut sent) = (vec![b'x'; 1_000_000], 0);
            while sent < 300 && stream.write_all(&megabyte).await.is_ok() {
                sent += 1;
            }
            sent
        });
        let (headers, secret_headers) = Default::default();
        let (method, timeout) = ("GET".to_owned(), Duration::from_secs(60));
        (Request { url, method, headers, secret_headers, body: None, ca: None, timeout }, server)
    }

    #[tokio::test]
    async fn only_the_start_of_a_huge_error_page_is_read() {
        let (request, server) = huge_page("500 Internal Server Error").await;
        let response = dispatch(&request).await.unwrap();
        let error = describe(response.status(), &first_page(response).await);
        assert_eq!(error, format!("the server responded with HTTP 500 Internal Server Error: {}", "x".repeat(256)));
        assert!(server.await.unwrap() < 50, "more than the socket buffers hold was read");
    }

    #[tokio::test]
    async fn a_response_past_the_limit_is_refused_without_reading_it() {
        for head in ["200 OK", "200 OK\r\nContent-Length: 300000000"] {
            let (request, server) = huge_page(head).await;
            assert_eq!(
                exchange(&request, 1000).await.unwrap_err(),
                "the response is larger than the limit of 1000 bytes"
            );
            assert!(server.await.unwrap() < 50, "more than the socket buffers hold was read");
        }
    }

    #[tokio::test]
    async fn default_body_has_all_variables_except_for_get() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let echo = Router::new().fallback(|body: String| async move { body });
        tokio::spawn(async move { axum::serve(listener, echo).await });
        let sent = async |method: &str, body: Option<&str>| {
            let request = Request {
                url: url.clone(),
                method: method.to_owned(),
                headers: BTreeMap::new(),
                secret_headers: BTreeMap::new(),
                body: body.map(str::to_owned),
                ca: None,
                timeout: Duration::from_secs(10),
            };
            let variables = BTreeMap::from([("BATON_EPOCH".to_owned(), "7".to_owned())]);
            let response = build(&request, &variables, &BTreeMap::new()).unwrap().send().await.unwrap();
            response.text().await.unwrap()
        };
        assert_eq!(sent("POST", None).await, r#"{"BATON_EPOCH":"7"}"#);
        assert_eq!(sent("GET", None).await, "");
        assert_eq!(sent("GET", Some("$(BATON_EPOCH)")).await, "7", "a configured body is sent even with GET");
    }

    #[test]
    fn variable_stays_text_in_a_body_of_any_type() {
        let sent = |kind: &str, body: &str| {
            let request = Request {
                url: "http://hook.invalid".to_owned(),
                method: "POST".to_owned(),
                headers: [("content-type".to_owned(), kind.to_owned())].into(),
                secret_headers: BTreeMap::new(),
                body: Some(body.to_owned()),
                ca: None,
                timeout: Duration::ZERO,
            };
            let [variables, secrets] = [("R", "]]></a>&\"'\n\x1b"), ("secret.key", "k=#")]
                .map(|(name, value)| BTreeMap::from([(name.to_owned(), value.to_owned())]));
            let request = build(&request, &variables, &secrets).unwrap().build().unwrap();
            String::from_utf8_lossy(request.body().unwrap().as_bytes().unwrap()).into_owned()
        };
        for kind in ["text/XML; charset=utf-8", "application/soap+xml; action=json", "text/html", "application/json"] {
            assert_eq!(sent(kind, "<a>$(R)</a>"), "<a>]]&gt;&lt;/a&gt;&amp;&quot;&#39;\n\u{fffd}</a>", "{kind}");
        }
        let section = "<![CDATA[]]]]><![CDATA[></a]]><![CDATA[>&\"'\n\u{fffd}]]>";
        assert_eq!(sent("text/xml", "<![CDATA[$(R)]]>"), section);
        assert!(sent("text/xml", "<![CDATA[a]]>$(R)").ends_with("&quot;&#39;\n\u{fffd}"));
        assert_eq!(sent("text/plain", "<$(R)"), "<]]></a>&\"'\n\x1b");
        assert_eq!(sent("application/yaml", "a: '$(R)' $(secret.key)"), "a: ']]  /a      ' k=#");
    }
}
