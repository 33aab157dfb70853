//! Lists objects in pages whose size in bytes is bounded.

use futures::AsyncReadExt;
use kube::{
    Api, Resource,
    api::ListParams,
    core::{ObjectList, Request},
};
use serde::de::DeserializeOwned;

use super::{Lean, Trim, Trimmed};

/// Objects per page while they are of ordinary size.
const OBJECTS_MAX: u32 = 500;
/// Maximum size of a page in bytes. It exceeds the size of any single object that the API server stores.
const BYTES_MAX: u64 = 4 << 20;

/// Lists all objects, trimmed. The caller sets the deadline.
pub(crate) async fn list<K: Trim>(api: &Api<K>) -> kube::Result<Vec<K>> {
    pages(api, "", |object: Trimmed<K>| object.0).await
}

/// Lists all objects as [`Lean`], and keeps only what `keep` returns for each. The caller sets the deadline.
pub(crate) async fn list_as<K: Resource + Clone + DeserializeOwned, T>(
    api: &Api<K>,
    keep: impl Fn(K) -> T,
) -> kube::Result<Vec<T>> {
    list_selected(api, "", keep).await
}

/// Like [`list_as`], for the objects that match a label selector.
pub(crate) async fn list_selected<K: Resource + Clone + DeserializeOwned, T>(
    api: &Api<K>,
    selector: &str,
    keep: impl Fn(K) -> T,
) -> kube::Result<Vec<T>> {
    pages(api, selector, |object: Lean<K>| keep(object.0)).await
}

/// Reads all pages, and parses each object as `P`. An oversized page is requested again with fewer objects.
async fn pages<K: Resource + Clone, P: Clone + DeserializeOwned, T>(
    api: &Api<K>,
    selector: &str,
    keep: impl Fn(P) -> T,
) -> kube::Result<Vec<T>> {
    let label_selector = Some(selector.to_owned()).filter(|selector| !selector.is_empty());
    let (mut objects, mut token, mut kept) = (OBJECTS_MAX, None, Vec::new());
    loop {
        let params = ListParams {
            limit: Some(objects),
            continue_token: token.clone(),
            label_selector: label_selector.clone(),
            ..ListParams::default()
        };
        let Some(page) = page::<K, P>(api, &params, if objects > 1 { BYTES_MAX } else { u64::MAX }).await? else {
            objects = objects.div_ceil(8);
            continue;
        };
        kept.extend(page.items.into_iter().map(&keep));
        token = page.metadata.continue_.filter(|token| !token.is_empty());
        if token.is_none() {
            return Ok(kept);
        }
        objects = (objects * 2).min(OBJECTS_MAX);
    }
}

/// Reads one page, or returns `None` as soon as it reaches `bytes_max`.
async fn page<K: Resource + Clone, P: Clone + DeserializeOwned>(
    api: &Api<K>,
    params: &ListParams,
    bytes_max: u64,
) -> kube::Result<Option<ObjectList<P>>> {
    let request = Request::new(api.resource_url()).list(params).map_err(kube::Error::BuildRequest)?;
    let stream = api.clone().into_client().request_stream(request).await?;
    let mut body = Vec::new();
    let size = Box::pin(stream).take(bytes_max).read_to_end(&mut body).await.map_err(kube::Error::ReadEvents)?;
    if u64::try_from(size).is_ok_and(|size| size < bytes_max) {
        return serde_json::from_slice(&body).map(Some).map_err(kube::Error::SerdeError);
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use std::{
        collections::BTreeMap,
        sync::{Arc, Mutex},
    };

    use axum::{Json, Router, extract::Query};
    use k8s_openapi::api::core::v1::ConfigMap;
    use kube::{Client, ResourceExt};
    use serde_json::json;

    use super::*;

    /// Lists objects of the given sizes. Returns their names and the page sizes that were requested.
    async fn list(sizes: Vec<usize>) -> (Vec<String>, Vec<usize>) {
        let limits = Arc::new(Mutex::new(Vec::new()));
        let requested = Arc::clone(&limits);
        let respond = async move |Query(query): Query<BTreeMap<String, usize>>| {
            requested.lock().unwrap().push(query["limit"]);
            let first = query.get("continue").copied().unwrap_or(0);
            let end = sizes.len().min(first + query["limit"]);
            let object =
                |at: usize| json!({ "metadata": { "name": at.to_string() }, "data": { "a": "x".repeat(sizes[at]) } });
            let next = if end < sizes.len() { end.to_string() } else { String::new() };
            Json(json!({ "metadata": { "continue": next }, "items": (first..end).map(object).collect::<Vec<_>>() }))
        };
        let api = Api::<ConfigMap>::default_namespaced(Client::new(Router::new().fallback(respond), "default"));
        let names = list_as(&api, |object| object.name_any()).await.unwrap();
        (names, limits.lock().unwrap().clone())
    }

    fn names(count: usize) -> Vec<String> {
        (0..count).map(|at| at.to_string()).collect()
    }

    #[tokio::test]
    async fn ordinary_objects_come_in_large_pages() {
        assert_eq!(list(vec![10; 600]).await, (names(600), vec![500, 500]));
    }

    #[tokio::test]
    async fn oversized_page_is_read_again_in_parts_without_losing_an_object() {
        let sizes = [vec![1_500_000; 3], vec![10; 7]].concat();
        assert_eq!(list(sizes).await, (names(10), vec![500, 63, 8, 1, 2, 4, 8]));
    }
}
