//! Compares a password with the hash that MySQL stores.
//!
//! The comparison makes rotation idempotent without any record of the password in Kubernetes. A test login could not
//! replace it: the account may not admit the operator's address, and a login also succeeds with the old password.

use data_encoding::HEXUPPER;
use sha1::Sha1;
use sha2::{Digest, Sha256};

/// Alphabet of SHA-crypt's Base64.
const ALPHABET: &[u8; 64] = b"./0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";
/// Length of the salt of `caching_sha2_password`, in bytes.
const SALT_LEN: usize = 20;

/// Checks whether `hash`, an account's `authentication_string`, is that of `password`. Returns `None` for an unknown
/// plugin or format. Takes several milliseconds.
pub fn matches(plugin: &str, hash: &[u8], password: &[u8]) -> Option<bool> {
    match plugin {
        "mysql_native_password" | "caching_sha2_password" if hash.is_empty() => Some(password.is_empty()),
        "mysql_native_password" => {
            let digest = Sha1::digest(Sha1::digest(password));
            Some(hash.strip_prefix(b"*")? == HEXUPPER.encode(&digest).as_bytes())
        }
        "caching_sha2_password" => {
            // The format is `$A$`, the rounds in thousands as three hexadecimal digits, `$`, the salt and the digest.
            let (rounds, rest) = hash.strip_prefix(b"$A$")?.split_at_checked(3)?;
            let rounds = usize::from_str_radix(str::from_utf8(rounds).ok()?, 16).ok()? * 1000;
            let (salt, digest) = rest.strip_prefix(b"$")?.split_at_checked(SALT_LEN)?;
            Some(digest == encode(&sha256_crypt(password, salt, rounds)))
        }
        _ => None,
    }
}

/// Computes SHA-crypt with SHA-256. Libraries limit the salt to the standard 16 bytes, but MySQL uses 20.
fn sha256_crypt(password: &[u8], salt: &[u8], rounds: usize) -> [u8; 32] {
    let hash =
        |parts: &[&[u8]]| -> [u8; 32] { parts.iter().fold(Sha256::new(), Digest::chain_update).finalize().into() };
    let stretch = |digest: [u8; 32], len: usize| digest.into_iter().cycle().take(len).collect::<Vec<_>>();
    let alternate = hash(&[password, salt, password]);
    let stretched = stretch(alternate, password.len());
    let mut parts = vec![password, salt, &stretched];
    let bits = std::iter::successors(Some(password.len()), |len| Some(len >> 1)).take_while(|len| *len > 0);
    parts.extend(bits.map(|len| if len & 1 == 1 { &alternate[..] } else { password }));
    let first = hash(&parts);
    let password = stretch(hash(&vec![password; password.len()]), password.len());
    let salt = stretch(hash(&vec![salt; 16 + usize::from(first[0])]), salt.len());
    (0..rounds).fold(first, |digest, round| {
        let (head, tail) = if round % 2 == 1 { (&password[..], &digest[..]) } else { (&digest[..], &password[..]) };
        hash(&[head, if round % 3 == 0 { &[] } else { &salt }, if round % 7 == 0 { &[] } else { &password }, tail])
    })
}

/// Encodes a digest in SHA-crypt's byte order and Base64.
fn encode(digest: &[u8; 32]) -> Vec<u8> {
    let sextets = |bytes: [u8; 3], count: usize| {
        let word = bytes.iter().fold(0_usize, |word, byte| (word << 8) | usize::from(*byte));
        (0..count).map(move |index| ALPHABET[(word >> (6 * index)) & 63])
    };
    let groups = (0..10).flat_map(|group| sextets([0, 10, 20].map(|offset| digest[(group * 21 + offset) % 30]), 4));
    groups.chain(sextets([0, digest[31], digest[30]], 3)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The hashes are from MySQL 5.7, 8.4 and 9.7.
    #[test]
    fn hashes_of_real_servers_match_only_their_password() {
        let long = "a long password with ü and more than sixty-four bytes, which takes other branches";
        for (plugin, password, hash) in [
            (
                "mysql_native_password",
                "secret",
                "2A31344536353536374142444235313335443043464439413730423330333243313739413439454537",
            ),
            (
                "caching_sha2_password",
                "secret",
                "244124303035243C5F3D7E07716B735D124D6E181827087A5B4B7B5938475359373259462E47624C39574D746D7071396A42364F716C6D67307478355773352F643570646F39",
            ),
            (
                "caching_sha2_password",
                long,
                "24412430304124560611265078375303704A3E100C67382E625712726A4D4E36584D55643135365758484333414E47423948436E652F6D6574656B584B797666344866725442",
            ),
        ] {
            let hash = HEXUPPER.decode(hash.as_bytes()).unwrap();
            assert_eq!(matches(plugin, &hash, password.as_bytes()), Some(true), "{plugin}");
            assert_eq!(matches(plugin, &hash, b"Secret"), Some(false), "{plugin}");
        }
        assert_eq!(matches("auth_socket", b"", b"secret"), None);
    }
}
