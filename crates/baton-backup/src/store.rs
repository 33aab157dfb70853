//! Creates the client of an object store.

mod transport;

use std::{collections::BTreeMap, path::PathBuf, sync::Arc};

use baton_core::instances::protocol::Password;
use object_store::{
    ObjectStore, RetryConfig,
    aws::{AmazonS3Builder, Checksum},
    azure::{AzureConfigKey, MicrosoftAzureBuilder},
    gcp::GoogleCloudStorageBuilder,
    local::LocalFileSystem,
};
use serde::{Deserialize, Serialize};

use self::transport::Transport;

/// The keys of a bucket's Secret that Baton reads.
pub const SECRET_KEYS: [&str; 7] = [
    "access-key-id",
    "secret-access-key",
    "session-token",
    "ca.crt",
    "service-account.json",
    "account-key",
    "sas-token",
];

/// The content of a bucket's Secret.
pub type Credentials = BTreeMap<String, Password>;

/// A bucket or a directory.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Location {
    /// AWS S3 or compatible storage.
    S3 {
        /// Name of the bucket.
        bucket: String,
        /// URL of the service. `None` means AWS.
        endpoint: Option<String>,
        /// Region of the bucket. `None` means that of the environment, or `us-east-1`.
        region: Option<String>,
    },
    /// A bucket on Google Cloud Storage.
    Gcs(String),
    /// Azure Blob Storage.
    Azure {
        /// Name of the storage account.
        account: String,
        /// Name of the container.
        container: String,
    },
    /// An existing directory.
    Directory(PathBuf),
    /// A bucket that is reached at a custom endpoint or through a proxy.
    Routed {
        /// The bucket.
        to: Box<Location>,
        /// URL of Google Cloud Storage or of the Azure storage account.
        endpoint: Option<String>,
        /// URL of an HTTP proxy.
        proxy: Option<String>,
    },
}

impl Location {
    /// Returns the URL for messages.
    pub fn url(&self) -> String {
        match self {
            Self::S3 { bucket, .. } => format!("s3://{bucket}"),
            Self::Gcs(bucket) => format!("gs://{bucket}"),
            Self::Azure { account, container } => format!("az://{account}/{container}"),
            Self::Directory(path) => path.display().to_string(),
            Self::Routed { to, .. } => to.url(),
        }
    }

    /// Creates a client, and sends no request yet. Without `credentials`, the client uses the provider's environment
    /// variables and workload identity.
    ///
    /// # Errors
    /// The settings or credentials are malformed.
    pub fn open(&self, credentials: Option<&Credentials>, retry: RetryConfig) -> Result<Arc<dyn ObjectStore>, String> {
        self.client(credentials, retry, false)
    }

    /// Like [`Location::open`]. With `checksums`, each upload to S3 states its SHA-256.
    pub(crate) fn client(
        &self,
        credentials: Option<&Credentials>,
        retry: RetryConfig,
        checksums: bool,
    ) -> Result<Arc<dyn ObjectStore>, String> {
        baton_http::tls::install_provider();
        let (place, route, proxy) = match self {
            Self::Routed { to, endpoint, proxy } => (&**to, endpoint.as_ref(), proxy.as_deref()),
            direct => (direct, None, None),
        };
        let ca = credentials.and_then(|all| all.get("ca.crt")).map(|pem| pem.0.as_str());
        let transport = || Transport::new(ca, proxy);
        let built: object_store::Result<Arc<dyn ObjectStore>> = match place {
            Self::S3 { bucket, endpoint, region } => {
                let mut builder = s3(credentials)?.with_bucket_name(bucket);
                builder = endpoint.iter().fold(builder, |builder, url| at_endpoint(builder, url, bucket));
                builder = region.iter().fold(builder, AmazonS3Builder::with_region);
                if checksums {
                    builder = builder.with_checksum_algorithm(Checksum::SHA256);
                }
                builder.with_http_connector(transport()?).with_retry(retry).build().map(shared)
            }
            Self::Gcs(bucket) => {
                let builder = gcs(credentials)?.with_bucket_name(bucket);
                let builder = route.into_iter().fold(builder, |builder, url| builder.with_base_url(url));
                builder.with_http_connector(transport()?).with_retry(retry).build().map(shared)
            }
            Self::Azure { account, container } => {
                let builder = azure(credentials)?.with_account(account).with_container_name(container);
                let builder = route.into_iter().cloned().fold(builder, MicrosoftAzureBuilder::with_endpoint);
                builder.with_http_connector(transport()?).with_retry(retry).build().map(shared)
            }
            Self::Directory(path) => LocalFileSystem::new_with_prefix(path)
                .map(|store| shared(store.with_fsync(true).with_automatic_cleanup(true))),
            Self::Routed { .. } => return Err("its location has two routes".to_owned()),
        };
        built.map_err(|error| short_message(&error))
    }

    /// Adds the endpoint of Google Cloud Storage or Azure, and an HTTP proxy.
    pub fn routed(self, endpoint: Option<String>, proxy: Option<String>) -> Self {
        if matches!(self, Self::Directory(_)) || endpoint.is_none() && proxy.is_none() {
            return self;
        }
        let endpoint = endpoint.map(|url| url.trim_end_matches('/').to_owned());
        Self::Routed { to: Box::new(self), endpoint, proxy }
    }
}

fn shared(store: impl ObjectStore) -> Arc<dyn ObjectStore> {
    Arc::new(store)
}

fn s3(credentials: Option<&Credentials>) -> Result<AmazonS3Builder, String> {
    let Some(all) = credentials else { return Ok(AmazonS3Builder::from_env()) };
    let builder = AmazonS3Builder::new()
        .with_access_key_id(header_value(all, "access-key-id")?)
        .with_secret_access_key(header_value(all, "secret-access-key")?);
    Ok(if all.contains_key("session-token") {
        builder.with_token(header_value(all, "session-token")?)
    } else {
        builder
    })
}

/// Sets the endpoint. Alibaba OSS and Tencent COS need the bucket in the host name, and get single deletes, because OSS
/// lacks S3's bulk delete.
fn at_endpoint(builder: AmazonS3Builder, url: &str, bucket: &str) -> AmazonS3Builder {
    let (scheme, address) = url.trim_end_matches('/').split_once("://").unwrap_or_default();
    let host = address.split([':', '/']).next().unwrap_or_default().to_lowercase();
    let is_hosted = [".aliyuncs.com", ".myqcloud.com", ".tencentcos.cn"].iter().any(|domain| host.ends_with(domain));
    if !is_hosted {
        return builder.with_endpoint(url);
    }
    let address = address.strip_prefix(&format!("{bucket}.")).unwrap_or(address);
    builder
        .with_endpoint(format!("{scheme}://{bucket}.{address}"))
        .with_virtual_hosted_style_request(true)
        .with_disable_bulk_delete(true)
}

fn gcs(credentials: Option<&Credentials>) -> Result<GoogleCloudStorageBuilder, String> {
    let Some(all) = credentials else { return Ok(GoogleCloudStorageBuilder::from_env()) };
    Ok(GoogleCloudStorageBuilder::new().with_service_account_key(value(all, "service-account.json")?))
}

fn azure(credentials: Option<&Credentials>) -> Result<MicrosoftAzureBuilder, String> {
    let Some(all) = credentials else { return Ok(MicrosoftAzureBuilder::from_env()) };
    Ok(match all.contains_key("sas-token") {
        true => MicrosoftAzureBuilder::new().with_config(AzureConfigKey::SasKey, header_value(all, "sas-token")?),
        false => MicrosoftAzureBuilder::new().with_access_key(header_value(all, "account-key")?),
    })
}

fn value<'a>(credentials: &'a Credentials, name: &str) -> Result<&'a str, String> {
    credentials.get(name).map(|it| it.0.as_str()).ok_or_else(|| format!("the bucket's Secret has no key {name}"))
}

/// Trims a credential, which often ends in a newline, and checks that it is printable ASCII. The value goes into a
/// request header, and `object_store` panics on an invalid header value.
fn header_value(credentials: &Credentials, name: &str) -> Result<String, String> {
    let text = value(credentials, name)?.trim();
    let usable = !text.is_empty() && text.chars().all(|c| c.is_ascii_graphic());
    usable.then(|| text.to_owned()).ok_or_else(|| {
        format!(
            "key {name} of the bucket's Secret is empty, or contains whitespace or characters that are not printable \
             ASCII"
        )
    })
}

/// Returns a short error message. The library's own message repeats the whole response, including parts of the request
/// signature.
pub(crate) fn short_message(error: &object_store::Error) -> String {
    let text = error.to_string();
    let element = |name: &str| Some(text.split_once(&format!("<{name}>"))?.1.split_once('<')?.0);
    if let Some(code) = element("Code") {
        return format!("{code}: {}", element("Message").unwrap_or_default())
            .replace("&#34;", "\"")
            .replace("&quot;", "\"");
    }
    match anyhow::Chain::new(error).next_back().map_or(text, ToString::to_string) {
        cause if ["UnknownIssuer", "CaUsedAsEndEntity", "BadSignature"].iter().any(|name| cause.contains(name)) => {
            "the server's certificate is not from a known CA; put the CA's certificate, or the server's own, in the key \
             ca.crt of the bucket's Secret"
                .to_owned()
        }
        cause => cause,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn secret(key: &str, text: &str) -> Credentials {
        [(key.to_owned(), Password(text.to_owned()))].into()
    }

    #[test]
    fn credentials_are_trimmed_and_must_be_printable_ascii() {
        let key = |text: &str| header_value(&secret("session-token", text), "session-token");
        assert_eq!(key(" IQoJb3JpZ2lu/+=\n").as_deref(), Ok("IQoJb3JpZ2lu/+="));
        for text in ["", "\n", "one\ntwo", "one two", "schl\u{fc}ssel"] {
            assert!(
                key(text).unwrap_err().starts_with("key session-token of the bucket's Secret is empty"),
                "{text:?}"
            );
        }
    }

    #[test]
    fn each_store_names_the_key_that_its_secret_lacks() {
        let s3 = Location::S3 { bucket: "b".into(), endpoint: None, region: None };
        let azure = Location::Azure { account: "a".into(), container: "c".into() };
        for (location, key) in
            [(s3, "access-key-id"), (Location::Gcs("b".into()), "service-account.json"), (azure, "account-key")]
        {
            let error = location.open(Some(&secret("other", "x")), RetryConfig::default()).unwrap_err();
            assert_eq!(error, format!("the bucket's Secret has no key {key}"));
        }
    }

    /// <https://www.alibabacloud.com/help/en/oss/developer-reference/compatibility-with-amazon-s3> and
    /// <https://cloud.tencent.com/document/faq/436/102489>.
    #[test]
    fn oss_and_cos_get_the_bucket_in_the_host_name_and_single_deletes() {
        use object_store::aws::AmazonS3ConfigKey::{DisableBulkDelete, Endpoint, VirtualHostedStyleRequest};
        for (url, expected, hosted) in [
            ("https://oss-cn-hangzhou.aliyuncs.com/", "https://shop.oss-cn-hangzhou.aliyuncs.com", "true"),
            ("https://shop.cos.ap-beijing.myqcloud.com:443", "https://shop.cos.ap-beijing.myqcloud.com:443", "true"),
            ("http://shop.example:9000", "http://shop.example:9000", "false"),
        ] {
            let builder = at_endpoint(AmazonS3Builder::new(), url, "shop");
            let keys = [Endpoint, VirtualHostedStyleRequest, DisableBulkDelete];
            assert_eq!(keys.map(|key| builder.get_config_value(&key).unwrap()), [expected, hosted, hosted]);
        }
    }
}
