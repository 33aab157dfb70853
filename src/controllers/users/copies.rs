//! Copies a `MysqlUser`'s credentials to the Secrets in `spec.copySecretTo`. Each target must opt in with an
//! annotation.

use std::collections::BTreeSet;

use k8s_openapi::api::core::v1::Secret;
use kube::{Api, ResourceExt};
use serde_json::json;

use super::{
    problem::Problem,
    secret::{self, Content, KEYS},
    stored::Stored,
};
use crate::{
    k8s::{POST, deadline::call},
    v1alpha1::{MysqlUser, mysql_user::ANNOTATION_COPY_OF},
};

/// Writes `content` to each Secret of `spec.copySecretTo`, and removes it from those that are no longer listed. A
/// failure for one Secret does not block the others.
pub(super) async fn update(stored: &mut Stored<MysqlUser>, content: &Content) -> Result<(), Problem> {
    let spec = &stored.object.spec;
    let own = secret::name(&stored.object);
    let wanted =
        spec.copy_secret_to.iter().map(|copy| format!("{}/{}", copy.namespace, copy.name.as_ref().unwrap_or(&own)));
    let wanted: BTreeSet<_> = wanted.collect();
    let mut listed = wanted.clone();
    listed.extend(stored.object.status.iter().flat_map(|status| status.secret_copies.clone()));
    record(stored, &listed).await?;
    let mut result = Ok(());
    for target in listed.clone() {
        let keeps = wanted.contains(&target);
        match write(stored, &target, keeps.then_some(content)).await {
            Err(problem) if keeps || !problem.stalled => result = result.and(Err(problem)),
            _ => listed.retain(|listed| keeps || *listed != target),
        }
    }
    record(stored, &listed).await.and(result)
}

async fn record(stored: &mut Stored<MysqlUser>, copies: &BTreeSet<String>) -> Result<(), Problem> {
    stored.merge_status(json!({ "secretCopies": Some(copies).filter(|copies| !copies.is_empty()) })).await?;
    Ok(())
}

/// Replaces Baton's keys in the Secret `target`, which is `NAMESPACE/NAME`. `None` removes them.
async fn write(stored: &Stored<MysqlUser>, target: &str, content: Option<&Content>) -> Result<(), Problem> {
    let (namespace, name) = target.split_once('/').unwrap_or_default();
    let user = format!("{}/{}", stored.object.namespace().unwrap_or_default(), stored.object.name_any());
    let api: Api<Secret> = Api::namespaced(stored.client.clone(), namespace);
    let found = call("read a Secret of spec.copySecretTo", api.get_opt(name)).await?;
    let Some(found) = found.filter(|secret| secret.annotations().get(ANNOTATION_COPY_OF) == Some(&user)) else {
        // A missing Secret gets the same message, because the author of the `MysqlUser` may not be allowed to know
        // whether the Secret exists.
        let message =
            format!("the account works; waiting for Secret {target} with the annotation {ANNOTATION_COPY_OF}: {user}");
        return content.map_or(Ok(()), |_| Err(Problem::waiting("CopyNotAccepted", message)));
    };
    let mut data = found.data.clone().unwrap_or_default();
    data.retain(|key, _| !KEYS.contains(&key.as_str()));
    data.extend(content.cloned().unwrap_or_default());
    if data != found.data.clone().unwrap_or_default() {
        let secret = Secret { data: Some(data), ..found };
        call("update a Secret of spec.copySecretTo", api.replace(name, &POST, &secret)).await?;
    }
    Ok(())
}
