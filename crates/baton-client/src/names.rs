//! Checks the names by which a spec refers to other objects. A name becomes part of a URL or of a pod, where a value such as
//! `../../b/secrets/x` must not reach another namespace.

use baton_api::v1alpha1::{MysqlClusterSpec, mysql_cluster::Hook};

use crate::conditions::cut;

/// Longest name of an object.
const NAME_LEN_MAX: usize = 253;
/// Longest label value.
const LABEL_LEN_MAX: usize = 63;

/// A field and the name that it holds, if any.
type Reference<'a> = (&'static str, Option<&'a String>);

/// Checks whether `name` is a DNS subdomain, as Kubernetes requires of Secrets, ConfigMaps, PersistentVolumeClaims,
/// ServiceAccounts and PodTemplates.
pub fn is_valid(name: &str) -> bool {
    let allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    let is_label = |label: &str| {
        !label.is_empty() && label.chars().all(allowed) && !label.starts_with('-') && !label.ends_with('-')
    };
    name.len() <= NAME_LEN_MAX && name.split('.').all(is_label)
}

/// Returns the error message for an invalid Kubernetes object name.
pub fn refusal(name: &str) -> String {
    let name: String = name.chars().take(NAME_LEN_MAX).collect();
    format!("{name:?} is not a valid Kubernetes object name; use only lowercase letters, digits, '-' and '.'")
}

fn first_invalid<'a>(references: impl IntoIterator<Item = Reference<'a>>) -> Option<String> {
    let (field, name) =
        references.into_iter().find_map(|(field, name)| Some((field, name.filter(|it| !is_valid(it))?)))?;
    Some(format!("{field}: {}", refusal(name)))
}

/// Returns the error message for the first invalid object name in a hook.
pub fn invalid_in_hook(hook: &Hook) -> Option<String> {
    let job = hook.job.as_ref();
    let own = [
        ("http.secretName", hook.http.as_ref().and_then(|http| http.secret_name.as_ref())),
        ("sql.secretName", hook.sql.as_ref().map(|sql| &sql.secret_name)),
        ("dns.rfc2136.tsigSecretName", hook.dns.as_ref().and_then(|dns| dns.rfc2136.tsig_secret_name.as_ref())),
        ("podTemplateName", hook.pod_template_name.as_ref()),
        ("job.serviceAccountName", job.and_then(|job| job.service_account_name.as_ref())),
    ];
    let env = job.into_iter().flat_map(|job| &job.env).filter_map(|variable| variable.value_from.as_ref());
    let env = env.flat_map(|from| {
        [
            ("job.env.valueFrom.secretKeyRef", from.secret_key_ref.as_ref().map(|it| &it.name)),
            ("job.env.valueFrom.configMapKeyRef", from.config_map_key_ref.as_ref().map(|it| &it.name)),
        ]
    });
    let env_from = job.into_iter().flat_map(|job| &job.env_from).flat_map(|from| {
        [
            ("job.envFrom.secretRef", from.secret_ref.as_ref().map(|it| &it.name)),
            ("job.envFrom.configMapRef", from.config_map_ref.as_ref().map(|it| &it.name)),
        ]
    });
    first_invalid(own.into_iter().chain(env).chain(env_from))
}

/// Returns the error message for the first invalid object name in a spec. The Secrets of `credentials` and `tls` are
/// checked when they are read.
pub fn invalid_in(spec: &MysqlClusterSpec) -> Option<String> {
    let (routing, export) = (spec.routing.as_ref(), spec.failover.export.as_ref());
    let own = [
        ("routing.dns.tsigSecretName", routing.and_then(|it| it.dns.as_ref()?.tsig_secret_name.as_ref())),
        ("routing.consul.secretName", routing.and_then(|it| it.consul.as_ref()?.secret_name.as_ref())),
        ("failover.export.volumeClaimName", export.and_then(|it| it.volume_claim_name.as_ref())),
        ("failover.export.s3.secretName", export.and_then(|it| Some(&it.s3.as_ref()?.secret_name))),
        ("failover.export.encryption.secretName", export.and_then(|it| Some(&it.encryption.as_ref()?.secret_name))),
    ];
    let proxies = routing.into_iter().flat_map(|routing| &routing.proxies).filter_map(|proxy| proxy.proxysql.as_ref());
    let proxies = proxies.map(|proxy| ("routing.proxies.proxysql.secretName", Some(&proxy.secret_name)));
    let of_hook = |hook: &Hook| Some(format!("hook {}: {}", hook.name, invalid_in_hook(hook)?));
    first_invalid(own.into_iter().chain(proxies)).or_else(|| spec.hooks.iter().find_map(of_hook))
}

/// Truncates `text` to a valid length and ending for a label value.
pub fn label(text: &str) -> String {
    cut(text, LABEL_LEN_MAX).trim_end_matches(['.', '-']).to_owned()
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn only_dns_subdomains_are_names() {
        for name in ["a", "shop-mysql", "0.a-b.c", &"a".repeat(253)] {
            assert!(is_valid(name), "{name}");
        }
        for name in
            ["", "..", "../../b/secrets/x", "b/x", "%2e%2e", "x?watch=1", "x#", "a..b", "a.-b", "A", " a", "a\n"]
        {
            assert!(!is_valid(name), "{name:?}");
        }
        assert!(!is_valid(&"a".repeat(254)));
    }

    /// Returns a spec fragment for each field that names an object.
    fn fields(name: &str) -> Vec<(&'static str, Value)> {
        let hook =
            |kind: &str, value: Value| json!({ "hooks": [{ "name": "h", "on": ["PostFailover"], kind: value }] });
        let job = |field: &str, value: Value| hook("job", json!({ "image": "i", field: value }));
        let env =
            |kind: &str| job("env", json!([{ "name": "A", "valueFrom": { kind: { "name": name, "key": "k" } } }]));
        let dns = json!({ "server": "ns:53", "zone": "example", "tsigSecretName": name });
        let proxysql = json!({ "address": "proxy:6032", "secretName": name, "writerHostgroup": 1 });
        let export = |value: Value| json!({ "failover": { "export": value } });
        vec![
            ("routing.dns.tsigSecretName", json!({ "routing": { "dns": dns } })),
            (
                "routing.consul.secretName",
                json!({ "routing": { "consul": { "url": "http://c", "secretName": name } } }),
            ),
            (
                "routing.proxies.proxysql.secretName",
                json!({ "routing": { "proxies": [{ "name": "p", "proxysql": proxysql }] } }),
            ),
            ("failover.export.volumeClaimName", export(json!({ "volumeClaimName": name }))),
            ("failover.export.s3.secretName", export(json!({ "s3": { "bucket": "b", "secretName": name } }))),
            ("failover.export.encryption.secretName", export(json!({ "encryption": { "secretName": name } }))),
            ("hook h: http.secretName", hook("http", json!({ "url": "http://h", "secretName": name }))),
            ("hook h: sql.secretName", hook("sql", json!({ "statement": "DO 1", "secretName": name }))),
            ("hook h: dns.rfc2136.tsigSecretName", hook("dns", json!({ "rfc2136": dns }))),
            ("hook h: podTemplateName", hook("podTemplateName", json!(name))),
            ("hook h: job.serviceAccountName", job("serviceAccountName", json!(name))),
            ("hook h: job.env.valueFrom.secretKeyRef", env("secretKeyRef")),
            ("hook h: job.env.valueFrom.configMapKeyRef", env("configMapKeyRef")),
            ("hook h: job.envFrom.secretRef", job("envFrom", json!([{ "secretRef": { "name": name } }]))),
            ("hook h: job.envFrom.configMapRef", job("envFrom", json!([{ "configMapRef": { "name": name } }]))),
        ]
    }

    #[test]
    fn every_field_that_names_an_object_is_checked() {
        for name in ["../../b/secrets/x", "valid"] {
            for (field, mut spec) in fields(name) {
                spec["credentials"] = json!({ "secretName": "s" });
                let wanted = (name != "valid").then(|| format!("{field}: {}", refusal(name)));
                assert_eq!(invalid_in(&serde_json::from_value(spec).unwrap()), wanted);
            }
        }
    }
}
