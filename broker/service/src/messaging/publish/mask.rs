//! Masks the stored digest of a request, which would otherwise let a reader of the data directory
//! test a guess of what admission has redacted.
//!
//! The mask needs the client's idempotency key, which is not stored, and the shared secret if the
//! nodes have one.

use millrace_model::base::digest;
use millrace_model::catalog::Topic;
use millrace_model::{DeduplicationKey, Feature};

use crate::{EventResult, Messaging, Options, ServiceError};

impl Messaging<'_> {
    /// Returns the options with the digest that a publish to this topic stores.
    pub(super) fn with_masked_digest(self, topic: &Topic, mut options: Options) -> Options {
        if let Some((key, secret)) = options.deduplication.zip(options.key_secret)
            && topic.settings.config.has_admission()
            && self.context.format().has(Feature::KeyedDigests)
        {
            let shared = self.auth().sealing_keys().first().copied();
            options.deduplication = Some(masked(key, secret, &shared.unwrap_or_default()));
        }
        options
    }

    /// Finds an earlier request that stored another form of the same digest, because the admission,
    /// the shared secret or the format has changed since. `options` must not be masked.
    pub(super) async fn find_earlier_with_other_mask(
        self,
        topic: &Topic,
        options: Options,
    ) -> Result<Option<Vec<EventResult>>, ServiceError> {
        let Some((key, secret)) = options.deduplication.zip(options.key_secret) else {
            return Ok(None);
        };

        let shared = self.auth().sealing_keys().into_iter().chain([[0; 32]]);
        let mut candidates =
            Vec::from_iter(shared.map(|sealing_key| masked(key, secret, &sealing_key)));
        candidates.push(key);
        for candidate in candidates {
            match self.find_earlier_publish(topic, candidate).await {
                Err(error) if is_key_reused(&error) => {}
                earlier => return earlier,
            }
        }
        Ok(None)
    }
}

pub(super) fn is_key_reused(error: &ServiceError) -> bool {
    error.code() == "idempotency_key_reused"
}

fn masked(key: DeduplicationKey, secret: [u8; 16], shared: &[u8; 32]) -> DeduplicationKey {
    let input = [&secret[..], &key.request.to_le_bytes()].concat();
    let digest = digest::keyed(shared, &input).0;
    let request = u64::from_le_bytes(std::array::from_fn(|index| digest[index]));
    DeduplicationKey { request, ..key }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn the_stored_digest_depends_on_the_request_and_on_both_secrets() {
        let stored = |request, secret, shared| {
            let key = DeduplicationKey {
                key: [1; 16],
                request,
            };
            masked(key, [secret; 16], &[shared; 32]).request
        };
        let all = [
            7,
            stored(7, 1, 1),
            stored(8, 1, 1),
            stored(7, 2, 1),
            stored(7, 1, 2),
        ];
        assert_eq!(BTreeSet::from(all).len(), all.len());
    }
}
