//! Issues and renews the certificates of a cluster's servers and of its instance managers.
//!
//! The pods always mount the Secret `NAME-server-tls`. The operator verifies a user's certificate, and then copies it
//! into that Secret. It adds a new CA to `ca.crt` before it uses a certificate from that CA, because the kubelets
//! update mounted Secrets at different times.

use std::{
    fs,
    sync::{Arc, LazyLock},
};

use jiff::Timestamp;
use k8s_openapi::api::core::v1::Secret;
use kube::Api;
use rustls::{
    RootCertStore,
    client::{WebPkiServerVerifier, danger::ServerCertVerifier},
    pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime, pem::PemObject},
    sign::CertifiedKey,
};
use serde_json::json;
use x509_cert::{
    Certificate,
    der::{Decode, EncodePem, oid::AssociatedOid, pem::LineEnding},
    ext::pkix::AuthorityKeyIdentifier,
};

use super::{
    failure::Failure,
    secrets::{self, Content},
    spec::Cluster,
};
use crate::{
    controllers::{
        control::{
            Managers,
            issuer::{self, CA, CERTIFICATE, Error, KEY, new_identity},
        },
        model::digest,
    },
    core::instances::cause::{Cause, Problem},
    k8s::deadline::call,
    v1alpha1::mysql_cluster::instances::names,
};

const SERVER_DAYS: i64 = 90;
const RENEW_DAYS: i64 = 30;
/// Time within which every kubelet has updated a mounted Secret, in seconds.
const SPREAD_S: i64 = 120;

/// The DNS domain of the Kubernetes cluster.
static CLUSTER_DOMAIN: LazyLock<String> =
    LazyLock::new(|| cluster_domain(&fs::read_to_string("/etc/resolv.conf").unwrap_or_default()).to_owned());

/// Returns the TLS identity with which the operator calls the cluster's instance managers. Creates it on first use.
pub(super) async fn managers(api: &Api<Secret>, cluster: &Cluster) -> Result<Managers, Failure> {
    let create = |content: &mut Content| {
        if content.data.is_empty() {
            content.data = new_identity()?;
        }
        Ok(())
    };
    let name = names::manager_secret(&cluster.key.name);
    let content =
        secrets::update(api, cluster, &name, |content| create(content).map_err(|error: Error| failed(&error))).await?;
    let [ca, certificate, key] = [CA, CERTIFICATE, KEY].map(|key| content.get(key).as_bytes());
    let unusable =
        |error| Problem::new(Cause::InvalidCertificate, format!("Secret {name} is unusable ({error}); delete it"));
    Ok(Managers::new(ca, certificate, key).map_err(unusable)?)
}

/// Brings the servers' certificate up to date, and returns the content of its Secret.
pub(super) async fn servers(api: &Api<Secret>, cluster: &Cluster) -> Result<Content, Failure> {
    let (name, now) = (names::server_secret(&cluster.key.name), Timestamp::now());
    if let Some(given) = &cluster.spec.certificate_secret_name {
        let secret = call("read the certificate's Secret", api.get_opt(given)).await?;
        let content = secret.as_ref().map(Content::of).ok_or_else(|| Error::from("it does not exist"));
        let checked = content
            .and_then(|content| verify(&content, &cluster.dns_name(&cluster.instance_name(1))).map(|()| content))
            .and_then(with_whole_chain);
        let invalid = |error| {
            let message =
                format!("Secret {given} cannot be used as a certificate for {}: {error}", cluster.dns_name("*"));
            Problem::new(Cause::InvalidCertificate, message)
        };
        let given = checked.map_err(invalid)?;
        let made_for = digest(&json!(given.get(CERTIFICATE)));
        return secrets::update(api, cluster, &name, |stored| {
            rotate(stored, given.get(CA), &made_for, now, || Ok(given.clone()))
        })
        .await;
    }
    let create = |content: &mut Content| {
        if content.data.is_empty() {
            *content = new_ca().map_err(|error| failed(&error))?;
        }
        Ok(())
    };
    let ca = secrets::update(api, cluster, &names::ca_secret(&cluster.key.name), create).await?;
    let hosts = host_names(cluster);
    let made_for = digest(&json!([ca.get(CA), hosts, cluster.annotation(names::ANNOTATION_RENEW_CERTIFICATE)]));
    let renew = |stored: &mut Content| {
        if expiry_s(stored).is_none_or(|expiry| expiry - now.as_second() < RENEW_DAYS * 86_400) {
            stored.made_for.clear();
        }
        rotate(stored, ca.get(CA), &made_for, now, || issue(&ca, hosts, SERVER_DAYS, false))
    };
    secrets::update(api, cluster, &name, renew).await
}

/// Takes the next step toward a certificate from `ca`: trust that CA, then use the new certificate, and then stop
/// trusting the old CA.
fn rotate(
    stored: &mut Content,
    ca: &str,
    made_for: &str,
    now: Timestamp,
    new: impl FnOnce() -> Result<Content, Error>,
) -> Result<(), Problem> {
    let trusted = stored.get(CA).to_owned();
    if !trusted.is_empty() && !trusted.contains(ca) {
        stored.set(CA, format!("{ca}\n{trusted}"));
    } else if trusted != ca && !stored.is_older_than(SPREAD_S, now) {
        return Ok(());
    } else if stored.made_for != made_for || stored.get(CERTIFICATE).is_empty() {
        let new = new().map_err(|error| failed(&error))?;
        stored.data.extend([CERTIFICATE, KEY].map(|key| (key.to_owned(), new.get(key).to_owned())));
        stored.data.entry(CA.to_owned()).or_insert_with(|| ca.to_owned());
        made_for.clone_into(&mut stored.made_for);
    } else if trusted != ca {
        stored.set(CA, ca);
    } else {
        return Ok(());
    }
    stored.changed_at = Some(now);
    Ok(())
}

/// Finds the cluster's domain in a pod's `resolv.conf`, whose search path has `svc.DOMAIN`.
fn cluster_domain(resolv_conf: &str) -> &str {
    let paths = resolv_conf.lines().filter_map(|line| line.strip_prefix("search")).flat_map(str::split_whitespace);
    let domains = paths.filter_map(|path| path.trim_end_matches('.').strip_prefix("svc."));
    domains.min_by_key(|domain| domain.len()).unwrap_or("cluster.local")
}

/// Returns the names under which clients and the operator reach the servers.
fn host_names(cluster: &Cluster) -> Vec<String> {
    let (spec, namespace) = (&cluster.object.spec, &cluster.key.namespace);
    let services =
        spec.routing.iter().flat_map(|routing| [&routing.primary_service, &routing.replica_service]).flatten();
    let cluster_domain = CLUSTER_DOMAIN.as_str();
    let suffixes = [
        String::new(),
        format!(".{namespace}"),
        format!(".{namespace}.svc"),
        format!(".{namespace}.svc.{cluster_domain}"),
    ];
    let of_services = services.flat_map(|service| suffixes.iter().map(move |suffix| format!("{service}{suffix}")));
    let all = cluster.dns_name("*");
    let domain = spec.domain.iter().map(|domain| domain.trim_end_matches('.').to_owned());
    [format!("{all}.{cluster_domain}"), all].into_iter().chain(of_services).chain(domain).collect()
}

/// Checks a certificate as the operator's connections would.
fn verify(content: &Content, host: &str) -> Result<(), Error> {
    if let Some(key) = [CA, CERTIFICATE, KEY].into_iter().find(|key| content.get(key).is_empty()) {
        return Err(format!("it has no key {key}").into());
    }
    let certificates = |key| CertificateDer::pem_slice_iter(content.get(key).as_bytes()).collect::<Result<Vec<_>, _>>();
    let (provider, chain, mut roots) =
        (Arc::new(baton_http::tls::provider()), certificates(CERTIFICATE)?, RootCertStore::empty());
    roots.add_parsable_certificates(certificates(CA)?);
    let (leaf, intermediates) = chain.split_first().ok_or("tls.crt has no certificate")?;
    let verifier = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), Arc::clone(&provider)).build()?;
    match verifier.verify_server_cert(leaf, intermediates, &ServerName::try_from(host)?, &[], UnixTime::now()) {
        // rustls puts the current time into this error's message, which would change the status on every check.
        Err(rustls::Error::InvalidCertificate(rustls::CertificateError::ExpiredContext { .. })) => {
            Err("it has expired")?
        }
        result => result?,
    };
    CertifiedKey::from_der(chain, PrivateKeyDer::from_pem_slice(content.get(KEY).as_bytes())?, &provider)?;
    Ok(())
}

/// Adds the intermediates of `tls.crt` to `ca.crt`, and checks that the chain ends in a root. MySQL 8.4 verifies its own
/// certificate against `ca.crt` alone, and OpenSSL trusts no intermediate without its root.
fn with_whole_chain(mut content: Content) -> Result<Content, Error> {
    let (mut authorities, chain) = (parse_all(content.get(CA)), parse_all(content.get(CERTIFICATE)));
    let Some((leaf, intermediates)) = chain.split_first() else { return Ok(content) };
    let subject = |it: &Certificate| it.tbs_certificate().subject().to_string();
    let issuer = |it: &Certificate| it.tbs_certificate().issuer().to_string();
    let roots = Vec::from_iter(authorities.iter().filter(|it| subject(it) == issuer(it)).map(subject));
    // Only `ca.crt` can make a root trusted, and a cross-signed copy of a root would need another one.
    for sent in intermediates.iter().filter(|it| subject(it) != issuer(it) && !roots.contains(&subject(it))) {
        if !authorities.contains(sent) {
            content.set(CA, format!("{}\n{}", content.get(CA).trim_end(), sent.to_pem(LineEnding::LF)?));
            authorities.push(sent.clone());
        }
    }
    let mut extensions = leaf.tbs_certificate().extensions().into_iter().flatten();
    let names_key = extensions.any(|it| it.extn_id == AuthorityKeyIdentifier::OID);
    if subject(leaf) == issuer(leaf) && !names_key && !authorities.contains(leaf) {
        return Err("it has the subject of its CA, so MySQL takes it for self-signed; use another common name".into());
    }
    let mut needed = vec![issuer(leaf)];
    while !needed.iter().any(|name| roots.contains(name)) {
        let Some(index) = authorities.iter().position(|it| needed.contains(&subject(it))) else {
            let name = needed.pop().unwrap_or_default();
            return Err(
                format!("MySQL needs the chain up to the root CA; add the certificate of {name} to {CA}").into()
            );
        };
        needed.push(issuer(&authorities.swap_remove(index)));
    }
    Ok(content)
}

fn parse_all(pem: &str) -> Vec<Certificate> {
    CertificateDer::pem_slice_iter(pem.as_bytes()).filter_map(|der| Certificate::from_der(&der.ok()?).ok()).collect()
}

/// Returns the time at which a certificate expires, in Unix seconds.
pub(super) fn expiry_s(content: &Content) -> Option<i64> {
    let der = CertificateDer::from_pem_slice(content.get(CERTIFICATE).as_bytes()).ok()?;
    let certificate = Certificate::from_der(&der).ok()?;
    certificate.tbs_certificate().validity().not_after.to_unix_duration().as_secs().try_into().ok()
}

fn failed(error: &Error) -> Problem {
    Problem::new(Cause::InvalidCertificate, format!("failed to issue a certificate: {error}"))
}

fn new_ca() -> Result<Content, Error> {
    Ok(Content { data: issuer::new_ca()?, ..Content::default() })
}

fn issue(ca: &Content, hosts: Vec<String>, days: i64, client: bool) -> Result<Content, Error> {
    Ok(Content { data: issuer::issue(&ca.data, hosts, days, client)?, ..Content::default() })
}

#[cfg(test)]
mod tests {
    use super::{super::spec::tests::cluster, *};

    const HOST: &str = "shop-7.shop-instances.prod.svc";

    fn issued(ca: &Content) -> Content {
        issue(ca, host_names(&cluster(&json!({}))), SERVER_DAYS, false).unwrap()
    }

    #[test]
    fn certificate_is_valid_for_instances_and_services_only() {
        let content = issued(&new_ca().unwrap());
        for host in [HOST, "shop", "shop-replicas.prod.svc.cluster.local"] {
            verify(&content, host).unwrap();
        }
        assert!(verify(&content, "shop-7.shop-instances.other.svc").is_err());
        assert!((88..=90).contains(&((expiry_s(&content).unwrap() - Timestamp::now().as_second()) / 86_400)));
    }

    #[test]
    fn cluster_domain_comes_from_the_search_path() {
        assert_eq!(
            cluster_domain("search svc.svc.k8s.example svc.k8s.example k8s.example\nnameserver ::1"),
            "k8s.example"
        );
        assert_eq!(cluster_domain("search example.com"), "cluster.local");
    }

    #[test]
    fn wrong_key_or_ca_is_refused() {
        let (content, other) = (issued(&new_ca().unwrap()), issued(&new_ca().unwrap()));
        for key in [CA, KEY] {
            let mut mixed = content.clone();
            mixed.set(key, other.get(key));
            assert!(verify(&mixed, HOST).is_err(), "{key}");
        }
    }

    /// A pod may still have the previous content of the Secret while another has the current one.
    #[test]
    fn change_of_ca_keeps_consecutive_versions_compatible() {
        let (old, new, mut stored) = (new_ca().unwrap(), new_ca().unwrap(), Content::default());
        rotate(&mut stored, old.get(CA), "old", Timestamp::UNIX_EPOCH, || Ok(issued(&old))).unwrap();
        let mut changes = Vec::new();
        for second in (1..400).step_by(10) {
            let before = stored.clone();
            rotate(&mut stored, new.get(CA), "new", Timestamp::from_second(second).unwrap(), || Ok(issued(&new)))
                .unwrap();
            for (server, client) in [(&before, &stored), (&stored, &before)] {
                let mut mixed = server.clone();
                mixed.set(CA, client.get(CA));
                verify(&mixed, HOST).unwrap();
            }
            changes.extend((stored != before).then_some(second));
        }
        assert_eq!((changes, stored.get(CA)), (vec![1, 121, 241], new.get(CA)));
    }

    /// <https://docs.openssl.org/3.0/man1/openssl-verification-options/#trust-anchors>
    #[test]
    fn servers_get_the_whole_chain_or_the_missing_ca_is_named() {
        let key = rcgen::KeyPair::generate().unwrap();
        let named = |name: &str| {
            let mut params = rcgen::CertificateParams::default();
            params.distinguished_name.push(rcgen::DnType::CommonName, name);
            params
        };
        let signed = |name, by| named(name).signed_by(&key, &rcgen::Issuer::new(named(by), &key)).unwrap().pem();
        let (root, middle, leaf) = (signed("root", "root"), signed("middle", "root"), signed("leaf", "middle"));
        let bundle = |ca: &str, chain: &[&str]| {
            let mut content = Content::default();
            content.set(CA, ca);
            content.set(CERTIFICATE, chain.concat());
            with_whole_chain(content).map(|it| it.get(CA).to_owned()).map_err(|error| error.to_string())
        };
        let both = format!("{root}{middle}");
        assert_eq!(bundle(&root, &[&leaf, &middle, &signed("root", "older")]).unwrap(), both);
        assert_eq!(bundle(&both, &[&leaf, &middle]).unwrap(), both);
        bundle(&(both + &signed("unrelated", "absent")), &[&leaf]).unwrap();
        assert!(bundle(&root, &[&signed("root", "root")]).unwrap_err().contains("subject of its CA"));
        assert!(bundle(&middle, &[&leaf, &middle, &root]).unwrap_err().contains("CN=root to ca.crt"));
    }
}
