//! JSON Web Tokens (RFC 7519) that identity providers have signed.
//!
//! The unverified content of a token only selects a key. The key limits the algorithm.

#[cfg(test)]
mod tests;

use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jsonwebtoken::jwk::{AlgorithmParameters, EllipticCurve, Jwk, KeyAlgorithm, PublicKeyUse};
use jsonwebtoken::{Algorithm, DecodingKey, Validation, decode, decode_header};
use serde::Deserialize;
use serde_json::{Map, Value};

/// The maximum number of keys of a provider. Further keys are ignored.
const KEYS_MAX: usize = 100;

/// The allowed clock skew between a provider and the broker, in seconds.
const LEEWAY_SECONDS: u64 = 60;

/// Longest `sub`, in bytes (OpenID Connect Core, 2).
const SUBJECT_BYTES_MAX: usize = 255;

/// The algorithms of an RSA key.
const RSA: [Algorithm; 6] = [
    Algorithm::RS256,
    Algorithm::RS384,
    Algorithm::RS512,
    Algorithm::PS256,
    Algorithm::PS384,
    Algorithm::PS512,
];

/// The keys of a provider (RFC 7517).
#[derive(Clone, Default)]
pub struct JwtKeys {
    keys: Vec<JwtKey>,
    ignored: Vec<String>,
}

#[derive(Clone)]
struct JwtKey {
    id: Option<String>,
    /// Never empty.
    algorithms: Vec<Algorithm>,
    key: DecodingKey,
}

/// The claims of a valid token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Claims {
    /// The `sub` claim: the provider's name for the caller.
    pub subject: String,
    /// When the token expires, in seconds since 1970, including the leeway for clock skew.
    pub expires: u64,
    /// All its claims.
    pub all: Map<String, Value>,
}

/// Why a token is rejected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BadToken {
    /// The key is not among the provider's known keys.
    UnknownKey,
    /// It is invalid. The message says what a provider or a client has to change.
    Wrong(String),
}

impl JwtKeys {
    /// Parses a provider's key set. Keys that cannot verify tokens are ignored.
    ///
    /// # Errors
    /// When the document is not a key set, or has no usable key.
    pub fn parse(document: &[u8]) -> Result<Self, String> {
        #[derive(Deserialize)]
        struct Set {
            keys: Vec<Value>,
        }
        let set: Set = serde_json::from_slice(document)
            .map_err(|error| format!("not a JSON Web Key Set: {error}"))?;

        let mut keys = Vec::new();
        let mut ignored = Vec::new();
        // The broker has no use for encryption keys.
        for key in set.keys.into_iter().filter(|key| key["use"] != "enc") {
            let description = describe(&key);
            match JwtKey::read(key) {
                Some(key) if keys.len() < KEYS_MAX => keys.push(key),
                _ if ignored.len() < KEYS_MAX => ignored.push(description),
                _ => {}
            }
        }

        if keys.is_empty() {
            return Err("the key set has no RSA, ECDSA or EdDSA signing key".into());
        }
        Ok(Self { keys, ignored })
    }

    /// Descriptions of the signing keys that were ignored.
    #[must_use]
    pub fn ignored(&self) -> &[String] {
        &self.ignored
    }

    /// Verifies that `issuer` signed a token for `audience`, and that it has not expired.
    ///
    /// # Errors
    /// The reason for rejecting the token.
    pub fn verify(&self, token: &[u8], issuer: &str, audience: &str) -> Result<Claims, BadToken> {
        let wrong = |why: &dyn fmt::Display| BadToken::Wrong(why.to_string());
        if has_reserved_name(token) {
            return Err(wrong(&"it has a member with a reserved name"));
        }
        let header = decode_header(token).map_err(|error| wrong(&error))?;
        if header.crit.is_some() {
            return Err(wrong(&"it has critical parameters"));
        }
        let key = self.key(header.kid.as_deref(), header.alg)?;
        let mut wanted = Validation::new(header.alg);
        wanted.set_required_spec_claims(&["exp", "iss", "aud", "sub"]);
        wanted.set_issuer(&[issuer]);
        wanted.set_audience(&[audience]);
        wanted.validate_nbf = true;
        wanted.leeway = LEEWAY_SECONDS;
        let claims = decode(token, &key.key, &wanted).map_err(|error| wrong(&error))?;
        Claims::read(claims.claims, issuer).map_err(|why| wrong(&why))
    }

    /// The key that a token names. A token without `kid` needs a provider with exactly one key.
    /// Keys for different algorithms may share a `kid`.
    fn key(&self, id: Option<&str>, algorithm: Algorithm) -> Result<&JwtKey, BadToken> {
        let is_named = |key: &&JwtKey| match id {
            Some(id) => key.id.as_deref() == Some(id),
            None => self.keys.len() == 1,
        };
        let mut named = self.keys.iter().filter(is_named).peekable();
        named.peek().ok_or(BadToken::UnknownKey)?;
        let found = named.find(|key| key.algorithms.contains(&algorithm));
        found.ok_or_else(|| BadToken::Wrong(format!("its key does not support {algorithm:?}")))
    }
}

/// The members that identify a key, shortened for a log.
fn describe(key: &Value) -> String {
    let members = ["kid", "kty", "crv", "alg", "use"].into_iter();
    let members = members.filter_map(|name| Some(format!("{name} {:.64}", key[name].as_str()?)));
    members.collect::<Vec<_>>().join(", ")
}

impl fmt::Debug for JwtKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "JwtKeys({})", self.keys.len())
    }
}

impl JwtKey {
    fn read(key: Value) -> Option<Self> {
        let key: Jwk = serde_json::from_value(key).ok()?;
        let purpose = &key.common.public_key_use;
        if purpose
            .as_ref()
            .is_some_and(|purpose| *purpose != PublicKeyUse::Signature)
        {
            return None;
        }
        Some(Self {
            algorithms: algorithms(&key)?,
            key: DecodingKey::from_jwk(&key).ok()?,
            id: key.common.key_id,
        })
    }
}

/// Returns the algorithm that a key names, or else all algorithms of its type. Returns `None` for a
/// symmetric key, with which any verifier could forge signatures.
fn algorithms(key: &Jwk) -> Option<Vec<Algorithm>> {
    let possible = match &key.algorithm {
        AlgorithmParameters::RSA(_) => RSA.as_slice(),
        AlgorithmParameters::EllipticCurve(parameters) => match parameters.curve {
            EllipticCurve::P256 => &[Algorithm::ES256],
            EllipticCurve::P384 => &[Algorithm::ES384],
            _ => return None,
        },
        AlgorithmParameters::OctetKeyPair(_) => &[Algorithm::EdDSA],
        _ => return None,
    };

    let Some(named) = key.common.key_algorithm else {
        return Some(possible.to_vec());
    };
    let named = match named {
        KeyAlgorithm::RS256 => Algorithm::RS256,
        KeyAlgorithm::RS384 => Algorithm::RS384,
        KeyAlgorithm::RS512 => Algorithm::RS512,
        KeyAlgorithm::PS256 => Algorithm::PS256,
        KeyAlgorithm::PS384 => Algorithm::PS384,
        KeyAlgorithm::PS512 => Algorithm::PS512,
        KeyAlgorithm::ES256 => Algorithm::ES256,
        KeyAlgorithm::ES384 => Algorithm::ES384,
        KeyAlgorithm::EdDSA => Algorithm::EdDSA,
        _ => return None,
    };
    possible.contains(&named).then(|| vec![named])
}

/// Whether a token may have a member named `$serde_json::private::RawValue`. `serde_json` parses
/// the string of such a member as JSON with a fresh depth limit, so a token could overflow the
/// stack.
fn has_reserved_name(token: &[u8]) -> bool {
    // The header is parsed before the signature is verified, so an attacker chooses its escapes.
    let beginnings: [&[&str]; 2] = [&["\"$", "\"\\u0024"], &["\"$serde_json::"]];
    let parts = token.split(|byte| *byte == b'.');
    parts.zip(beginnings).any(|(part, beginnings)| {
        let text = URL_SAFE_NO_PAD.decode(part).unwrap_or_default();
        let text = String::from_utf8_lossy(&text);
        beginnings.iter().any(|beginning| text.contains(*beginning))
    })
}

/// Returns the issuer that a token names, without verifying the token.
#[must_use]
pub fn alleged_issuer(token: &[u8]) -> Option<String> {
    #[derive(Deserialize)]
    struct Issued {
        iss: String,
    }
    let issued = jsonwebtoken::dangerous::insecure_decode_claims::<Issued>(token);
    Some(issued.ok()?.iss)
}

impl Claims {
    /// Reads the required claims. This is stricter about their types than the library is.
    fn read(all: Map<String, Value>, issuer: &str) -> Result<Self, &'static str> {
        let text = |name: &str| all.get(name).and_then(Value::as_str);
        if text("iss") != Some(issuer) {
            return Err("its `iss` is not a string");
        }
        let subject =
            text("sub").filter(|subject| (1..=SUBJECT_BYTES_MAX).contains(&subject.len()));
        let subject = subject.ok_or("its `sub` is not a string of 1 to 255 bytes")?;
        // Some providers write a fraction.
        let expires = all.get("exp").and_then(Value::as_f64);
        Ok(Self {
            subject: subject.to_owned(),
            expires: expires.ok_or("its `exp` is not a number")? as u64 + LEEWAY_SECONDS,
            all,
        })
    }
}
