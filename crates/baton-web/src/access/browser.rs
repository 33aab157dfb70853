//! Protection against cross-site requests. Any web page can make a browser send a request with its user's credentials.
//! Pages of other sites must therefore be unable to read responses, and only Baton's own page may make changes.
//!
//! A page cannot add a custom header to a cross-origin request unless the server allows that in a CORS preflight, which
//! Baton never does. The [`OWN_PAGE`] header therefore proves that a browser request comes from Baton's own page.

use std::net::IpAddr;

use axum::{
    http::{
        HeaderMap, HeaderName, HeaderValue,
        header::{self, HOST, ORIGIN, USER_AGENT},
        uri::Authority,
    },
    response::Response,
};
use baton_core::failover::hook::ON_BEHALF;

/// Header that Baton's web page sends with every write request. The value is ignored.
pub(super) const OWN_PAGE: &str = "x-baton";
/// Header in which a browser states which site initiated the request. Browsers send it only over TLS or to the local
/// machine.
const FETCHED_BY: &str = "sec-fetch-site";
/// Header in which a browser states whether the request is a navigation or a fetch by a page.
const FETCHED_AS: &str = "sec-fetch-mode";

/// Security headers on every response. They allow only same-origin scripts and assets, forbid framing, and prevent
/// other sites from loading the response.
const HEADERS: [(HeaderName, &str); 5] = [
    (
        header::CONTENT_SECURITY_POLICY,
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; font-src 'self'; \
         connect-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'",
    ),
    (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    (header::X_FRAME_OPTIONS, "DENY"),
    (header::REFERRER_POLICY, "no-referrer"),
    (HeaderName::from_static("cross-origin-resource-policy"), "same-origin"),
];

/// Returns the reason to refuse a request that a browser may have sent for another site's page, or `None` to allow it.
///
/// Also refuses requests that Baton itself sends to a URL named in a resource, such as an HTTP hook. The API may trust
/// local clients, so a user who can edit a cluster could otherwise gain the operator's permissions.
pub(super) fn refusal(headers: &HeaderMap, changes: bool) -> Option<&'static str> {
    if headers.contains_key(ON_BEHALF) {
        return Some(
            "requests that Baton sends to a URL from a resource, such as an HTTP hook, may not call Baton's API",
        );
    }
    let text = |name: &str| headers.get(name).and_then(|value| value.to_str().ok());
    let foreign = text(FETCHED_BY).is_some_and(|by| !matches!(by, "none" | "same-origin"));
    if !changes {
        // Following a link from another site is allowed. A fetch by another site's page is not.
        let navigates = text(FETCHED_AS) == Some("navigate");
        return (foreign && !navigates).then_some("cross-site browser requests are not allowed");
    }
    let browser = headers.contains_key(FETCHED_BY)
        || headers.contains_key(ORIGIN)
        || text(USER_AGENT.as_str()).is_some_and(|agent| agent.starts_with("Mozilla/"));
    (foreign || browser && !headers.contains_key(OWN_PAGE))
        .then_some("browsers may make changes only from Baton's web page; other clients must send the X-Baton header")
}

/// Checks whether the `Host` header, if present, is `localhost` or a loopback address. This prevents DNS rebinding, in
/// which a site points its own name at 127.0.0.1 so that its requests count as same-origin.
pub(super) fn host_is_loopback(headers: &HeaderMap) -> bool {
    let Some(host) = headers.get(HOST) else { return true };
    let host = host.to_str().ok().and_then(|host| host.parse::<Authority>().ok());
    host.is_some_and(|host| {
        let name = host.host().trim_matches(['[', ']']);
        name.eq_ignore_ascii_case("localhost") || name.parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
    })
}

/// Adds the browser security headers to a response.
pub(super) fn harden(mut response: Response) -> Response {
    let headers = response.headers_mut();
    for (name, value) in HEADERS {
        headers.insert(name, HeaderValue::from_static(value));
    }
    // Static files set their own cache policy. Other responses are not cached, so that the next user of the browser
    // cannot see them.
    headers.entry(header::CACHE_CONTROL).or_insert(HeaderValue::from_static("no-store"));
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(lines: &[(&'static str, &'static str)]) -> HeaderMap {
        lines.iter().map(|(name, value)| (name.parse().unwrap(), HeaderValue::from_static(value))).collect()
    }

    #[test]
    fn browser_can_write_only_from_batons_own_page() {
        let browser = ("user-agent", "Mozilla/5.0 (X11; Linux x86_64)");
        let own = (OWN_PAGE, "page");
        let site = |by| (FETCHED_BY, by);
        for (lines, reads, changes) in [
            (vec![], true, true),
            (vec![("user-agent", "curl/7.88.1")], true, true),
            (vec![(ON_BEHALF, "a resource")], false, false),
            // An image or link request without TLS: only `User-Agent` identifies the client as a browser.
            (vec![browser], true, false),
            (vec![browser, own], true, true),
            (vec![("origin", "http://elsewhere.example")], true, false),
            (vec![site("none")], true, false),
            (vec![site("same-origin")], true, false),
            (vec![site("same-origin"), own], true, true),
            (vec![site("same-site"), own], false, false),
            (vec![site("cross-site"), (FETCHED_AS, "no-cors")], false, false),
            (vec![site("cross-site"), (FETCHED_AS, "navigate")], true, false),
        ] {
            let asked = headers(&lines);
            assert_eq!(
                (refusal(&asked, false).is_none(), refusal(&asked, true).is_none()),
                (reads, changes),
                "{lines:?}"
            );
        }
    }

    #[test]
    fn only_localhost_and_loopback_addresses_are_accepted_as_host() {
        for host in ["localhost", "LOCALHOST:3000", "127.0.0.1:3000", "127.8.9.1", "[::1]:3000"] {
            assert!(host_is_loopback(&headers(&[("host", host)])), "{host}");
        }
        for host in ["elsewhere.example:3000", "127.0.0.1.elsewhere.example", "10.0.0.1:3000", "", "a b"] {
            assert!(!host_is_loopback(&headers(&[("host", host)])), "{host}");
        }
    }
}
