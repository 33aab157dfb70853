//! Paged and oversized inventories from a web server on the loopback interface.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
};

use axum::{
    Router,
    body::Body,
    http::{HeaderMap, Uri},
    response::IntoResponse,
};
use serde_json::json;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpListener,
};

use super::*;

const PAGED: &str = include_str!("../../../../../tests/inventories/paged.json");

struct Web {
    origin: String,
    /// The `X-Token` header of each request.
    tokens: Arc<Mutex<Vec<String>>>,
}

/// Serves `respond(origin, page)`, where `page` is the number in `?page=`.
async fn serve<R: IntoResponse + Send + 'static>(respond: impl Fn(&str, usize) -> R + Send + Sync + 'static) -> Web {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let web = Web { origin: format!("http://{}", listener.local_addr().unwrap()), tokens: Arc::default() };
    let (origin, tokens, respond) = (web.origin.clone(), Arc::clone(&web.tokens), Arc::new(respond));
    let routes = Router::new().fallback(move |uri: Uri, headers: HeaderMap| async move {
        let token = headers.get("x-token").map_or("", |token| token.to_str().unwrap());
        tokens.lock().unwrap().push(token.to_owned());
        let page = uri.query().and_then(|query| query.strip_prefix("page=")?.parse::<usize>().ok());
        respond(&origin, page.unwrap_or(1)).into_response()
    });
    tokio::spawn(async move { axum::serve(listener, routes).await });
    web
}

fn request(origin: &str) -> Request {
    Request {
        url: format!("{origin}/servers"),
        method: "GET".to_owned(),
        headers: BTreeMap::new(),
        secret_headers: [("X-Token".to_owned(), "secret".to_owned())].into(),
        body: Some(String::new()),
        ca: None,
        timeout: Duration::from_secs(30),
    }
}

fn names(inventory: &Inventory) -> Vec<&str> {
    inventory.clusters.keys().map(String::as_str).collect()
}

#[tokio::test]
async fn all_pages_are_read_with_the_credentials() {
    let web = serve(|origin, page| match page {
        1 => PAGED.replace("http://192.0.2.50", origin),
        _ => json!({ "count": 3, "next": null, "results": [{ "name": "c", "host": "192.0.2.31" }] }).to_string(),
    })
    .await;
    let inventory = read(request(&web.origin), "/results", false, Reader::default()).await.unwrap();
    assert_eq!((names(&inventory), &inventory.partial), (vec!["a", "b", "c"], &None));
    assert_eq!(*web.tokens.lock().unwrap(), ["secret", "secret"]);

    let inventory = read(request(&web.origin), "/results", true, Reader::default()).await.unwrap();
    assert_eq!((names(&inventory), &inventory.partial), (vec!["a", "b"], &None));
}

#[tokio::test]
async fn link_headers_are_followed_and_a_cluster_can_span_pages() {
    let web = serve(|_, page| {
        let link = if page < 3 { format!("<?page={}>; rel=\"next\"", page + 1) } else { "</>; rel=first".to_owned() };
        ([("link", link)], json!([{ "name": "shop", "host": format!("192.0.2.{page}") }]).to_string())
    })
    .await;
    let inventory = read(request(&web.origin), "", false, Reader::default()).await.unwrap();
    assert_eq!((inventory.clusters["shop"].servers.len(), inventory.partial), (3, None));
}

#[tokio::test]
async fn a_link_to_another_origin_is_not_followed() {
    let other = serve(|_, _| "{}").await;
    let first = PAGED.replace("http://192.0.2.50", &other.origin);
    let web = serve(move |_, _| first.clone()).await;
    let why = read(request(&web.origin), "/results", false, Reader::default()).await.unwrap().partial.unwrap();
    assert!(why.starts_with(&format!("the next page is at {},", other.origin)), "{why}");
    assert!(other.tokens.lock().unwrap().is_empty());
}

#[tokio::test]
async fn a_list_that_announces_more_than_it_returns_is_partial() {
    for (key, value, why) in [
        ("total", json!(2), "1 of 2 rows were returned"),
        ("page", json!({ "totalPages": 4 }), "1 of 4 pages were read"),
        ("nextPageToken", json!("abc"), "the response announces another page (nextpagetoken) without a link to it"),
    ] {
        let body = json!({ key: value, "items": [{ "name": "a", "host": "192.0.2.11" }] }).to_string();
        let web = serve(move |_, _| body.clone()).await;
        assert_eq!(
            read(request(&web.origin), "/items", false, Reader::default()).await.unwrap().partial.as_deref(),
            Some(why)
        );
    }
}

#[tokio::test]
async fn a_failing_page_or_a_loop_fails_the_whole_read() {
    let web =
        serve(|origin, page| if page == 1 { PAGED.replace("http://192.0.2.50", origin) } else { "<html>".into() });
    let error = read(request(&web.await.origin), "/results", false, Reader::default()).await.unwrap_err();
    assert!(error.starts_with("page 2: the response is not valid JSON"), "{error}");

    let web = serve(|origin, _| PAGED.replace("http://192.0.2.50", origin)).await;
    let error = read(request(&web.origin), "/results", false, Reader::default()).await.unwrap_err();
    assert_eq!(error, "page 2 links to a page that was read already");
}

#[tokio::test]
async fn the_limit_on_rows_covers_all_pages() {
    let web =
        serve(|_, page| json!({ "next": format!("?page={}", page + 1), "rows": vec![json!({}); 4000] }).to_string());
    let error = read(request(&web.await.origin), "/rows", false, Reader::default()).await.unwrap_err();
    assert!(error.starts_with("page 3: the inventory has more than the limit of 10000 rows"), "{error}");
}

#[tokio::test]
async fn the_charset_of_the_response_is_used() {
    let body = b"[{\"name\": \"a\", \"host\": \"192.0.2.11\", \"zone\": \"Z\xfcrich\"}]";
    let web = serve(move |_, _| ([("content-type", "application/json; charset=ISO-8859-1")], body.to_vec())).await;
    let inventory = read(request(&web.origin), "", false, Reader::default()).await.unwrap();
    assert_eq!(inventory.clusters["a"].servers[0].zone.as_deref(), Some("Zürich"));
    assert_eq!(inventory.warnings, Vec::<String>::new());
}

#[tokio::test]
async fn a_response_of_100_mb_is_refused_before_its_body_arrives() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let request = request(&format!("http://{}", listener.local_addr().unwrap()));
    let headers_only = async {
        let (mut stream, _) = listener.accept().await.unwrap();
        assert!(stream.read(&mut [0; 4096]).await.unwrap() > 0);
        stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 100000000\r\n\r\n").await.unwrap();
        stream
    };
    let (result, _stream) = tokio::join!(read(request, "/rows", false, Reader::default()), headers_only);
    assert!(result.unwrap_err().contains("limit of 16 MiB"));
}

#[tokio::test]
async fn an_endless_response_is_refused_at_the_limit() {
    let chunk = || Ok::<_, std::io::Error>(vec![b' '; 1 << 16]);
    let web = serve(move |_, _| Body::from_stream(futures::stream::repeat_with(chunk))).await;
    assert!(read(request(&web.origin), "", false, Reader::default()).await.unwrap_err().contains("limit of 16 MiB"));
}
