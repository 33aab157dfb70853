//! Reads all pages of an HTTP inventory.

use std::{collections::BTreeSet, time::Duration};

use reqwest::{Response, Url, header::CONTENT_TYPE};
use tokio::{
    sync::{Semaphore, SemaphorePermit},
    task::spawn_blocking,
    time::timeout,
};

use super::super::{
    paging::resolve,
    response::{self, Page, RESPONSE_MAX, too_long},
};
use crate::{
    core::fleet::{Inventory, Reader},
    http_client::{self, Request},
};

/// Timeout for reading all pages of an inventory.
const ALL_PAGES_LIMIT: Duration = Duration::from_secs(120);
/// Maximum number of pages of one inventory.
const PAGES_MAX: usize = 1000;
/// Maximum total size of all pages, in bytes.
const TOTAL_MAX: usize = 64 << 20;
/// Size above which a response needs a permit of [`LARGE`], in bytes.
const SMALL_MAX: usize = 1 << 20;

/// Bounds the number of large responses in memory, however many fleets there are. Small responses never wait.
static LARGE: Semaphore = Semaphore::const_new(2);

/// Reads the page of `request` and, unless `single_page` is set, the pages that it links to.
pub(super) async fn read(
    request: Request,
    pointer: &str,
    single_page: bool,
    reader: Reader,
) -> Result<Inventory, String> {
    let timed_out = |_| format!("reading all pages took longer than the limit of {} s", ALL_PAGES_LIMIT.as_secs());
    timeout(ALL_PAGES_LIMIT, pages(request, pointer, single_page, reader)).await.map_err(timed_out)?
}

async fn pages(
    mut request: Request,
    pointer: &str,
    single_page: bool,
    mut reader: Reader,
) -> Result<Inventory, String> {
    let mut url = Url::parse(&request.url).map_err(|error| format!("source.http.url is invalid: {error}"))?;
    let (mut warning, mut seen) = (None, BTreeSet::new());
    let (mut bytes, mut total_rows, mut total_pages) = (0, 0, 0);
    let partial = loop {
        if !seen.insert(url.clone()) {
            return Err(format!("page {} links to a page that was read already", seen.len()));
        }
        let number = seen.len();
        let in_page = |why: String| if number == 1 { why } else { format!("page {number}: {why}") };
        let (page, length);
        (reader, page, length) = fetch(&request, pointer, reader).await.map_err(in_page)?;
        warning = warning.or(page.warning);
        bytes += length;
        // Keep the highest reported row count. If a row is deleted between two page requests, later rows shift and one
        // of them is skipped.
        total_rows = page.hints.total_rows.max(total_rows);
        total_pages = page.hints.total_pages.max(total_pages);
        let rows = reader.rows();
        match (page.hints.link, page.hints.more) {
            _ if single_page => break None,
            _ if bytes > TOTAL_MAX => {
                return Err(format!("the total size of all pages exceeds the limit of {} MiB", TOTAL_MAX >> 20));
            }
            (Some(_), _) if number == PAGES_MAX => {
                return Err(format!(
                    "the inventory exceeds the limit of {PAGES_MAX} pages; request larger pages in source.http.url"
                ));
            }
            (Some(link), _) => match resolve(&url, &link) {
                Ok(next) => url = next,
                Err(why) => break Some(why),
            },
            (None, Some(key)) => {
                break Some(format!("the response announces another page ({key}) without a link to it"));
            }
            (None, None) if rows < total_rows => break Some(format!("{rows} of {total_rows} rows were returned")),
            (None, None) if number < total_pages => break Some(format!("{number} of {total_pages} pages were read")),
            (None, None) => break None,
        }
        // Escape `$(` in the URL, which the HTTP client would treat as a hook variable.
        request.url = url.as_str().replace("$(", "$%28");
    };
    let mut inventory = reader.finish();
    inventory.warnings.extend(warning);
    inventory.partial = partial;
    Ok(inventory)
}

/// Requests one page and adds its rows to `reader`. Also returns the length of its body.
async fn fetch(request: &Request, pointer: &str, mut reader: Reader) -> Result<(Reader, Page, usize), String> {
    let response = http_client::open(request).await?;
    let headers = response.headers().clone();
    let (body, permit) = download(response).await?;
    let pointer = pointer.to_owned();
    // Parsing a large body must not delay the tasks that probe servers.
    let parsed = spawn_blocking(move || {
        let content_type = headers.get(CONTENT_TYPE).and_then(|value| value.to_str().ok()).unwrap_or_default();
        let mut page = response::read(&body, charset(content_type), &pointer, &mut reader)?;
        page.hints.note_headers(&headers);
        let length = body.len();
        drop((body, permit));
        Ok((reader, page, length))
    });
    parsed.await.map_err(|error| error.to_string())?
}

async fn download(mut response: Response) -> Result<(Vec<u8>, Option<SemaphorePermit<'static>>), String> {
    if response.content_length().is_some_and(|length| length > RESPONSE_MAX as u64) {
        return Err(too_long());
    }
    let (mut body, mut permit) = (Vec::new(), None);
    while let Some(chunk) = response.chunk().await.map_err(|error| http_client::error_message(&error))? {
        let length = body.len() + chunk.len();
        if length > RESPONSE_MAX {
            return Err(too_long());
        }
        if length > SMALL_MAX && permit.is_none() {
            permit = Some(LARGE.acquire().await.map_err(|error| error.to_string())?);
            // Reserve the maximum at once. Untouched memory pages cost nothing, and growing in steps would fragment the
            // heap.
            body.reserve_exact(RESPONSE_MAX - body.len());
        }
        body.extend_from_slice(&chunk);
    }
    Ok((body, permit))
}

fn charset(content_type: &str) -> Option<&str> {
    let mut parameters = content_type.split(';').filter_map(|parameter| parameter.split_once('='));
    let (_, label) = parameters.find(|(name, _)| name.trim().eq_ignore_ascii_case("charset"))?;
    Some(label.trim().trim_matches('"'))
}

#[cfg(test)]
mod tests;
