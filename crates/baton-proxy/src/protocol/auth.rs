//! The exchange in which a client proves its password, and the host patterns of accounts.

use std::{net::IpAddr, panic::catch_unwind};

use ipnet::IpNet;
use mysql_common::scramble::{scramble_native, scramble_sha256};
use secrecy::{ExposeSecret, SecretSlice};
use sha2::{Digest, Sha256};

use super::Reader;

pub(crate) const CACHING_SHA2: &[u8] = b"caching_sha2_password";
const NATIVE: &[u8] = b"mysql_native_password";
const SHA256: &[u8] = b"sha256_password";
const CLEAR: &[u8] = b"mysql_clear_password";

/// Packet with which `caching_sha2_password` accepts a scramble. An OK packet follows.
pub(crate) const SCRAMBLE_ACCEPTED: &[u8] = &[1, 3];
/// Packet with which `caching_sha2_password` asks for the password itself.
pub(crate) const PASSWORD_NEEDED: &[u8] = &[1, 4];

/// A password. It is never printed, and its memory is zeroed when it is dropped.
pub(crate) type Password = SecretSlice<u8>;

/// Returns the password in a client's cleartext response.
pub(crate) fn cleartext(response: &[u8]) -> Password {
    Reader(response).terminated().to_vec().into()
}

/// The plugin that a server currently uses, and its nonce.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Challenge {
    pub(crate) plugin: Vec<u8>,
    nonce: Vec<u8>,
}

impl Challenge {
    /// An empty `plugin` stands for that of clients which know no plugins.
    pub(crate) fn new(plugin: &[u8], nonce: &[u8]) -> Self {
        let nonce = nonce.get(..20).unwrap_or(nonce).to_vec();
        Self { plugin: if plugin.is_empty() { NATIVE } else { plugin }.to_vec(), nonce }
    }

    /// Parses a server's request to switch the plugin.
    pub(crate) fn of_switch(payload: &[u8]) -> Option<Self> {
        let mut reader = Reader(payload.strip_prefix(&[0xfe])?);
        Some(Self::new(reader.terminated(), reader.0))
    }

    /// Returns the first response, or `None` if the plugin is unknown or would expose the password.
    pub(crate) fn response(&self, password: &Password, tls: bool) -> Option<Vec<u8>> {
        let text = password.expose_secret();
        match &*self.plugin {
            CACHING_SHA2 => Some(scramble_sha256(&self.nonce, text).map(Vec::from).unwrap_or_default()),
            NATIVE => Some(scramble_native(&self.nonce, text).map(Vec::from).unwrap_or_default()),
            SHA256 | CLEAR if tls => Some([text, &[0]].concat()),
            _ => None,
        }
    }

    /// Checks whether a client's first response shows that it has this password.
    pub(crate) fn is_proven(&self, response: &[u8], password: &Password) -> bool {
        let response = if response == [0] { &[] } else { response };
        self.response(password, false).is_some_and(|expected| expected == response)
            || self.plugin == CACHING_SHA2 && self.scramble_with_nonce_first(password) == response
    }

    /// sqlx hashes in this order. MySQL takes that for a miss of its cache, and asks for the encrypted password.
    fn scramble_with_nonce_first(&self, password: &Password) -> Vec<u8> {
        let once = Sha256::digest(password.expose_secret());
        let mask = Sha256::new_with_prefix(&self.nonce).chain_update(Sha256::digest(once)).finalize();
        once.iter().zip(mask).map(|(a, b)| a ^ b).collect()
    }

    /// Returns the answer to any packet of the exchange, or `None` if the proxy cannot answer it.
    pub(crate) fn answer(&mut self, payload: &[u8], password: &Password, tls: bool) -> Option<Vec<u8>> {
        if let Some(next) = Self::of_switch(payload) {
            *self = next;
            return self.response(password, tls);
        }
        let text = [password.expose_secret(), &[0]].concat();
        match payload {
            _ if self.plugin != CACHING_SHA2 => None,
            PASSWORD_NEEDED if tls => Some(text),
            // Ask for the server's public key.
            PASSWORD_NEEDED => Some(vec![2]),
            [1, key @ ..] => {
                let masked = Vec::from_iter(text.iter().zip(self.nonce.iter().cycle()).map(|(a, b)| a ^ b));
                // The library panics on a malformed key.
                catch_unwind(|| mysql_common::crypto::encrypt(&masked, key)).ok()
            }
            _ => None,
        }
    }
}

/// Checks whether the host of `account`, as `CURRENT_USER()` returns it, covers a client's address. MySQL has checked only
/// the proxy's address. A host name matches no IP address.
pub(crate) fn admits(account: &[u8], client: IpAddr) -> bool {
    let (account, client) = (String::from_utf8_lossy(account), client.to_canonical());
    let Some((_, host)) = account.rsplit_once('@') else { return false };
    match host.split_once('/') {
        Some((address, mask)) => {
            let masked = || IpNet::with_netmask(address.parse().ok()?, mask.parse().ok()?).ok();
            host.parse().ok().or_else(masked).is_some_and(|network: IpNet| network.contains(&client))
        }
        None if host == "localhost" => client.is_loopback(),
        None => host.is_empty() || like(host.as_bytes(), client.to_string().as_bytes()),
    }
}

/// Matches `text` against a pattern with `%` and `_`.
fn like(pattern: &[u8], text: &[u8]) -> bool {
    // Whether the pattern so far matches the prefix of each length.
    let mut matches = Vec::from_iter((0..=text.len()).map(|length| length == 0));
    for &symbol in pattern {
        let fits = |byte: &u8| symbol == b'_' || symbol.eq_ignore_ascii_case(byte);
        matches = match symbol {
            b'%' => {
                let first = matches.iter().position(|it| *it);
                (0..=text.len()).map(|length| first.is_some_and(|first| length >= first)).collect()
            }
            _ => [false].into_iter().chain(matches.iter().zip(text).map(|(it, byte)| *it && fits(byte))).collect(),
        };
    }
    matches.last() == Some(&true)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn account_admits_only_the_addresses_of_its_host() {
        for (host, inside, outside) in [
            ("10.1.%", "10.1.2.3", "10.10.2.3"),
            ("10.1.2._", "10.1.2.3", "10.1.2.34"),
            ("10.1.2.3", "::ffff:10.1.2.3", "10.1.2.30"),
            ("10.1.0.0/16", "10.1.2.3", "10.2.2.3"),
            ("10.1.0.0/255.255.0.0", "10.1.2.3", "10.2.2.3"),
            ("2001:DB8:%", "2001:db8::1", "10.1.2.3"),
            ("localhost", "127.0.0.1", "10.1.2.3"),
        ] {
            let admits = |client: &str| admits(format!("a@b@{host}").as_bytes(), client.parse().unwrap());
            assert!(admits(inside) && !admits(outside), "{host}");
        }
        let client = "10.1.2.3".parse().unwrap();
        assert!(admits(b"app@%", client) && !admits(b"app@%.example", client) && !admits(b"app", client));
    }

    #[test]
    fn password_is_never_sent_in_the_clear_without_tls() {
        let password = cleartext(b"secret\0");
        for plugin in [SHA256, CLEAR] {
            let challenge = Challenge::new(plugin, &[1; 20]);
            assert_eq!([false, true].map(|tls| challenge.response(&password, tls)), [None, Some(b"secret\0".into())]);
        }
        let mut challenge = Challenge::new(CACHING_SHA2, &[1; 20]);
        assert_eq!(challenge.answer(PASSWORD_NEEDED, &password, false), Some(vec![2]));
        assert_eq!(challenge.answer(b"\x01not a key", &password, false), None);
    }

    #[test]
    fn scramble_proves_only_its_own_password_and_nonce() {
        let (challenge, password) = (Challenge::new(b"", &[1; 21]), cleartext(b"secret"));
        let response = challenge.response(&password, false).unwrap();
        assert!(challenge.is_proven(&response, &password) && !challenge.is_proven(&response, &cleartext(b"other")));
        assert!(
            !Challenge::new(NATIVE, &[2; 20]).is_proven(&response, &password) && !challenge.is_proven(&[], &password)
        );
    }
}
