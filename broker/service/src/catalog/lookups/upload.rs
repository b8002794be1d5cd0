//! Stores a version of a lookup.

use bytes::Bytes;
use data_encoding::HEXLOWER;
use millrace_model::config::lookup::{
    LookupTable, LookupVersion, check_value, find_sealing_key, sealed_digest,
};
use millrace_model::log::command::CatalogCommand;
use millrace_model::{Feature, Name, Refusal};
use sha2::{Digest, Sha256};

use super::{LANE, LookupVersionStatus};
use crate::auth::access::{Action, Resource};
use crate::base::feature::check_feature;
use crate::catalog::plugins::check_version;
use crate::{CatalogApi, Principal, ServiceError};

/// Encrypts bytes with a sealing key, so that equal bytes give an equal result.
pub type Seal = fn(&[u8; 32], &[u8]) -> Vec<u8>;

/// A version of a lookup as a client sends it.
pub struct LookupUpload {
    /// The name of the lookup.
    pub name: Name,
    /// The version.
    pub version: String,
    /// The name of the key's column, if the client knows it.
    pub key: Option<String>,
    /// JSON lines, within the limit for their kind.
    pub lines: Bytes,
    /// For a secret lookup, the function that seals it.
    pub seal: Option<Seal>,
}

/// The bytes to store.
struct Encoded {
    bytes: Bytes,
    digest: String,
    row_count: u64,
}

impl CatalogApi<'_> {
    /// Makes the checks of an upload that do not need its rows. Call it before they are read.
    ///
    /// # Errors
    /// `forbidden`, `invalid_version`, `upgrade_first`, `already_exists`, or an availability error.
    pub async fn check_lookup_upload(
        self,
        principal: Principal,
        name: &Name,
        version: &str,
        is_secret: bool,
    ) -> Result<(), ServiceError> {
        self.auth()
            .authorize(principal, Action::Put, Resource::Lookup(name.as_str()))
            .await?;
        check_version(version)?;
        let catalog = self.context.fresh().await?;
        check_feature(&catalog, Feature::Lookups, "a lookup")?;

        // The state machine would refuse keys that lack the flag only after they are in the log.
        if let Some(sibling) = catalog.lookup_versions(name).next() {
            sibling.check_same_kind(is_secret)?;
        }
        Ok(())
    }

    /// Stores a version, and returns it with whether it is new. The same secret again is sealed
    /// with the newest sealing key.
    ///
    /// # Errors
    /// As [`Self::check_lookup_upload`]; `invalid_lookup`, `limit_reached`,
    /// `secrets_missing` or `secret_unreadable`.
    pub async fn put_lookup(
        self,
        principal: Principal,
        upload: LookupUpload,
    ) -> Result<(LookupVersionStatus, bool), ServiceError> {
        let LookupUpload {
            name,
            version,
            key,
            lines,
            seal,
        } = upload;
        self.check_lookup_upload(principal, &name, &version, seal.is_some())
            .await?;

        let mut encoded = self.encode_rows(lines, seal.is_some()).await?;
        let existing = self.context.fresh().await?.lookup(&name, &version).cloned();
        let mut reseals = None;
        let mut plain_check = None;
        if let Some(seal) = seal {
            if let Some(existing) = &existing
                && self.is_same_secret(existing, &encoded.bytes, seal)
            {
                reseals = Some(existing.digest.clone());
            }
            plain_check = Some(check_value(&encoded.bytes));
            encoded = self.seal_rows(&encoded, seal).await?;
        }

        // The state machine would refuse it only after all its parts are in the log.
        let catalog = self.context.full_catalog();
        if existing.is_none() {
            let usage = catalog.lookup_usage(self.context.account());
            usage.check_room(encoded.bytes.len() as u64)?;
        }

        let keeps_key = seal.is_none() && catalog.has(Feature::TableShapes);
        let version = LookupVersion {
            name,
            version,
            digest: encoded.digest,
            bytes: encoded.bytes.len() as u64,
            rows: encoded.row_count,
            uploaded_at: self.context.clock().now(),
            check_value: plain_check,
            key: if keeps_key { key } else { None },
        };
        // The digest alone confirms or refuses a table that exists, so a repeat adds no parts.
        let last_part = if existing.is_some() && seal.is_none() {
            Bytes::new()
        } else {
            self.put_parts(&version.digest, encoded.bytes).await?
        };

        let command = CatalogCommand::PutLookup { version, reseals };
        let put = self.auth().put_with(principal, command, vec![last_part]);
        let put = put.await?;
        Ok((self.version_status(put.thing), put.is_new))
    }

    async fn encode_rows(self, lines: Bytes, is_secret: bool) -> Result<Encoded, ServiceError> {
        let encode = move || {
            let table = LookupTable::from_lines(&lines, is_secret)
                .map_err(|why| ServiceError::problem("", "invalid_lookup", why.to_string()))?;
            let row_count = table.row_count() as u64;
            let bytes = table.into_bytes();

            let hex = HEXLOWER.encode(&Sha256::digest(&bytes));
            Ok(Encoded {
                bytes,
                digest: format!("sha256:{hex}"),
                row_count,
            })
        };
        let encoded = LANE.run(self.context.account(), encode).await;
        encoded.map_err(|_| ServiceError::bug("reading the rows of a lookup was aborted"))?
    }

    /// Seals with the newest key. A node that lacks it would refuse the events of every user.
    async fn seal_rows(self, plain: &Encoded, seal: Seal) -> Result<Encoded, ServiceError> {
        let key = self.auth().sealing_key()?;
        let sealed = seal(&key, &plain.bytes);
        let digest = sealed_digest(&key, &sealed);

        if let Some(node) = self.nodes_by_key(&digest, false).await.first() {
            let detail = format!(
                "node {node} lacks the first shared secret of this node, and could not unseal the \
                 lookup: give all nodes the same `--shared-secrets` file"
            );
            return Err(Refusal::with_code("secret_unreadable", detail).into());
        }
        Ok(Encoded {
            bytes: sealed.into(),
            digest,
            row_count: plain.row_count,
        })
    }

    /// Whether `plain` is the content of a stored secret.
    fn is_same_secret(self, existing: &LookupVersion, plain: &[u8], seal: Seal) -> bool {
        match find_sealing_key(&existing.digest, &self.auth().sealing_keys()) {
            Some(key) => sealed_digest(&key, &seal(&key, plain)) == existing.digest,
            None => existing.check_value == Some(check_value(plain)),
        }
    }

    /// The reachable nodes that have, or lack, the sealing key of a secret lookup.
    pub(crate) async fn nodes_by_key(self, digest: &str, has_key: bool) -> Vec<u64> {
        let reports = self.state.reports.lacks_plugins(vec![digest.to_owned()]);
        reports
            .await
            .into_iter()
            .filter(|(_, lacks_key)| *lacks_key == Some(!has_key))
            .map(|(node, _)| node)
            .collect()
    }
}
