//! Creates and updates the Secrets that Baton generates for a cluster.

use std::collections::BTreeMap;

use jiff::Timestamp;
use k8s_openapi::{ByteString, api::core::v1::Secret};
use kube::{Api, ResourceExt, api::PostParams};

use super::{failure::Failure, objects, spec::Cluster};
use crate::{
    core::instances::cause::{Cause, Problem},
    k8s::deadline::call,
};

/// Annotation with the time of the last step of a rotation. Some steps wait until the previous one has reached every
/// pod.
const ANNOTATION_CHANGED_AT: &str = "mysql.baton.dev/changed-at";
/// Annotation that identifies the request or the inputs from which the content was made.
const ANNOTATION_MADE_FOR: &str = "mysql.baton.dev/made-for";

/// Content of a generated Secret. It has no `Debug`, because it holds passwords and keys.
#[derive(Clone, Default, PartialEq, Eq)]
pub(super) struct Content {
    pub(super) data: BTreeMap<String, String>,
    pub(super) made_for: String,
    pub(super) changed_at: Option<Timestamp>,
}

impl Content {
    pub(super) fn of(secret: &Secret) -> Self {
        let text = |(key, value): (&String, &ByteString)| Some((key.clone(), String::from_utf8(value.0.clone()).ok()?));
        Self {
            data: secret.data.iter().flatten().filter_map(text).collect(),
            made_for: secret.annotations().get(ANNOTATION_MADE_FOR).cloned().unwrap_or_default(),
            changed_at: secret.annotations().get(ANNOTATION_CHANGED_AT).and_then(|text| text.parse().ok()),
        }
    }

    /// Returns the value of a key, which is empty if the key is missing.
    pub(super) fn get(&self, key: &str) -> &str {
        self.data.get(key).map_or("", String::as_str)
    }

    pub(super) fn set(&mut self, key: &str, value: impl Into<String>) {
        self.data.insert(key.to_owned(), value.into());
    }

    /// Checks whether the last step of a rotation was at least this many seconds ago.
    pub(super) fn is_older_than(&self, seconds: i64, now: Timestamp) -> bool {
        self.changed_at.is_none_or(|at| now.duration_since(at).as_secs() >= seconds)
    }
}

/// Reads a Secret, lets `change` bring its content up to date, and writes it by compare-and-swap if it differs. A
/// Secret that Baton did not create is never changed.
pub(super) async fn update(
    api: &Api<Secret>,
    cluster: &Cluster,
    name: &str,
    change: impl FnOnce(&mut Content) -> Result<(), Problem>,
) -> Result<Content, Failure> {
    let stored = call("read a Secret", api.get_opt(name)).await?;
    if let Some(foreign) = stored.as_ref().filter(|secret| !objects::belongs_to(&secret.metadata, &cluster.key.name)) {
        return Err(objects::name_conflict(foreign).into());
    }
    let before = stored.as_ref().map(Content::of);
    let mut content = before.clone().unwrap_or_default();
    change(&mut content)?;
    let mut secret =
        stored.unwrap_or_else(|| Secret { metadata: objects::metadata(cluster, name), ..Secret::default() });
    let owners = objects::data_owners(cluster, secret.owner_references());
    if before.as_ref() == Some(&content) && owners == secret.owner_references() {
        return Ok(content);
    }
    secret.metadata.owner_references = Some(owners);
    secret.data =
        Some(content.data.iter().map(|(key, value)| (key.clone(), ByteString(value.clone().into()))).collect());
    secret.annotations_mut().insert(ANNOTATION_MADE_FOR.to_owned(), content.made_for.clone());
    secret.annotations_mut().extend(content.changed_at.map(|at| (ANNOTATION_CHANGED_AT.to_owned(), at.to_string())));
    let params = PostParams::default();
    match before {
        Some(_) => call("update a Secret", api.replace(name, &params, &secret)).await?,
        None => call("create a Secret", api.create(&params, &secret)).await?,
    };
    Ok(content)
}

/// Returns `bytes` random bytes as hexadecimal digits.
pub(super) fn random_hex(bytes: usize) -> Result<String, Problem> {
    let mut random = vec![0; bytes];
    let filled = baton_http::tls::provider().secure_random.fill(&mut random);
    filled.map_err(|_| Problem::new(Cause::Unknown, "the operating system provides no random numbers"))?;
    Ok(data_encoding::HEXLOWER.encode(&random))
}
