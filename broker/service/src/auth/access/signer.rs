//! Access keys, with which the AWS and Tencent Cloud SDKs sign their requests.
//!
//! Verifying a signature requires the secret, but user secrets are never stored: each is derived
//! from the key's id and a secret that all nodes share. The catalog stores its digest, which
//! identifies the shared secret if there are several.

use std::sync::Arc;

use millrace_model::auth::user::{AccessKeyId, AccessSalt};
use millrace_model::base::digest;
use parking_lot::RwLock;

use super::PrincipalId;
use crate::{Auth, ServiceError};

/// Length of the secret of an access key, in characters: that of AWS. 160 random bits.
const SECRET_CHARACTERS: usize = 40;

/// The secrets that all nodes share, from which those of access keys are derived.
#[derive(Default)]
pub(crate) struct SharedSecrets(RwLock<Secrets>);

#[derive(Default)]
struct Secrets {
    current: Arc<[[u8; 32]]>,
    /// See [`crate::Auth::share_secrets`].
    fallbacks: Vec<[u8; 32]>,
}

/// The node's sealing keys, for a component that the service holds, and that so cannot hold it.
#[derive(Clone)]
pub struct SealingKeys(Arc<SharedSecrets>);

impl SealingKeys {
    /// As [`Auth::sealing_keys`].
    #[must_use]
    pub fn all(&self) -> Vec<[u8; 32]> {
        let secrets = self.0.with_fallbacks();
        let key = |secret: &[u8; 32]| digest::keyed(secret, b"sealing").0;
        secrets.iter().map(key).collect()
    }
}

/// The owner of an access key, with its secret.
#[derive(Clone)]
pub struct Signer {
    /// The user's key.
    pub who: PrincipalId,
    /// The secret with which the user signs.
    pub secret: String,
}

impl SharedSecrets {
    fn all(&self) -> Arc<[[u8; 32]]> {
        let secrets = self.0.read();
        Arc::clone(&secrets.current)
    }

    /// All secrets that stored data may depend on.
    fn with_fallbacks(&self) -> Vec<[u8; 32]> {
        let secrets = self.0.read();
        [&secrets.current[..], &secrets.fallbacks[..]].concat()
    }

    /// The secret of a new access key.
    ///
    /// # Errors
    /// `secrets_missing`.
    pub(crate) fn make(&self, salt: AccessSalt) -> Result<String, ServiceError> {
        let secrets = self.all();
        let newest = secrets.first().ok_or_else(missing)?;
        Ok(derived(newest, salt))
    }
}

impl Auth<'_> {
    /// Signs a text for use in a link. The stamp proves that the broker made the link, so the link
    /// need not be stored.
    ///
    /// # Errors
    /// `secrets_missing`.
    pub fn stamp(self, text: &str) -> Result<String, ServiceError> {
        let secrets = self.state.shared_secrets.all();
        let newest = secrets.first().ok_or_else(missing)?;
        Ok(stamped(newest, &self.context.account().full(text)))
    }

    /// Whether [`Self::stamp`] made the stamp for this text, at any node.
    #[must_use]
    pub fn is_stamped(self, text: &str, stamp: &str) -> bool {
        let secrets = self.state.shared_secrets.all();
        // Comparing digests keeps the time of the comparison from revealing the right stamp.
        let given = digest::of(stamp.as_bytes());
        // Other accounts have resources with the same names.
        let text = self.context.account().full(text);
        secrets
            .iter()
            .any(|shared| digest::of(stamped(shared, &text).as_bytes()) == given)
    }

    /// Replaces the secrets that all nodes share. New access keys are derived from the first one.
    /// The `fallbacks` only open existing access keys and sealed values. They may be guessable, so
    /// no stamp is checked with them.
    pub fn share_secrets<'a>(
        self,
        secrets: impl IntoIterator<Item = &'a str>,
        fallbacks: &[String],
    ) {
        let key = |secret: &str| digest::of(secret.as_bytes()).0;
        let keys = Secrets {
            current: secrets.into_iter().map(key).collect(),
            fallbacks: fallbacks.iter().map(String::as_str).map(key).collect(),
        };
        let shared = &self.state.shared_secrets;
        *shared.0.write() = keys;
    }

    /// Keys that only the nodes of the cluster have, for what is stored encrypted: the first one
    /// encrypts, and all may decrypt. None without shared secrets.
    #[must_use]
    pub fn sealing_keys(self) -> Vec<[u8; 32]> {
        self.sealing_key_source().all()
    }

    /// A handle on [`Self::sealing_keys`] that follows changes of the shared secrets.
    #[must_use]
    pub fn sealing_key_source(self) -> SealingKeys {
        SealingKeys(Arc::clone(&self.state.shared_secrets))
    }

    /// The first of [`Self::sealing_keys`].
    ///
    /// # Errors
    /// `secrets_missing`.
    pub fn sealing_key(self) -> Result<[u8; 32], ServiceError> {
        self.sealing_keys().first().copied().ok_or_else(missing)
    }

    /// Finds out who signs with an access key. The signature is still to be checked.
    ///
    /// # Errors
    /// `invalid_credentials`, `secrets_missing`, or an availability error.
    pub async fn signer(self, access_key_id: &str) -> Result<Signer, ServiceError> {
        let id = AccessKeyId::read(access_key_id).ok_or_else(unknown)?;
        if self.state.lease.is_current()
            && let Some(signer) = self.find_signer(id)
        {
            return Ok(signer);
        }
        // The key may have been made through another node.
        self.renew_lease().await?;
        match self.find_signer(id) {
            Some(signer) => Ok(signer),
            None if self.state.shared_secrets.all().is_empty() => Err(missing()),
            None => Err(unknown()),
        }
    }

    fn find_signer(self, id: AccessKeyId) -> Option<Signer> {
        let catalog = self.context.full_catalog();
        let key = catalog.keys.get(&id.key)?;
        let shared_secrets = self.state.shared_secrets.with_fallbacks();
        let secret = shared_secrets
            .iter()
            .map(|shared| derived(shared, id.salt))
            .find(|secret| digest::of(secret.as_bytes()) == key.digest)?;

        let is_same = key.config.access == Some(id.salt);
        (is_same && self.admit_key(&catalog, key)).then_some(Signer {
            who: PrincipalId::Key(id.key),
            secret,
        })
    }
}

/// A stamp never equals the secret of an access key: those are derived from a shorter input.
fn stamped(shared: &[u8; 32], text: &str) -> String {
    digest::keyed(shared, ["link\n", text].concat().as_bytes()).to_string()
}

fn derived(shared: &[u8; 32], salt: AccessSalt) -> String {
    let mut secret = digest::keyed(shared, &salt.0.to_be_bytes()).to_string();
    secret.truncate(SECRET_CHARACTERS);
    secret
}

/// The error is the same for a wrong id and for a wrong secret.
fn unknown() -> ServiceError {
    let detail = "the request is not signed with a valid access key, or the key has expired";
    ServiceError::problem("authorization", "invalid_credentials", detail)
}

fn missing() -> ServiceError {
    let detail = "access keys and sessions require a secret that all nodes share: start all nodes \
                  with --shared-secrets FILE, using the same file";
    ServiceError::problem("", "secrets_missing", detail)
}
