//! Issues certificates for the nodes of a cluster, and for clients.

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

/// How far certificates are backdated, to allow for clock skew.
const BACKDATE: Duration = Duration::from_secs(3_600);

/// Longest common name that certificates may have (RFC 5280).
const COMMON_NAME_BYTES_MAX: usize = 64;

/// Bytes of a serial number.
const SERIAL_BYTES: usize = 16;

/// A certificate authority (CA) for a cluster's nodes, or for clients.
pub struct Authority(pub(crate) Issuer<'static, KeyPair>);

/// Generates a private key (P-256, PEM).
///
/// # Errors
/// When the system's random number generator failed.
pub fn new_key() -> Result<String, String> {
    let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(|error| error.to_string())?;
    Ok(key.serialize_pem())
}

impl Authority {
    /// Creates the self-signed certificate (PEM) of a new CA, valid until `until`.
    ///
    /// # Errors
    /// When `key` is not a valid private key.
    pub fn certificate(key: &str, until: SystemTime) -> Result<String, String> {
        let serial = random_serial()?;
        let mut certificate = base_params(serial, until);
        let name = format!("millrace cluster {}", HEXLOWER.encode(&serial[..4]));
        certificate
            .distinguished_name
            .push(DnType::CommonName, name);
        certificate.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        certificate.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let made = certificate.self_signed(&read_key(key)?);
        Ok(made.map_err(|error| error.to_string())?.pem())
    }

    /// Loads the CA whose private key is `key`. The file may contain other certificates too.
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

    /// Issues a node's certificate (PEM), valid until `until`. It names the node's number, and the
    /// host names and addresses in `hosts`.
    ///
    /// # Errors
    /// When a host is not valid in a certificate, or `key` is not a valid private key.
    pub fn certify(
        &self,
        node: u64,
        hosts: &[String],
        key: &str,
        until: SystemTime,
    ) -> Result<String, String> {
        let mut certificate = base_params(random_serial()?, until);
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
    /// Issues a client's certificate (PEM), valid until `until`. It identifies the client by a URI,
    /// and by a common name if that is short enough.
    ///
    /// # Errors
    /// When the URI is not ASCII, or `key` is not a valid private key.
    pub fn certify_client(
        &self,
        uri: &str,
        name: &str,
        key: &str,
        until: SystemTime,
    ) -> Result<String, String> {
        let mut certificate = base_params(random_serial()?, until);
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

/// Returns the parameters that all certificates share: the serial number and the validity period.
fn base_params(serial: [u8; SERIAL_BYTES], until: SystemTime) -> CertificateParams {
    let mut certificate = CertificateParams::default();
    certificate.distinguished_name = rcgen::DistinguishedName::new();
    certificate.serial_number = Some(SerialNumber::from_slice(&serial));
    certificate.not_before = (SystemTime::now() - BACKDATE).into();
    certificate.not_after = until.into();
    certificate
}

/// Returns a random serial number. It must be unique within a CA, even for the same key.
fn random_serial() -> Result<[u8; SERIAL_BYTES], String> {
    let mut bytes = [0; SERIAL_BYTES];
    rand::fill(&mut bytes).map_err(|_| "the system's random number generator failed".to_owned())?;
    // Positive, and of full length.
    bytes[0] = bytes[0] & 0x7f | 0x40;
    Ok(bytes)
}
