//! Normalization of request paths. Old endpoint names such as `start-slave` map to the current ones, and a trailing
//! slash is ignored.

use axum::http::{Request, Uri, uri::PathAndQuery};

/// Path prefix of the API.
pub(crate) const PREFIX: &str = "/api/";
/// Old and new names of the endpoints whose renaming was more than replacing `slave` with `replica`.
const RENAMED: [(&str, &str); 3] =
    [("enslave-siblings", "take-siblings"), ("enslave-master", "take-master"), ("relocate-below", "relocate")];

/// Normalizes the path of a request.
pub(super) fn canonical<B>(request: Request<B>) -> Request<B> {
    renamed(request, canonical_path)
}

/// Rewrites the path of a request with the function `name`, and keeps the query.
pub(super) fn renamed<B>(mut request: Request<B>, name: impl Fn(&str) -> String) -> Request<B> {
    let uri = request.uri();
    let query = uri.query().map_or_else(String::new, |query| format!("?{query}"));
    let path = format!("{}{query}", name(uri.path()));
    let mut parts = uri.clone().into_parts();
    // Parsing should not fail, because the new path is derived from a valid one.
    if let Ok(path) = path.parse::<PathAndQuery>() {
        parts.path_and_query = Some(path);
        if let Ok(uri) = Uri::from_parts(parts) {
            *request.uri_mut() = uri;
        }
    }
    request
}

/// Normalizes an API request path to match the route table: replaces an old endpoint name with the current one and
/// removes a trailing slash.
pub(crate) fn canonical_path(path: &str) -> String {
    let Some(rest) = path.strip_prefix(PREFIX) else { return path.to_owned() };
    let (name, rest) = rest.split_once('/').unwrap_or((rest, ""));
    let renamed = RENAMED.iter().find(|(old, _)| *old == name).map(|(_, new)| (*new).to_owned());
    // Replace only whole words of the endpoint name, never substrings.
    let word = |word: &str| match word {
        "slave" => "replica".to_owned(),
        "slaves" => "replicas".to_owned(),
        other => other.to_owned(),
    };
    let name = renamed.unwrap_or_else(|| name.split('-').map(word).collect::<Vec<_>>().join("-"));
    let path = format!("{PREFIX}{name}/{rest}");
    path.trim_end_matches('/').to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_endpoint_names_map_to_current_ones() {
        for (path, route) in [
            ("/api/instance-slaves/db-1/3306", "/api/instance-replicas/db-1/3306"),
            ("/api/start-slave/slave-1/3306/", "/api/start-replica/slave-1/3306"),
            ("/api/enslave-siblings/db-1/3306", "/api/take-siblings/db-1/3306"),
            ("/api/downtimed/", "/api/downtimed"),
            ("/api/clusters", "/api/clusters"),
            ("/healthz/", "/healthz/"),
        ] {
            assert_eq!(canonical_path(path), route);
        }
        let request = Request::get("/api/search-slaves/?s=db%2F1").body(()).unwrap();
        assert_eq!(canonical(request).uri(), "/api/search-replicas?s=db%2F1");
    }
}
