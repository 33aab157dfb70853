//! The page's stylesheet, script and icon. They are compiled into the binary, so the page loads nothing from third
//! parties. Browsers download them again only when they have changed.

use std::hash::{DefaultHasher, Hash, Hasher};

use axum::{
    Router,
    http::{
        HeaderMap, StatusCode,
        header::{CACHE_CONTROL, CONTENT_TYPE, ETAG, IF_NONE_MATCH},
    },
    response::{IntoResponse, Response},
    routing::get,
};

struct File {
    path: &'static str,
    kind: &'static str,
    text: &'static str,
}

static FILES: [File; 3] = [
    File { path: "/web/page.css", kind: "text/css; charset=utf-8", text: include_str!("files/page.css") },
    File { path: "/web/page.js", kind: "text/javascript; charset=utf-8", text: include_str!("files/page.js") },
    File { path: "/web/icon.svg", kind: "image/svg+xml", text: include_str!("files/icon.svg") },
];

pub(super) fn routes() -> Router {
    FILES.iter().fold(Router::new(), |router, file| {
        router.route(file.path, get(move |headers: HeaderMap| async move { serve(file, &headers) }))
    })
}

fn serve(file: &File, headers: &HeaderMap) -> Response {
    let mut hasher = DefaultHasher::new();
    file.text.hash(&mut hasher);
    // The ETag is weak because it covers both the compressed and the uncompressed response.
    let tag = format!("W/\"{:016x}\"", hasher.finish());
    let known = headers.get(IF_NONE_MATCH).is_some_and(|known| known.as_bytes() == tag.as_bytes());
    // `no-cache` makes the browser revalidate on every load, so that new pages never use old files after an upgrade.
    let head = [(ETAG, tag), (CACHE_CONTROL, "no-cache".to_owned()), (CONTENT_TYPE, file.kind.to_owned())];
    if known { (StatusCode::NOT_MODIFIED, head).into_response() } else { (head, file.text).into_response() }
}
