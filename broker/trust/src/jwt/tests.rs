use std::time::{SystemTime, UNIX_EPOCH};

use aws_lc_rs::signature::{KeyPair as _, RsaKeyPair, RsaPublicKeyComponents};
use jsonwebtoken::{EncodingKey, Header, encode};
use rcgen::{KeyPair, PKCS_ECDSA_P256_SHA256, PKCS_ED25519};
use serde_json::json;

use super::*;

/// A key pair.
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
            // The PKCS#1 key follows the header of PKCS#8.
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
    /// Returns the public key as a JWK with this id and additional fields.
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

/// Returns valid claims, overridden by `others`.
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
fn an_rsa_key_signs_with_the_algorithm_that_it_names_or_with_any() {
    let mut own = signer(Algorithm::RS256);
    let named = RSA.map(|algorithm| own.public("shared", &json!({ "alg": algorithm })));
    let others = [
        own.public("any", &json!({})),
        own.public("one", &json!({"alg": "PS384"})),
    ];
    let keys = keys(&[&named[..], &others].concat());
    for algorithm in RSA {
        own.algorithm = algorithm;
        let is_good = |id| verify(&keys, &own.sign(Some(id), &claims(&json!({})))).is_ok();
        assert!(is_good("shared") && is_good("any"), "{algorithm:?}");
        assert_eq!(is_good("one"), algorithm == Algorithm::PS384);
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
fn the_jwt_algorithm_comes_from_the_key_and_not_the_token() {
    let own = signer(Algorithm::RS256);
    let keys = keys(&[own.public("1", &json!({"alg": "RS256", "use": "sig"}))]);
    let token = own.sign(Some("1"), &claims(&json!({})));
    let (_, rest) = token.split_once('.').unwrap();
    let (claims_part, signature) = rest.split_once('.').unwrap();
    let with = |header: Value, signature: &str| {
        format!("{}.{claims_part}.{signature}", text(header.to_string()))
    };
    // A verifier that used the public key as an HMAC secret would accept this token.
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
    let with_own = read(&with_own).unwrap();
    assert_eq!(with_own.ignored().len(), 4);
    assert_eq!(with_own.ignored()[1], "kid 4, kty EC, crv P-256, alg HS256");
    for wrong in ["", "[]", "{}", "<html>", "{\"keys\": {}}"] {
        assert!(JwtKeys::parse(wrong.as_bytes()).is_err(), "{wrong}");
    }
}
