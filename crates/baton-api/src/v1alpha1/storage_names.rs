//! The spellings that are accepted for a bucket, a prefix and an endpoint. Parsing reduces each to one form, so that two
//! spellings name the same place everywhere in Baton.

use serde::{Deserialize, Deserializer};

/// A CEL rule and its message.
type Rule = (&'static str, &'static str);

pub(crate) const S3_BUCKET: Rule = (
    "self.matches('^(s3://)?[a-z0-9][-a-z0-9._]*[a-z0-9]/?$')",
    "must be the name of a bucket in lower case, such as backups or s3://backups; put a path into prefix",
);
pub(crate) const GCS_BUCKET: Rule = (
    "self.matches('^(gs://)?[a-z0-9][-a-z0-9._]*[a-z0-9]/?$')",
    "must be the name of a bucket in lower case, such as backups or gs://backups; put a path into prefix",
);
pub(crate) const PREFIX: Rule = (
    "self.matches('^/?([a-zA-Z0-9_][a-zA-Z0-9_.=-]*(/|$))+$')",
    "must be path segments of letters, digits and _ . = -, separated by /, such as mysql/shop",
);
pub(crate) const ENDPOINT: Rule = (
    r"self.matches('^https?://([a-zA-Z0-9]([-a-zA-Z0-9.]*[a-zA-Z0-9])?|\\[[0-9a-fA-F:.]+\\])(:[0-9]{1,5})?/?$')",
    "must be a URL that starts with https:// or http:// and has no path, such as https://minio:9000",
);
/// Rule for the URL of Google Cloud Storage or of an Azure storage account.
pub(crate) const SERVICE_URL: Rule = (
    "self.matches('^https?://[^/ ?#@]+(/[a-zA-Z0-9]*)?$')",
    "must be the URL of the service, starting with https:// or http://",
);

/// Parses the name of a bucket, and removes its scheme and a final slash.
pub(crate) fn bucket<'de, D: Deserializer<'de>>(deserializer: D) -> Result<String, D::Error> {
    let text = String::deserialize(deserializer)?;
    let name = ["s3://", "gs://"].into_iter().find_map(|scheme| text.strip_prefix(scheme));
    Ok(name.unwrap_or(&text).trim_end_matches('/').to_owned())
}

/// Parses a prefix or an endpoint, and removes the slashes at its ends.
pub(crate) fn without_outer_slashes<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<String>, D::Error> {
    Ok(Option::<String>::deserialize(deserializer)?.map(|text| text.trim_matches('/').to_owned()))
}

#[cfg(test)]
mod tests {
    use serde::de::DeserializeOwned;
    use serde_json::{Value, json};

    use crate::v1alpha1::mysql_cluster::{S3Export, backup::Repository};

    fn parsed<T: DeserializeOwned>(value: Value) -> T {
        serde_json::from_value(value).unwrap()
    }

    #[test]
    fn spellings_of_one_place_are_parsed_alike() {
        let s3 = |bucket, prefix, endpoint| json!({ "bucket": bucket, "prefix": prefix, "endpoint": endpoint, "secretName": "s" });
        let (typed, plain) = (s3("s3://b/", "/a/b/", "https://minio/"), s3("b", "a/b", "https://minio"));
        assert_eq!(parsed::<S3Export>(typed.clone()), parsed(plain.clone()));
        let all = |s3: Value, bucket, prefix| {
            json!({ "s3": s3, "gcs": { "bucket": bucket, "prefix": prefix }, "volume": { "claimName": "c", "prefix": prefix },
                "azure": { "account": "a", "container": "c", "prefix": prefix } })
        };
        assert_eq!(json!(parsed::<Repository>(all(typed, "gs://b", "shop/"))), all(plain, "b", "shop"));
    }
}
