//! Detects that an HTTP inventory has further pages, and finds the next one.

use reqwest::{
    Url,
    header::{HeaderMap, LINK},
};
use serde_json::value::RawValue;

use super::json::{Kind, entries, kind, text};

// Keys are compared in lower case and without punctuation: `next_page`, `nextPage` and `@odata.nextLink` all match.
/// Keys of objects that hold paging fields.
const CONTAINERS: [&str; 8] =
    ["links", "meta", "metadata", "page", "pageinfo", "pagination", "paging", "responsemetadata"];
/// Keys whose value is the URL of the next page, or a token or flag for it.
const NEXT: [&str; 17] = [
    "next",
    "nexturl",
    "nextlink",
    "nextpage",
    "nextpageurl",
    "odatanextlink",
    "nextpagetoken",
    "nexttoken",
    "nextcursor",
    "nextoffset",
    "nextmarker",
    "continue",
    "continuationtoken",
    "hasmore",
    "hasnext",
    "hasnextpage",
    "istruncated",
];
/// Keys whose value is the number of rows on all pages.
const TOTAL_ROWS: [&str; 8] =
    ["count", "total", "totalcount", "totalelements", "totalitems", "totalresults", "totalrows", "odatacount"];
/// Keys whose value is the number of pages.
const TOTAL_PAGES: [&str; 4] = ["totalpages", "pagecount", "lastpage", "pages"];
/// Deepest nesting of paging fields, as in `meta.pagination.links.next.href`.
const DEPTH_MAX: usize = 4;
/// Longest JSON key that is compared with the known paging keys.
const KEY_LEN_MAX: usize = 32;
/// Longest URL of a next page, in bytes.
const LINK_LEN_MAX: usize = 8192;

/// The paging information in a response.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Hints {
    /// URL of the next page, possibly relative.
    pub(super) link: Option<String>,
    /// A key that announces another page without giving its URL.
    pub(super) more: Option<&'static str>,
    /// Number of rows on all pages.
    pub(super) total_rows: usize,
    /// Number of pages.
    pub(super) total_pages: usize,
}

impl Hints {
    /// Extracts paging information from a JSON field that is next to the inventory rows.
    pub(super) fn note(&mut self, key: &str, value: &RawValue) -> Result<(), String> {
        self.field(key, value, 0)
    }

    /// Extracts paging information from the response headers. A `Link` header wins over a link in the body.
    pub(super) fn note_headers(&mut self, headers: &HeaderMap) {
        let links = headers.get_all(LINK).iter().map(|value| String::from_utf8_lossy(value.as_bytes()));
        self.link = links.filter_map(|header| next_in(&header)).next().or(self.link.take());
        let number = |name: &str| headers.get(name).and_then(|value| value.to_str().ok()?.trim().parse::<usize>().ok());
        self.total_rows = self.total_rows.max(number("x-total-count").or(number("x-total")).unwrap_or_default());
        self.total_pages = self.total_pages.max(number("x-total-pages").unwrap_or_default());
    }

    fn field(&mut self, key: &str, value: &RawValue, depth: usize) -> Result<(), String> {
        if key.len() > KEY_LEN_MAX || depth > DEPTH_MAX {
            return Ok(());
        }
        let key: String = key.chars().filter(char::is_ascii_alphanumeric).map(|c| c.to_ascii_lowercase()).collect();
        let key = key.as_str();
        let number = || text(value).ok().flatten().and_then(|text| text.parse::<usize>().ok()).unwrap_or_default();
        match (NEXT.into_iter().find(|next| *next == key), kind(value)) {
            (Some(next), Kind::Scalar) => self.next(next, text(value)?),
            // The next-page field is an object, for example {"href": "..."} or {"offset": 100}.
            (Some(next), _) => entries(value, |_, part| text(part).map(|part| self.next(next, part)))?,
            (None, Kind::Object) if CONTAINERS.contains(&key) => {
                entries(value, |key, child| self.field(key, child, depth + 1))?;
            }
            (None, Kind::Array) if key == "links" => entries(value, |_, link| self.relation(link))?,
            (None, _) if TOTAL_ROWS.contains(&key) => self.total_rows = self.total_rows.max(number()),
            (None, _) if TOTAL_PAGES.contains(&key) => self.total_pages = self.total_pages.max(number()),
            (None, _) => {}
        }
        Ok(())
    }

    fn next(&mut self, key: &'static str, value: Option<String>) {
        let Some(value) = value.filter(|value| !["", "0", "-1", "false"].contains(&value.trim())) else { return };
        // A page token in Base64 can start with a slash, like a relative URL.
        let is_token = ["token", "cursor", "marker", "continue"].iter().any(|word| key.contains(word));
        if !is_token && (value.contains("://") || value.contains('?') || value.starts_with('/')) {
            self.link.get_or_insert(value);
        } else {
            self.more = Some(key);
        }
    }

    /// Examines a link of the form `{"rel": "next", "href": "..."}`.
    fn relation(&mut self, link: &RawValue) -> Result<(), String> {
        let (mut is_next, mut href) = (false, None);
        entries(link, |key, value| {
            match key {
                "rel" => is_next = text(value)?.is_some_and(|rel| rel.eq_ignore_ascii_case("next")),
                "href" | "url" => href = text(value)?,
                _ => {}
            }
            Ok(())
        })?;
        self.next("next", href.filter(|_| is_next));
        Ok(())
    }
}

/// Returns the target with the relation `next` in a `Link` header (RFC 8288).
fn next_in(header: &str) -> Option<String> {
    let is_next = |parameter: &str| {
        parameter.split_once('=').is_some_and(|(name, relations)| {
            let mut relations = relations.split(['"', '\'', ' ', '\t']);
            name.trim().eq_ignore_ascii_case("rel") && relations.any(|rel| rel.eq_ignore_ascii_case("next"))
        })
    };
    let mut links = header.split('<').filter_map(|link| link.split_once('>'));
    links.find(|(_, parameters)| parameters.split([';', ',']).any(is_next)).map(|(target, _)| target.to_owned())
}

/// Resolves a link against the URL of its page. Only the same scheme, host and port get the source's credentials, so a
/// link to any other origin is an error. Errors do not quote a URL's path or query, which can hold a token.
pub(super) fn resolve(page: &Url, link: &str) -> Result<Url, String> {
    if link.len() > LINK_LEN_MAX {
        return Err(format!("the link to the next page is longer than the limit of {LINK_LEN_MAX} bytes"));
    }
    let target = page.join(link).map_err(|error| format!("the link to the next page is invalid: {error}"))?;
    if target.origin() != page.origin() || target.scheme() != page.scheme() {
        let [found, own] = [&target, page].map(|url| url.origin().ascii_serialization());
        return Err(format!("the next page is at {found:.300}, and Baton only follows links within {own}"));
    }
    // An absolute link lacks the user and password of `source.http.url`.
    let mut next = page.clone();
    next.set_path(target.path());
    next.set_query(target.query());
    Ok(next)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hints(json: &str) -> Hints {
        let mut hints = Hints::default();
        entries(serde_json::from_str(json).unwrap(), |key, value| hints.note(key, value)).unwrap();
        hints
    }

    #[test]
    fn links_are_found_in_the_common_forms() {
        for json in [
            r#"{"next": "/s?page=2", "previous": "/s?page=0"}"#,
            r#"{"next_page_url": "/s?page=2"}"#,
            r#"{"@odata.nextLink": "/s?page=2"}"#,
            r#"{"_links": {"self": {"href": "/s"}, "next": {"href": "/s?page=2"}}}"#,
            r#"{"meta": {"pagination": {"links": {"next": "/s?page=2"}}}}"#,
            r#"{"links": [{"rel": "self", "href": "/s"}, {"href": "/s?page=2", "rel": "next"}]}"#,
        ] {
            assert_eq!(hints(json).link.as_deref(), Some("/s?page=2"), "{json}");
        }
        for header in [
            "</s?a=1,2>; rel=next",
            r#"</s>; rel="prev", </s?a=1,2>; title="x"; REL="last next""#,
            r#"</s?a=1,2>;rel="next",</s>;rel="last""#,
        ] {
            assert_eq!(next_in(header).as_deref(), Some("/s?a=1,2"), "{header}");
        }
        assert_eq!(next_in(r#"</next>; rel="prev"; title="next""#), None);
    }

    #[test]
    fn tokens_and_flags_announce_pages_without_a_link() {
        for json in [r#"{"nextPageToken": "/a"}"#, r#"{"has_more": true}"#, r#"{"meta": {"next_page": 2}}"#] {
            assert!(matches!(hints(json), Hints { link: None, more: Some(_), .. }), "{json}");
        }
        let last =
            r#"{"next": null, "has_more": false, "next_cursor": "", "links": {"next": {}}, "owner": {"next": "/a"}}"#;
        assert_eq!(hints(last), Hints::default());
    }

    #[test]
    fn only_links_within_the_origin_are_resolved() {
        let page = Url::parse("https://ann:secret@cmdb.example/api/servers?page=1").unwrap();
        for link in ["?page=2", "servers?page=2", "/api/servers?page=2", "https://CMDB.example:443/api/servers?page=2"]
        {
            assert_eq!(resolve(&page, link).unwrap().as_str(), "https://ann:secret@cmdb.example/api/servers?page=2");
        }
        for link in [
            "http://cmdb.example/?token=secret",
            "https://cmdb.example:8443/",
            "//other.example/",
            "/\\other.example/",
            "https://cmdb.example@other.example/",
            "blob:https://cmdb.example/a",
            "file:///servers.json",
        ] {
            let error = resolve(&page, link).unwrap_err();
            assert!(error.ends_with("within https://cmdb.example") && !error.contains("secret"), "{link}: {error}");
        }
    }
}
