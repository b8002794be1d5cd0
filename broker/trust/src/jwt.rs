//! JSON Web Tokens (RFC 7519) that identity providers have signed.
//!
//! What a token says of itself chooses a key, and nothing more: the algorithm is that of the key.

use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jsonwebtoken::jwk::{AlgorithmParameters, EllipticCurve, Jwk, KeyAlgorithm, PublicKeyUse};
use jsonwebtoken::{Algorithm, DecodingKey, Validation, decode, decode_header};
use serde::Deserialize;
use serde_json::{Map, Value};

/// Most keys of a provider; further ones are left out.
const KEYS_MAX: usize = 100;

/// How far the clocks of a provider and of the broker may be apart, in seconds.
const LEEWAY_SECONDS: u64 = 60;

/// Longest `sub`, in bytes (OpenID Connect Core, 2).
const SUBJECT_BYTES_MAX: usize = 255;

/// The keys of a provider (RFC 7517).
#[derive(Clone, Default)]
pub struct JwtKeys(Vec<JwtKey>);

#[derive(Clone)]
struct JwtKey {
    id: Option<String>,
    algorithm: Algorithm,
    key: DecodingKey,
}

/// What a good token says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Claims {
    /// The `sub` claim: the provider's name for the caller.
    pub subject: String,
    /// When the token ends, in seconds since 1970, with the time that clocks may differ by.
    pub expires: u64,
    /// Everything that it says.
    pub all: Map<String, Value>,
}

/// Why a token is not taken.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BadToken {
    /// The provider has no such key, as far as is known.
    UnknownKey,
    /// It is wrong, in words that say what a provider or a client has to change.
    Wrong(String),
}

impl JwtKeys {
    /// Reads the document of a provider. Keys that no token can be checked with are left out.
    ///
    /// # Errors
    /// When it is no set of keys, or none can be used.
    pub fn parse(document: &[u8]) -> Result<Self, String> {
        #[derive(Deserialize)]
        struct Set {
            keys: Vec<Value>,
        }
        let set: Set = serde_json::from_slice(document)
            .map_err(|error| format!("this is no JSON Web Key Set: {error}"))?;
        let keys = set.keys.into_iter().filter_map(JwtKey::read);
        let keys: Vec<_> = keys.take(KEYS_MAX).collect();
        if keys.is_empty() {
            return Err("there is no key in it that signs tokens with RSA, ECDSA or EdDSA".into());
        }
        Ok(Self(keys))
    }

    /// Reads a token that `issuer` has signed for `audience`, and that has not ended.
    ///
    /// # Errors
    /// Why it is not taken.
    pub fn verify(&self, token: &[u8], issuer: &str, audience: &str) -> Result<Claims, BadToken> {
        let wrong = |why: &dyn fmt::Display| BadToken::Wrong(why.to_string());
        if has_reserved_name(token) {
            return Err(wrong(&"it has a member with a reserved name"));
        }
        let header = decode_header(token).map_err(|error| wrong(&error))?;
        if header.crit.is_some() {
            return Err(wrong(&"it has critical parameters"));
        }
        let key = self.key(header.kid.as_deref())?;
        let mut wanted = Validation::new(key.algorithm);
        wanted.set_required_spec_claims(&["exp", "iss", "aud", "sub"]);
        wanted.set_issuer(&[issuer]);
        wanted.set_audience(&[audience]);
        wanted.validate_nbf = true;
        wanted.leeway = LEEWAY_SECONDS;
        let claims = decode(token, &key.key, &wanted).map_err(|error| wrong(&error))?;
        Claims::read(claims.claims, issuer).map_err(|why| wrong(&why))
    }

    /// The key that a token names. A token without `kid` needs a provider with exactly one key.
    fn key(&self, id: Option<&str>) -> Result<&JwtKey, BadToken> {
        let found = match (id, &self.0[..]) {
            (None, [only]) => Some(only),
            (None, _) => None,
            (Some(id), keys) => keys.iter().find(|key| key.id.as_deref() == Some(id)),
        };
        found.ok_or(BadToken::UnknownKey)
    }
}

impl fmt::Debug for JwtKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "JwtKeys({})", self.0.len())
    }
}

impl JwtKey {
    fn read(key: Value) -> Option<Self> {
        let key: Jwk = serde_json::from_value(key).ok()?;
        let purpose = &key.common.public_key_use;
        if purpose
            .as_ref()
            .is_some_and(|it| *it != PublicKeyUse::Signature)
        {
            return None;
        }
        Some(Self {
            algorithm: algorithm(&key)?,
            key: DecodingKey::from_jwk(&key).ok()?,
            id: key.common.key_id,
        })
    }
}

/// The one algorithm that tokens are signed with by this key. None for shared secrets: whoever
/// checks such a signature could make one.
fn algorithm(key: &Jwk) -> Option<Algorithm> {
    let own = match &key.algorithm {
        AlgorithmParameters::RSA(_) => [Algorithm::RS256].as_slice(),
        AlgorithmParameters::EllipticCurve(it) => match it.curve {
            EllipticCurve::P256 => &[Algorithm::ES256],
            EllipticCurve::P384 => &[Algorithm::ES384],
            _ => return None,
        },
        AlgorithmParameters::OctetKeyPair(_) => &[Algorithm::EdDSA],
        _ => return None,
    };
    let Some(named) = key.common.key_algorithm else {
        return own.first().copied();
    };
    let named = match named {
        KeyAlgorithm::RS256 => Algorithm::RS256,
        KeyAlgorithm::ES256 => Algorithm::ES256,
        KeyAlgorithm::ES384 => Algorithm::ES384,
        KeyAlgorithm::EdDSA => Algorithm::EdDSA,
        _ => return None,
    };
    own.contains(&named).then_some(named)
}

/// Whether a token may have a member named `$serde_json::private::RawValue`. `serde_json` reads the
/// string of such a member as JSON with a new count of levels, so a token could overflow the stack.
fn has_reserved_name(token: &[u8]) -> bool {
    // The header is read before the signature is checked, so a stranger chooses its escapes.
    let beginnings: [&[&str]; 2] = [&["\"$", "\"\\u0024"], &["\"$serde_json::"]];
    let parts = token.split(|byte| *byte == b'.');
    parts.zip(beginnings).any(|(part, beginnings)| {
        let text = URL_SAFE_NO_PAD.decode(part).unwrap_or_default();
        let text = String::from_utf8_lossy(&text);
        beginnings.iter().any(|beginning| text.contains(*beginning))
    })
}

/// The issuer that a token names. Nothing was checked.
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
    /// Reads the claims that each token has. The library takes some of them in other forms, too.
    fn read(all: Map<String, Value>, issuer: &str) -> Result<Self, &'static str> {
        let text = |name: &str| all.get(name).and_then(Value::as_str);
        if text("iss") != Some(issuer) {
            return Err("its `iss` is no text");
        }
        let subject = text("sub").filter(|it| (1..=SUBJECT_BYTES_MAX).contains(&it.len()));
        let subject = subject.ok_or("its `sub` is no text of 1 to 255 bytes")?;
        // Some providers write a fraction.
        let expires = all.get("exp").and_then(Value::as_f64);
        Ok(Self {
            subject: subject.to_owned(),
            expires: expires.ok_or("its `exp` is no number")? as u64 + LEEWAY_SECONDS,
            all,
        })
    }
}

#[cfg(test)]
mod tests {
    use std::time::{SystemTime, UNIX_EPOCH};

    use aws_lc_rs::signature::{KeyPair as _, RsaKeyPair, RsaPublicKeyComponents};
    use jsonwebtoken::{EncodingKey, Header, encode};
    use rcgen::{KeyPair, PKCS_ECDSA_P256_SHA256, PKCS_ED25519};
    use serde_json::json;

    use super::*;

    /// A key with its public half.
    struct Signer {
        algorithm: Algorithm,
        key: EncodingKey,
        public: Value,
    }

    fn text(bytes: impl AsRef<[u8]>) -> String {
        URL_SAFE_NO_PAD.encode(bytes)
    }

    fn signer(algorithm: Algorithm) -> Signer {
        let (key, public) = match algorithm {
            Algorithm::ES256 => {
                let pair = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).unwrap();
                let point = &pair.public_key_raw()[1..];
                let (x, y) = (text(&point[..32]), text(&point[32..]));
                let public = json!({"kty": "EC", "crv": "P-256", "x": x, "y": y});
                (EncodingKey::from_ec_der(&pair.serialize_der()), public)
            }
            Algorithm::EdDSA => {
                let pair = KeyPair::generate_for(&PKCS_ED25519).unwrap();
                let x = text(pair.public_key_raw());
                let public = json!({"kty": "OKP", "crv": "Ed25519", "x": x});
                (EncodingKey::from_ed_der(&pair.serialize_der()), public)
            }
            _ => {
                let pair = aws_lc_rs::rsa::KeyPair::generate(aws_lc_rs::rsa::KeySize::Rsa2048);
                let pair: RsaKeyPair = pair.unwrap();
                let parts = RsaPublicKeyComponents::<Vec<u8>>::from(pair.public_key());
                let public = json!({"kty": "RSA", "n": text(parts.n), "e": text(parts.e)});
                let der = aws_lc_rs::encoding::AsDer::as_der(&pair).unwrap();
                let der: aws_lc_rs::encoding::Pkcs8V1Der<'_> = der;
                // PKCS#1, which lies in PKCS#8 behind a head.
                (EncodingKey::from_rsa_der(&der.as_ref()[26..]), public)
            }
        };
        Signer {
            algorithm,
            key,
            public,
        }
    }

    impl Signer {
        /// The public half under a name, with more fields.
        fn public(&self, id: &str, more: &Value) -> Value {
            let mut key = self.public.clone();
            key["kid"] = id.into();
            for (name, value) in more.as_object().unwrap() {
                key[name] = value.clone();
            }
            key
        }

        fn sign(&self, id: Option<&str>, claims: &Value) -> String {
            let mut header = Header::new(self.algorithm);
            header.kid = id.map(str::to_owned);
            encode(&header, claims, &self.key).unwrap()
        }
    }

    fn keys(all: &[Value]) -> JwtKeys {
        JwtKeys::parse(json!({ "keys": all }).to_string().as_bytes()).unwrap()
    }

    fn now() -> u64 {
        SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .unwrap()
            .as_secs()
    }

    #[test]
    fn strings_of_a_token_are_never_read_as_more_levels() {
        let signer = signer(Algorithm::EdDSA);
        let keys = keys(&[signer.public("1", &json!({}))]);
        let deeper = json!({"x": {"$serde_json::private::RawValue": "[[1]]"}});
        let in_claims = signer.sign(Some("1"), &claims(&deeper));
        let header = r#"{"alg":"EdDSA","x":{"\u0024serde_json::private::RawValue":"[[1]]"}}"#;
        for token in [in_claims, format!("{}.e30.AA", text(header))] {
            let verified = keys.verify(token.as_bytes(), "https://id.example", "millrace");
            let why = "it has a member with a reserved name".to_owned();
            assert_eq!(verified, Err(BadToken::Wrong(why)));
        }
    }

    /// Good claims, with others in place of some.
    fn claims(others: &Value) -> Value {
        let mut claims = json!({
            "iss": "https://id.example", "aud": ["a", "millrace"], "sub": "ann", "exp": now() + 300,
        });
        for (name, value) in others.as_object().unwrap() {
            claims[name] = value.clone();
        }
        claims
    }

    fn verify(keys: &JwtKeys, token: &str) -> Result<Claims, BadToken> {
        keys.verify(token.as_bytes(), "https://id.example", "millrace")
    }

    #[test]
    fn a_token_is_good_whose_key_the_provider_has() {
        for algorithm in [Algorithm::RS256, Algorithm::ES256, Algorithm::EdDSA] {
            let (own, other) = (signer(algorithm), signer(Algorithm::ES256));
            let keys = keys(&[own.public("1", &json!({})), other.public("2", &json!({}))]);
            let token = own.sign(Some("1"), &claims(&json!({"groups": ["dev"]})));
            let read = verify(&keys, &token).unwrap();
            assert_eq!(
                (&*read.subject, &read.all["groups"][0]),
                ("ann", &"dev".into())
            );
            assert_eq!(
                alleged_issuer(token.as_bytes()).as_deref(),
                Some("https://id.example")
            );
            let unknown = own.sign(Some("3"), &claims(&json!({})));
            assert_eq!(verify(&keys, &unknown), Err(BadToken::UnknownKey));
            let unnamed = own.sign(None, &claims(&json!({})));
            assert_eq!(verify(&keys, &unnamed), Err(BadToken::UnknownKey));
            let forged = own.sign(Some("2"), &claims(&json!({})));
            assert!(matches!(verify(&keys, &forged), Err(BadToken::Wrong(_))));
        }
    }

    #[test]
    fn claims_must_be_there_and_right() {
        let own = signer(Algorithm::ES256);
        let keys = keys(&[own.public("1", &json!({}))]);
        let is_good = |others: Value| {
            let token = own.sign(None, &claims(&others));
            verify(&keys, &token).is_ok()
        };
        for good in [
            json!({"aud": "millrace"}),
            json!({"exp": now() - 30}),
            json!({"exp": now() as f64 + 0.5, "nbf": now() + 30}),
        ] {
            assert!(is_good(good.clone()), "{good}");
        }
        for wrong in [
            json!({"aud": "other"}),
            json!({"aud": null}),
            json!({"aud": {"millrace": true}}),
            json!({"iss": "https://id.example/"}),
            json!({"iss": ["https://id.example"]}),
            json!({"iss": null}),
            json!({"sub": null}),
            json!({"sub": 7}),
            json!({"sub": ""}),
            json!({"sub": "x".repeat(256)}),
            json!({"exp": null}),
            json!({"exp": "9999999999"}),
            json!({"exp": now() - 600}),
            json!({"exp": -1}),
            json!({"nbf": now() + 600}),
            json!({"nbf": "soon"}),
        ] {
            assert!(!is_good(wrong.clone()), "{wrong}");
        }
    }

    #[test]
    fn the_key_says_the_algorithm_and_not_the_token() {
        let own = signer(Algorithm::RS256);
        let keys = keys(&[own.public("1", &json!({"alg": "RS256", "use": "sig"}))]);
        let token = own.sign(Some("1"), &claims(&json!({})));
        let (_, rest) = token.split_once('.').unwrap();
        let (claims_part, signature) = rest.split_once('.').unwrap();
        let with = |header: Value, signature: &str| {
            format!("{}.{claims_part}.{signature}", text(header.to_string()))
        };
        // The public key is no secret: whoever took it for one would take this.
        let public = own.public["n"].as_str().unwrap();
        let mut header = Header::new(Algorithm::HS256);
        header.kid = Some("1".to_owned());
        let secret = EncodingKey::from_secret(public.as_bytes()).unwrap();
        let confused = encode(&header, &claims(&json!({})), &secret).unwrap();
        for wrong in [
            confused,
            with(json!({"alg": "none", "kid": "1"}), ""),
            with(json!({"alg": "RS512", "kid": "1"}), signature),
            with(
                json!({"alg": "RS256", "kid": "1", "crit": ["x"], "x": 1}),
                signature,
            ),
            with(json!({"kid": "1"}), signature),
            token[..token.len() - 2].to_owned(),
            format!("{token}.{signature}"),
            format!(".{rest}"),
            String::new(),
        ] {
            assert!(
                matches!(verify(&keys, &wrong), Err(BadToken::Wrong(_))),
                "{wrong}"
            );
        }
        verify(&keys, &token).unwrap();
    }

    #[test]
    fn keys_that_no_token_can_be_checked_with_are_left_out() {
        let own = signer(Algorithm::ES256);
        let others = [
            json!({"kty": "oct", "k": "c2VjcmV0", "kid": "2"}),
            own.public("3", &json!({"use": "enc"})),
            own.public("4", &json!({"alg": "HS256"})),
            json!({"kty": "new", "kid": "5"}),
            json!(7),
        ];
        let read = |keys: &[Value]| JwtKeys::parse(json!({"keys": keys}).to_string().as_bytes());
        assert!(read(&others).is_err());
        let with_own = [&others[..], &[own.public("1", &json!({}))]].concat();
        assert_eq!(format!("{:?}", read(&with_own).unwrap()), "JwtKeys(1)");
        for wrong in ["", "[]", "{}", "<html>", "{\"keys\": {}}"] {
            assert!(JwtKeys::parse(wrong.as_bytes()).is_err(), "{wrong}");
        }
    }
}
