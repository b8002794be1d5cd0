//! Signs notifications as SNS does: RSA with SHA-1 or SHA-256. Endpoints verify the signatures with
//! a self-signed certificate.

use std::sync::OnceLock;
use std::time::{Duration, SystemTime};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use rcgen::{
    CertificateParams, DnType, KeyPair, PKCS_RSA_SHA256, RsaKeySize, SerialNumber, SigningKey as _,
};
use rsa::pkcs1v15::SigningKey;
use rsa::pkcs8::DecodePrivateKey as _;
use rsa::signature::{SignatureEncoding as _, Signer as _};
use sha1::Sha1;

/// The `SignatureVersion` of SNS.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SignatureVersion {
    /// Version 1, the only one that older libraries verify.
    Sha1,
    /// Version 2.
    Sha256,
}

impl SignatureVersion {
    /// The version as notifications name it.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Sha1 => "1",
            Self::Sha256 => "2",
        }
    }
}

/// The validity of a certificate in years, from 2020. It is never renewed, since endpoints trust
/// the URL that they fetch it from.
const VALID_YEARS: u64 = 100;

/// The start of 2020, in seconds since 1970.
const VALID_FROM: u64 = 1_577_836_800;

/// A key that signs notifications.
pub struct Notary {
    key: KeyPair,
    /// The same key for version 1, parsed when it is first needed.
    sha1_key: OnceLock<Option<SigningKey<Sha1>>>,
}

impl Notary {
    /// Generates a private key (PKCS#8). Takes some tenths of a second.
    ///
    /// # Errors
    /// When the system's random number generator fails.
    pub fn new_key() -> Result<Vec<u8>, String> {
        let key = KeyPair::generate_rsa_for(&PKCS_RSA_SHA256, RsaKeySize::_2048);
        Ok(key.map_err(|error| error.to_string())?.serialize_der())
    }

    /// Loads a private key (PKCS#8). Returns `None` unless it is a valid RSA key.
    #[must_use]
    pub fn new(key: &[u8]) -> Option<Self> {
        let key = KeyPair::try_from(key).ok()?;
        (key.algorithm() == &PKCS_RSA_SHA256).then(|| Self {
            key,
            sha1_key: OnceLock::new(),
        })
    }

    /// The signature of a text, in base64. Takes milliseconds, so call it where blocking is fine.
    #[must_use]
    pub fn signature(&self, text: &str, version: SignatureVersion) -> Option<String> {
        let signature = match version {
            SignatureVersion::Sha256 => self.key.sign(text.as_bytes()).ok()?,
            SignatureVersion::Sha1 => {
                let parse = || SigningKey::<Sha1>::from_pkcs8_der(self.key.serialized_der()).ok();
                let key = self.sha1_key.get_or_init(parse).as_ref()?;
                key.try_sign(text.as_bytes()).ok()?.to_bytes().into_vec()
            }
        };
        Some(STANDARD.encode(signature))
    }

    /// Returns the certificate (PEM), which is deterministic for a key.
    #[must_use]
    pub fn certificate(&self) -> Option<String> {
        let mut certificate = CertificateParams::default();
        let name = "Millrace notifications";
        certificate
            .distinguished_name
            .push(DnType::CommonName, name);
        certificate.serial_number = Some(SerialNumber::from(1));
        let begin = SystemTime::UNIX_EPOCH + Duration::from_secs(VALID_FROM);
        certificate.not_before = begin.into();
        certificate.not_after = (begin + Duration::from_secs(VALID_YEARS * 365 * 86_400)).into();
        Some(certificate.self_signed(&self.key).ok()?.pem())
    }
}

#[cfg(test)]
mod tests {
    use aws_lc_rs::signature::{
        RSA_PKCS1_2048_8192_SHA1_FOR_LEGACY_USE_ONLY, RSA_PKCS1_2048_8192_SHA256, UnparsedPublicKey,
    };
    use x509_parser::pem::parse_x509_pem;

    use super::*;

    #[test]
    fn the_certificate_checks_the_signature() {
        let key = Notary::new_key().expect("randomness");
        let notary = Notary::new(&key).expect("a key");
        let certificate = notary.certificate().expect("a certificate");
        assert_eq!(
            Notary::new(&key).and_then(|it| it.certificate()),
            Some(certificate.clone())
        );
        let (_, pem) = parse_x509_pem(certificate.as_bytes()).expect("PEM");
        let parsed = pem.parse_x509().expect("a certificate");
        let public = parsed.public_key().subject_public_key.data.to_vec();
        for (version, algorithm) in [
            (
                SignatureVersion::Sha1,
                &RSA_PKCS1_2048_8192_SHA1_FOR_LEGACY_USE_ONLY,
            ),
            (SignatureVersion::Sha256, &RSA_PKCS1_2048_8192_SHA256),
        ] {
            let public = UnparsedPublicKey::new(algorithm, &public);
            let signature = notary.signature("hello", version).expect("a signature");
            let signature = STANDARD.decode(signature).expect("base64");
            assert!(public.verify(b"hello", &signature).is_ok());
            assert!(public.verify(b"hallo", &signature).is_err());
        }
        assert!(Notary::new(b"no key").is_none());
    }
}
