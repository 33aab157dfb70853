//! Creates certificate authorities, and issues certificates from them.

use std::collections::BTreeMap;

use jiff::{SignedDuration, Timestamp, tz::TimeZone};
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose,
};
use serde_json::json;

use crate::{controllers::model::digest, core::instances::protocol::TLS_NAME};

/// Certificates and keys, by their key in a Secret.
type Pems = BTreeMap<String, String>;

pub(crate) const CA: &str = "ca.crt";
const CA_KEY: &str = "ca.key";
pub(crate) const CERTIFICATE: &str = "tls.crt";
pub(crate) const KEY: &str = "tls.key";
const CA_DAYS: i64 = 20 * 365;

pub(crate) type Error = Box<dyn std::error::Error + Send + Sync>;

/// Creates the content of a TLS Secret with which the operator and a pod authenticate each other. The CA's key is
/// discarded, so that no other certificate is ever accepted.
pub(crate) fn new_identity() -> Result<Pems, Error> {
    issue(&new_ca()?, vec![TLS_NAME.to_owned()], CA_DAYS, true)
}

fn params(name: &str, hosts: Vec<String>, days: i64) -> Result<CertificateParams, Error> {
    let date = |days: i64| -> Result<_, Error> {
        let date = (Timestamp::now() + SignedDuration::from_hours(24 * days)).to_zoned(TimeZone::UTC).date();
        Ok(rcgen::date_time_ymd(date.year().into(), u8::try_from(date.month())?, u8::try_from(date.day())?))
    };
    let mut params = CertificateParams::new(hosts)?;
    params.distinguished_name.push(DnType::CommonName, name);
    (params.not_before, params.not_after) = (date(-1)?, date(days)?);
    Ok(params)
}

/// Returns the parameters of the CA with this key. Its name is derived from the key, so that two CAs never share one.
fn ca_params(key_pem: &str) -> Result<CertificateParams, Error> {
    let mut params = params(&format!("Baton CA {}", digest(&json!(key_pem))), Vec::new(), CA_DAYS)?;
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    Ok(params)
}

pub(crate) fn new_ca() -> Result<Pems, Error> {
    let key = KeyPair::generate()?;
    let certificate = ca_params(&key.serialize_pem())?.self_signed(&key)?.pem();
    Ok([(CA_KEY.to_owned(), key.serialize_pem()), (CA.to_owned(), certificate)].into())
}

pub(crate) fn issue(ca: &Pems, hosts: Vec<String>, days: i64, client: bool) -> Result<Pems, Error> {
    let pem = |key: &str| ca.get(key).map_or("", String::as_str);
    let issuer = Issuer::new(ca_params(pem(CA_KEY))?, KeyPair::from_pem(pem(CA_KEY))?);
    let (key, mut params) = (KeyPair::generate()?, params("Baton instance", hosts, days)?);
    params.use_authority_key_identifier_extension = true;
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    params.extended_key_usages.extend(client.then_some(ExtendedKeyUsagePurpose::ClientAuth));
    let pems =
        [(CA, pem(CA).to_owned()), (CERTIFICATE, params.signed_by(&key, &issuer)?.pem()), (KEY, key.serialize_pem())];
    Ok(pems.map(|(name, pem)| (name.to_owned(), pem)).into())
}
