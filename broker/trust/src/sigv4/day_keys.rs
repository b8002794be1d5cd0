//! Caches derived signing keys, each of which is valid for one day.

use std::collections::HashMap;
use std::sync::Arc;

use aws_lc_rs::hmac::Key;
use parking_lot::RwLock;

/// The maximum number of cached keys. Adding one more clears the cache.
const KEYS_MAX: usize = 1_024;

/// The longest credential that is cached, in bytes: a client can name any region and service.
const CREDENTIAL_BYTES_MAX: usize = 256;

/// The signing keys of recent requests. Deriving a key costs more than the rest of a verification.
#[derive(Default)]
pub struct DayKeys(RwLock<HashMap<String, (String, Arc<Key>)>>);

impl DayKeys {
    /// Returns the key derived from `secret` for a credential: id, day, region and service.
    pub(super) fn get(&self, credential: &str, secret: &str) -> Option<Arc<Key>> {
        let known = self.0.read();
        let (own, key) = known.get(credential)?;
        (own == secret).then(|| Arc::clone(key))
    }

    /// Caches a key. Call it only after a successful verification, or an attacker could evict the
    /// keys of others.
    pub(super) fn remember(&self, credential: &str, secret: &str, key: Arc<Key>) {
        if credential.len() > CREDENTIAL_BYTES_MAX {
            return;
        }
        let mut known = self.0.write();
        if known.len() >= KEYS_MAX {
            known.clear();
        }
        known.insert(credential.to_owned(), (secret.to_owned(), key));
    }

    /// The number of cached keys.
    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        self.0.read().len()
    }
}

#[cfg(test)]
mod tests {
    use aws_lc_rs::hmac::HMAC_SHA256;

    use super::*;

    #[test]
    fn so_many_keys_are_remembered_and_no_more() {
        let keys = DayKeys::default();
        let key = Arc::new(Key::new(HMAC_SHA256, b"secret"));
        for number in 0..KEYS_MAX {
            keys.remember(&number.to_string(), "secret", Arc::clone(&key));
        }
        assert_eq!(keys.len(), KEYS_MAX);
        assert!(keys.get("0", "secret").is_some() && keys.get("0", "another").is_none());
        keys.remember(
            &"x".repeat(CREDENTIAL_BYTES_MAX + 1),
            "secret",
            Arc::clone(&key),
        );
        assert_eq!(keys.len(), KEYS_MAX);
        keys.remember("one more", "secret", key);
        assert_eq!(keys.len(), 1);
        assert!(keys.get("0", "secret").is_none());
    }
}
