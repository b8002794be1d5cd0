//! The decrypted keys and header values of a push.

use std::sync::Arc;

use http::header::{HeaderMap, HeaderName, HeaderValue};
use millrace_model::config::push::{Push, Secret};
use millrace_trust::{Notary, open};

/// What proves to an endpoint that a request comes from its queue.
pub(super) struct Credentials {
    /// The keys of Standard Webhooks.
    pub(super) webhook: Vec<Vec<u8>>,
    pub(super) notary: Option<Arc<Notary>>,
    pub(super) headers: HeaderMap,
    pub(super) client_secret: Option<Vec<u8>>,
}

impl Credentials {
    /// `None` if the node lacks the secret that encrypted them.
    pub(super) fn open(push: &Push, sealing: &[[u8; 32]]) -> Option<Self> {
        let opened = |sealed: &[u8]| sealing.iter().find_map(|key| open(key, sealed));
        let secret = |secret: &Secret| {
            secret
                .key()
                .or_else(|sealed| opened(&sealed).ok_or(()))
                .ok()
        };
        let secrets = push.secrets.iter().flatten();

        let notary = match &push.signing_key {
            Some(key) => Notary::new(&opened(&key.bytes())?).map(Arc::new),
            None => None,
        };

        let mut headers = HeaderMap::new();
        for (name, value) in push.open_headers(opened)? {
            let mut value = HeaderValue::try_from(value).ok()?;
            // Keeps it out of logs, and out of the compression tables of HTTP/2.
            value.set_sensitive(true);
            headers.insert(HeaderName::try_from(name).ok()?, value);
        }

        let client_secret = match &push.oauth {
            Some(oauth) if oauth.has_stored_secret() => Some(push.open_client_secret(opened)?),
            _ => None,
        };
        Some(Self {
            client_secret,
            webhook: secrets.map(secret).collect::<Option<_>>()?,
            notary,
            headers,
        })
    }
}
