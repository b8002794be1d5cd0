//! Makes certificates for the nodes of a cluster, and for clients.

use std::path::Path;
use std::time::{Duration, SystemTime};

use aws_lc_rs::rand;
use data_encoding::HEXLOWER;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, SanType, SerialNumber,
};
use x509_parser::certificate::X509Certificate;

use crate::certificate::{chain, node_name, parse};

/// Certificates begin so long before they are made, since clocks of machines differ.
const EARLIER: Duration = Duration::from_secs(3_600);

/// Longest common name that certificates may have (RFC 5280).
const COMMON_NAME_BYTES_MAX: usize = 64;

/// Bytes of a serial number.
const SERIAL_BYTES: usize = 16;

/// Whoever signs the certificates of a cluster's nodes, or of clients.
pub struct Authority(pub(crate) Issuer<'static, KeyPair>);

/// Makes a key (P-256, PEM).
///
/// # Errors
/// When the system's random number generator failed.
pub fn new_key() -> Result<String, String> {
    let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(|error| error.to_string())?;
    Ok(key.serialize_pem())
}

impl Authority {
    /// Makes the certificate (PEM) of a new authority with this key. It is good until then.
    ///
    /// # Errors
    /// When this is no key.
    pub fn certificate(key: &str, until: SystemTime) -> Result<String, String> {
        let serial = random()?;
        let mut certificate = basic(serial, until);
        let name = format!("millrace cluster {}", HEXLOWER.encode(&serial[..4]));
        certificate
            .distinguished_name
            .push(DnType::CommonName, name);
        certificate.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        certificate.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let made = certificate.self_signed(&read_key(key)?);
        Ok(made.map_err(|error| error.to_string())?.pem())
    }

    /// The authority whose certificate is in this file, perhaps among others, and whose private key
    /// is `key`.
    ///
    /// # Errors
    /// A message that describes the problem with the file; also when none of its certificates has
    /// this key.
    pub fn load(certificates: &Path, key: &str) -> Result<Self, String> {
        let key = read_key(key)?;
        let has_key = |certificate: X509Certificate<'_>| {
            *certificate.public_key().subject_public_key.data == *key.public_key_raw()
        };
        let certificate = chain(certificates)?
            .into_iter()
            .find(|der| parse(der).is_some_and(has_key));

        let file = certificates.display();
        let certificate =
            certificate.ok_or_else(|| format!("{file}: the key belongs to another certificate"))?;
        let issuer = Issuer::from_ca_cert_der(&certificate, key);
        Ok(Self(issuer.map_err(|error| format!("{file}: {error}"))?))
    }

    /// Makes the certificate (PEM) of a node with this key, good until then. Other nodes and
    /// clients find the node under `hosts`, names and addresses; nodes know it by its number.
    ///
    /// # Errors
    /// When a name cannot stand in a certificate, or this is no key.
    pub fn certify(
        &self,
        node: u64,
        hosts: &[String],
        key: &str,
        until: SystemTime,
    ) -> Result<String, String> {
        let mut certificate = basic(random()?, until);
        let name = node_name(node);
        certificate
            .distinguished_name
            .push(DnType::CommonName, name.clone());
        let names: Vec<String> = [name].iter().chain(hosts).cloned().collect();
        let names = CertificateParams::new(names).map_err(|error| error.to_string())?;
        certificate.subject_alt_names = names.subject_alt_names;
        certificate.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        certificate.extended_key_usages = vec![
            ExtendedKeyUsagePurpose::ServerAuth,
            ExtendedKeyUsagePurpose::ClientAuth,
        ];
        certificate.use_authority_key_identifier_extension = true;
        let made = certificate.signed_by(&read_key(key)?, &self.0);
        Ok(made.map_err(|error| error.to_string())?.pem())
    }
}

impl Authority {
    /// Makes the certificate (PEM) of a client with this key, good until then. It says who the
    /// client is by a URI, and by a common name where that fits.
    ///
    /// # Errors
    /// When the URI is no ASCII, or this is no key.
    pub fn certify_client(
        &self,
        uri: &str,
        name: &str,
        key: &str,
        until: SystemTime,
    ) -> Result<String, String> {
        let mut certificate = basic(random()?, until);
        if name.len() <= COMMON_NAME_BYTES_MAX {
            let names = &mut certificate.distinguished_name;
            names.push(DnType::CommonName, name);
        }
        let uri = uri
            .try_into()
            .map_err(|_| format!("{uri} is not a valid URI"))?;
        certificate.subject_alt_names = vec![SanType::URI(uri)];
        certificate.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        certificate.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        certificate.use_authority_key_identifier_extension = true;
        let made = certificate.signed_by(&read_key(key)?, &self.0);
        Ok(made.map_err(|error| error.to_string())?.pem())
    }
}

fn read_key(key: &str) -> Result<KeyPair, String> {
    KeyPair::from_pem(key).map_err(|error| format!("not a key: {error}"))
}

/// A certificate whose fields are still empty.
fn basic(serial: [u8; SERIAL_BYTES], until: SystemTime) -> CertificateParams {
    let mut certificate = CertificateParams::default();
    certificate.distinguished_name = rcgen::DistinguishedName::new();
    certificate.serial_number = Some(SerialNumber::from_slice(&serial));
    certificate.not_before = (SystemTime::now() - EARLIER).into();
    certificate.not_after = until.into();
    certificate
}

/// A serial number: no two certificates of an authority may have the same, also not two of one key.
fn random() -> Result<[u8; SERIAL_BYTES], String> {
    let mut bytes = [0; SERIAL_BYTES];
    rand::fill(&mut bytes).map_err(|_| "the system's random number generator failed".to_owned())?;
    // Positive, and of full length.
    bytes[0] = bytes[0] & 0x7f | 0x40;
    Ok(bytes)
}
