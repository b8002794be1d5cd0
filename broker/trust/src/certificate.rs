//! Reads certificates and keys from PEM files, and extracts the fields of a certificate.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::path::Path;
use std::sync::Arc;
use std::time::SystemTime;

use rustls::crypto::aws_lc_rs;
use rustls::pki_types::pem::{Error as PemError, PemObject as _};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::ParsedCertificate;
use rustls::sign::CertifiedKey;
use rustls::{Error, RootCertStore};
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::GeneralName;
use x509_parser::x509::X509Version;

use crate::pem;

/// The fields of a certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Certificate {
    /// Its DNS names and IP addresses.
    pub names: Vec<String>,
    /// Its URI names.
    pub uris: Vec<String>,
    /// The common name of the subject, if there is exactly one.
    pub common_name: Option<String>,
    /// The subject: the owner of the certificate.
    pub subject: String,
    /// The issuer: the CA that signed the certificate.
    pub issuer: String,
    /// A unique id: the issuer and the serial number.
    pub id: String,
    /// The start of its validity, in seconds since 1970.
    pub begins: u64,
    /// The end of its validity, in seconds since 1970.
    pub expires: u64,
}

impl Certificate {
    /// Whether it is a node's certificate.
    #[must_use]
    pub fn is_of_node(&self) -> bool {
        self.names.iter().any(|name| node(name).is_some())
    }
}

/// Reads the fields of each certificate in a file.
///
/// # Errors
/// A message that names the file and its problem.
pub fn certificates(file: &Path) -> Result<Vec<Certificate>, String> {
    let certificates = chain(file)?.iter().map(read).collect::<Option<_>>();
    certificates.ok_or_else(|| format!("{}: a certificate cannot be read", file.display()))
}

/// Reads the certificates of a file, which must have at least one.
pub(crate) fn chain(file: &Path) -> Result<Vec<CertificateDer<'static>>, String> {
    let chain = pem::blocks::<CertificateDer<'static>>(file)?;
    if chain.is_empty() {
        let file = file.display();
        return Err(format!(
            "{file}: there is no certificate in this file (PEM)"
        ));
    }
    Ok(chain)
}

/// Reads the certificates of a file as trust anchors.
pub(crate) fn roots(file: &Path) -> Result<Arc<RootCertStore>, String> {
    let mut roots = RootCertStore::empty();
    if roots.add_parsable_certificates(chain(file)?).0 == 0 {
        let file = file.display();
        return Err(format!("{file}: no certificate in this file can be used"));
    }
    Ok(Arc::new(roots))
}

/// Reads the private key of a file.
pub(crate) fn key(file: &Path) -> Result<PrivateKeyDer<'static>, String> {
    let key = PrivateKeyDer::from_pem_slice(pem::read_key(file)?.as_bytes());
    key.map_err(|error| match error {
        PemError::NoItemsFound => {
            let file = file.display();
            format!("{file}: there is no private key in this file (PEM)")
        }
        error => pem::damaged(file, &error),
    })
}

/// A certificate chain and the key of its first certificate. An error names the file at fault.
pub(crate) fn identity(
    certificate_file: &Path,
    key_file: &Path,
) -> Result<(Vec<CertificateDer<'static>>, PrivateKeyDer<'static>), String> {
    let chain = chain(certificate_file)?;
    let key = key(key_file)?;
    let name = certificate_file.display();
    let key_name = key_file.display();

    if parse(&chain[0]).is_some_and(|certificate| certificate.version() == X509Version::V1) {
        return Err(format!(
            "{name}: the certificate is X.509 version 1: reissue it with a subjectAltName \
             extension (`openssl x509 -req -extfile FILE`)"
        ));
    }
    ParsedCertificate::try_from(&chain[0])
        .map_err(|error| format!("{name}: the certificate cannot be used: {error}"))?;

    let provider = aws_lc_rs::default_provider();
    match CertifiedKey::from_der(chain.clone(), key.clone_key(), &provider) {
        Ok(_) => Ok((chain, key)),
        Err(Error::InconsistentKeys(_)) => Err(format!(
            "{key_name}: the key does not belong to the first certificate of {name}"
        )),
        Err(error) => Err(format!("{key_name}: the key cannot be used: {error}")),
    }
}

/// Returns the earliest expiry in a chain. Ignores certificates that cannot be parsed.
pub(crate) fn expires(chain: &[CertificateDer<'_>]) -> Option<u64> {
    chain
        .iter()
        .filter_map(read)
        .map(|certificate| certificate.expires)
        .min()
}

/// Refuses to replace a valid certificate by one from `file` that is not valid now.
pub(crate) fn check_replacement(
    file: &Path,
    old: Option<&Certificate>,
    new: Option<&Certificate>,
) -> Result<(), String> {
    let now = SystemTime::UNIX_EPOCH
        .elapsed()
        .unwrap_or_default()
        .as_secs();
    let problem = |certificate: &Certificate| {
        if certificate.expires < now {
            Some("has expired: renew it")
        } else if certificate.begins > now {
            Some("is not valid yet: it will be used once it is")
        } else {
            None
        }
    };

    match (old.and_then(problem), new.and_then(problem)) {
        (None, Some(reason)) => Err(format!("{}: the certificate {reason}", file.display())),
        _ => Ok(()),
    }
}

/// The name of a node in its certificate.
pub(crate) fn node_name(node: u64) -> String {
    format!("node-{node}.millrace")
}

/// Returns the node numbers that a certificate names.
pub(crate) fn nodes(certificate: &CertificateDer<'_>) -> Vec<u64> {
    let names = read(certificate).map_or_else(Vec::new, |certificate| certificate.names);
    names.iter().filter_map(|name| node(name)).collect()
}

/// Parses the node number from a name in a certificate.
fn node(name: &str) -> Option<u64> {
    let node = name.strip_prefix("node-")?.strip_suffix(".millrace")?;
    let node = node.parse().ok()?;
    // Only the canonical spelling of the number is accepted.
    (node_name(node) == name).then_some(node)
}

/// The fields of a certificate, if it can be parsed.
pub(crate) fn read(der: &CertificateDer<'_>) -> Option<Certificate> {
    Some(fields(&parse(der)?))
}

pub(crate) fn parse<'a>(der: &'a CertificateDer<'_>) -> Option<X509Certificate<'a>> {
    let (_, certificate) = x509_parser::parse_x509_certificate(der).ok()?;
    Some(certificate)
}

/// The unique id of a certificate: the issuer and the serial number.
pub(crate) fn id(issuer: &str, serial: &str) -> String {
    format!("{issuer} {serial}")
}

fn fields(certificate: &X509Certificate<'_>) -> Certificate {
    let names = certificate.subject_alternative_name().ok().flatten();
    let names = names.map_or(&[][..], |names| &names.value.general_names);
    let uris = names.iter().filter_map(|name| match name {
        GeneralName::URI(uri) => Some((*uri).to_owned()),
        _ => None,
    });

    let mut common_names = certificate.subject().iter_common_name();
    let common_name = match (common_names.next(), common_names.next()) {
        (Some(name), None) => name.as_str().ok().map(str::to_owned),
        _ => None,
    };

    let validity = certificate.validity();
    let issuer = certificate.issuer().to_string();
    let seconds = |time: i64| u64::try_from(time).unwrap_or(0);
    Certificate {
        names: names.iter().filter_map(name).collect(),
        uris: uris.collect(),
        common_name,
        subject: certificate.subject().to_string(),
        id: id(&issuer, &certificate.raw_serial_as_string()),
        issuer,
        begins: seconds(validity.not_before.timestamp()),
        expires: seconds(validity.not_after.timestamp()),
    }
}

/// A DNS name or an IP address as text; `None` for any other kind of name.
fn name(name: &GeneralName<'_>) -> Option<String> {
    match name {
        GeneralName::DNSName(name) => Some((*name).to_owned()),
        GeneralName::IPAddress(bytes) => ip_address(bytes).map(|address| address.to_string()),
        _ => None,
    }
}

fn ip_address(bytes: &[u8]) -> Option<IpAddr> {
    if let Ok(octets) = <[u8; 4]>::try_from(bytes) {
        return Some(Ipv4Addr::from(octets).into());
    }
    let octets = <[u8; 16]>::try_from(bytes).ok()?;
    Some(Ipv6Addr::from(octets).into())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn valid_in(first_year: i32, last_year: i32) -> Option<Certificate> {
        let mut params = rcgen::CertificateParams::default();
        params.not_before = rcgen::date_time_ymd(first_year, 1, 1);
        params.not_after = rcgen::date_time_ymd(last_year, 1, 1);
        let key = rcgen::KeyPair::generate().expect("a key");
        read(params.self_signed(&key).expect("a certificate").der())
    }

    #[test]
    fn only_a_valid_certificate_replaces_a_valid_one() {
        let valid = valid_in(2000, 3000);
        let replaces = |new: Option<Certificate>| {
            check_replacement(Path::new("tls.pem"), valid.as_ref(), new.as_ref()).is_ok()
        };

        assert!(replaces(valid_in(2001, 3001)));
        assert!(!replaces(valid_in(2000, 2001)));
        assert!(!replaces(valid_in(3000, 3001)));
    }
}
