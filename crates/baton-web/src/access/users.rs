//! Password authentication against a file in `htpasswd -B` format, from a mounted Secret. The file is read on every
//! request, so removing a user from it takes effect immediately.

use std::{
    collections::BTreeMap,
    io,
    path::PathBuf,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    thread,
};

use bcrypt::HashParts;
use secrecy::{ExposeSecret, SecretString};
use sha2::{Digest, Sha256};
use subtle::ConstantTimeEq;
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    task::spawn_blocking,
};

use super::failures::PAUSE;

/// Maximum bcrypt cost. Verifying such a hash takes about one second of a CPU core that the operator needs for
/// monitoring servers.
const COST_MAX: u32 = 14;

/// The password file and a cache of successful logins.
#[derive(Debug)]
pub(super) struct Users {
    file: PathBuf,
    verified: Mutex<BTreeMap<String, Proof>>,
    permits: Arc<Semaphore>,
}

/// SHA-256 digest of a bcrypt hash and a password that matched it. Caching the digest avoids running the slow bcrypt
/// check on every request.
type Proof = [u8; 32];

fn proof(hash: &str, password: &SecretString) -> Proof {
    Sha256::new().chain_update(hash).chain_update([0]).chain_update(password.expose_secret()).finalize().into()
}

/// Parses the htpasswd file into pairs of user name and hash. Lines that start with `#` are comments.
fn entries(text: &str) -> impl Iterator<Item = (&str, &str)> {
    let lines = text.lines().map(str::trim).filter(|line| !line.starts_with('#'));
    lines.filter_map(|line| line.split_once(':'))
}

/// Returns the reason why a password hash is unusable, or `None` if it is usable.
fn problem(hash: &str) -> Option<&'static str> {
    match hash.parse::<HashParts>() {
        Ok(parts) if parts.get_cost() <= COST_MAX => None,
        Ok(_) => Some("has a password hash with a bcrypt cost above 14; recreate the hash with `htpasswd -B -C 10`"),
        Err(_) => Some("has a password that is not hashed with bcrypt; create the hash with `htpasswd -B`"),
    }
}

impl Users {
    /// Validates the password file `file`.
    ///
    /// # Errors
    /// Returns a message if the file cannot be read or contains a hash that no login could use.
    pub(super) fn new(file: PathBuf) -> Result<Self, String> {
        let text =
            std::fs::read_to_string(&file).map_err(|error| format!("failed to read {}: {error}", file.display()))?;
        let first_problem =
            entries(&text).find_map(|(name, hash)| Some(format!("{}: user {name} {}", file.display(), problem(hash)?)));
        match first_problem {
            Some(problem) => Err(problem),
            None => Ok(Self { file, verified: Mutex::default(), permits: Arc::new(Semaphore::new(1)) }),
        }
    }

    fn verified(&self) -> MutexGuard<'_, BTreeMap<String, Proof>> {
        self.verified.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns whether the user exists, and a hash to verify against. For an unknown user this is another user's hash,
    /// so that the response time does not reveal which users exist.
    async fn hash(&self, name: &str) -> io::Result<Option<(bool, String)>> {
        let text = tokio::fs::read_to_string(&self.file).await?;
        let own = entries(&text).find(|(user, _)| *user == name).map(|(_, hash)| (true, hash.to_owned()));
        let other =
            || entries(&text).find(|(_, hash)| problem(hash).is_none()).map(|(_, hash)| (false, hash.to_owned()));
        Ok(own.or_else(other))
    }

    fn is_verified(&self, name: &str, given: &Proof) -> bool {
        self.verified().get(name).is_some_and(|verified| verified.ct_eq(given).into())
    }

    /// Checks whether this password has already been verified against the user's current hash.
    pub(super) async fn is_cached(&self, name: &str, password: &SecretString) -> io::Result<bool> {
        let hash = self.hash(name).await?;
        Ok(hash.is_some_and(|(own, hash)| own && self.is_verified(name, &proof(&hash, password))))
    }

    /// Waits for the permit to verify a password. Only one verification runs at a time, because it occupies a CPU core.
    pub(super) async fn permit(&self) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.permits).acquire_owned().await.ok()
    }

    /// Verifies the user's password. The permit `permit` is held until the verification ends, even if the client
    /// disconnects earlier.
    pub(super) async fn verify(
        &self,
        name: &str,
        password: SecretString,
        permit: OwnedSemaphorePermit,
    ) -> io::Result<bool> {
        let Some((own, hash)) = self.hash(name).await? else { return Ok(false) };
        if let (true, Some(problem)) = (own, problem(&hash)) {
            tracing::warn!(user = name, problem, "API login refused because the password hash is unusable");
            return Ok(false);
        }
        let given = proof(&hash, &password);
        // A browser sends many requests at once, so an earlier one may have verified the password while this one waited
        // for the permit.
        if own && self.is_verified(name, &given) {
            return Ok(true);
        }
        let verify = move || {
            let correct = bcrypt::verify(password.expose_secret(), &hash).unwrap_or(false) && own;
            if !correct {
                thread::sleep(PAUSE);
            }
            drop(permit);
            correct
        };
        let correct = spawn_blocking(verify).await.map_err(io::Error::other)?;
        if correct {
            self.verified().insert(name.to_owned(), given);
        }
        Ok(correct)
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use tempfile::TempDir;

    use super::*;

    /// Hashes a password with the lowest bcrypt cost.
    fn hash(password: &str) -> String {
        bcrypt::hash(password, 4).unwrap()
    }

    async fn correct(users: &Users, name: &str, password: &str) -> bool {
        let permit = users.permit().await.unwrap();
        users.verify(name, password.into(), permit).await.unwrap()
    }

    #[tokio::test]
    async fn password_file_changes_take_effect_immediately() {
        let folder = TempDir::new().unwrap();
        let file = folder.path().join("users");
        fs::write(&file, format!("# people\n\nann:{}\nbob:{}\n", hash("one"), hash("two"))).unwrap();
        let users = Users::new(file.clone()).unwrap();
        assert!(!users.is_cached("ann", &"one".into()).await.unwrap(), "no password has been verified yet");
        assert!(correct(&users, "ann", "one").await && correct(&users, "bob", "two").await);
        for (name, password) in [("ann", "two"), ("ann", ""), ("cid", "one"), ("", "one"), ("# people", "")] {
            assert!(!correct(&users, name, password).await, "{name} {password}");
        }
        assert!(users.is_cached("ann", &"one".into()).await.unwrap());
        assert!(!users.is_cached("ann", &"two".into()).await.unwrap());

        fs::write(&file, format!("ann:{}\n", hash("three"))).unwrap();
        assert!(!users.is_cached("ann", &"one".into()).await.unwrap());
        assert!(!correct(&users, "ann", "one").await && correct(&users, "ann", "three").await);
        assert!(!users.is_cached("bob", &"two".into()).await.unwrap(), "the user was removed");
    }

    #[test]
    fn unusable_password_hashes_are_refused_at_startup() {
        let folder = TempDir::new().unwrap();
        let file = folder.path().join("users");
        for (hash, why) in [
            ("secret", "not hashed"),
            ("$apr1$x$y", "not hashed"),
            ("$2y$17$abcdefghijklmnopqrstuuE6Vl0k4lkUaLpaBLa2Iwn4zzlTbO0wK", "bcrypt cost"),
        ] {
            fs::write(&file, format!("ann:{hash}\n")).unwrap();
            let error = Users::new(file.clone()).unwrap_err();
            assert!(error.contains(why) && !error.contains(hash), "{error}");
        }
        assert!(Users::new(folder.path().join("none")).unwrap_err().starts_with("failed to read"));
    }
}
