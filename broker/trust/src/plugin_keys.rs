//! Signs and verifies plugins with Ed25519 keys, as from `openssl genpkey -algorithm ed25519`.

use std::fmt;

use aws_lc_rs::digest::{SHA256, digest};
use aws_lc_rs::signature::{ED25519, Ed25519KeyPair, UnparsedPublicKey};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use data_encoding::HEXLOWER;
use x509_parser::error::PEMError;
use x509_parser::pem::Pem;

/// The fixed DER prefix of an Ed25519 `SubjectPublicKeyInfo` (RFC 8410).
const PREFIX: [u8; 12] = *b"\x30\x2a\x30\x05\x06\x03\x2b\x65\x70\x03\x21\x00";

/// Why a key for plugin signatures cannot be used.
#[derive(Debug)]
pub enum PluginKeyError {
    /// The text has no public key.
    NoPublicKey,
    /// A public key is not valid PEM.
    MalformedPublicKey(PEMError),
    /// A block is not an Ed25519 public key.
    UnsupportedPublicKey,
    /// The private key is not valid PEM.
    MalformedPrivateKey,
    /// The block is not an Ed25519 private key in PKCS#8.
    UnsupportedPrivateKey,
}

impl fmt::Display for PluginKeyError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoPublicKey => f.write_str("there is no public key"),
            Self::MalformedPublicKey(error) => write!(f, "a key cannot be read: {error}"),
            Self::UnsupportedPublicKey => f.write_str("a key is not an Ed25519 public key"),
            Self::MalformedPrivateKey => f.write_str("it is not a PEM key"),
            Self::UnsupportedPrivateKey => f.write_str("it is not an Ed25519 private key (PKCS#8)"),
        }
    }
}

impl std::error::Error for PluginKeyError {}

/// Public keys that may sign plugins.
#[derive(Debug)]
pub struct PluginKeys(Vec<UnparsedPublicKey<Vec<u8>>>);

impl PluginKeys {
    /// Parses concatenated public keys (PEM).
    ///
    /// # Errors
    /// When there is no key, or one is malformed or not an Ed25519 public key.
    pub fn read(pem: &[u8]) -> Result<Self, PluginKeyError> {
        let keys: Result<Vec<_>, _> = Pem::iter_from_buffer(pem).map(read_public).collect();
        match keys? {
            keys if keys.is_empty() => Err(PluginKeyError::NoPublicKey),
            keys => Ok(Self(keys)),
        }
    }

    /// Whether one of the keys has signed a component as this version of a plugin, `NAME@VERSION`.
    #[must_use]
    pub fn have_signed(&self, plugin: &str, component: &[u8], signature: &str) -> bool {
        let Ok(signature) = STANDARD.decode(signature) else {
            return false;
        };
        let text = signed_text(plugin, component);
        let mut keys = self.0.iter();
        keys.any(|key| key.verify(text.as_bytes(), &signature).is_ok())
    }
}

/// Signs a component as a version of a plugin, `NAME@VERSION`, with a private key (PEM, PKCS#8).
/// Returns the signature in base64.
///
/// # Errors
/// When `key` is not PEM, or not an Ed25519 private key.
pub fn sign_plugin(key: &[u8], plugin: &str, component: &[u8]) -> Result<String, PluginKeyError> {
    let pem = Pem::iter_from_buffer(key).next();
    let pem = pem
        .and_then(Result::ok)
        .ok_or(PluginKeyError::MalformedPrivateKey)?;
    let pair = Ed25519KeyPair::from_pkcs8(&pem.contents);
    let pair = pair.map_err(|_| PluginKeyError::UnsupportedPrivateKey)?;
    let text = signed_text(plugin, component);
    Ok(STANDARD.encode(pair.sign(text.as_bytes())))
}

fn read_public(pem: Result<Pem, PEMError>) -> Result<UnparsedPublicKey<Vec<u8>>, PluginKeyError> {
    let pem = pem.map_err(PluginKeyError::MalformedPublicKey)?;
    match pem.contents.strip_prefix(&PREFIX) {
        Some(key) if pem.label == "PUBLIC KEY" => {
            Ok(UnparsedPublicKey::new(&ED25519, key.to_vec()))
        }
        _ => Err(PluginKeyError::UnsupportedPublicKey),
    }
}

/// Returns the text that is signed: `NAME@VERSION sha256:HEX`.
fn signed_text(plugin: &str, component: &[u8]) -> String {
    let hex = HEXLOWER.encode(digest(&SHA256, component).as_ref());
    format!("{plugin} sha256:{hex}")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Generated with openssl, as the documentation describes.
    const KEY: &str = "-----BEGIN PRIVATE KEY-----
MC4CAQAwBQYDK2VwBCIEIPyUnSZzyIRrip0OEyTSWIPBnv2Rs7wN8SfPJHNliL55
-----END PRIVATE KEY-----
";
    const PUBLIC: &str = "-----BEGIN PUBLIC KEY-----
MCowBQYDK2VwAyEAiYYgur95vsbDZD3+RvN09RqztkwP3S+U0Hsoc868Oo0=
-----END PUBLIC KEY-----
";
    /// `printf 'p@1 sha256:…' | openssl pkeyutl -sign -rawin -inkey KEY | base64`
    const SIGNATURE: &str =
        "tJv1Jx8qWqxQbNXGWHrtto58r/wGKIpZ5o+poRzMh67rg1g8a7XY4sSTgCnYzCK1BlnlOdOq0exmm7YqIYsyBg==";

    #[test]
    fn a_signature_is_of_one_component_as_one_version() -> Result<(), PluginKeyError> {
        let keys = PluginKeys::read(PUBLIC.as_bytes())?;
        assert_eq!(sign_plugin(KEY.as_bytes(), "p@1", b"wasm")?, SIGNATURE);
        assert!(keys.have_signed("p@1", b"wasm", SIGNATURE));
        assert!(!keys.have_signed("p@2", b"wasm", SIGNATURE));
        assert!(!keys.have_signed("p@1", b"wasn", SIGNATURE));
        assert!(!keys.have_signed("p@1", b"wasm", "no base64"));
        Ok(())
    }

    #[test]
    fn other_keys_are_refused() {
        assert!(PluginKeys::read(b"").is_err());
        assert!(PluginKeys::read(KEY.as_bytes()).is_err());
        assert!(sign_plugin(PUBLIC.as_bytes(), "p@1", b"").is_err());
    }
}
