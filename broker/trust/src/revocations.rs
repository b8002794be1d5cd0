//! Certificate revocation lists (CRLs) for client certificates.

use std::collections::HashSet;
use std::path::Path;
use std::time::{Duration, SystemTime};

use rcgen::{CertificateRevocationListParams, KeyIdMethod, RevokedCertParams, SerialNumber};
use rustls::pki_types::CertificateRevocationListDer;
use x509_parser::revocation_list::CertificateRevocationList;

use crate::certificate::{chain, id, parse};
use crate::{Authority, pem};

/// The validity that a list declares. It is not enforced: a list applies until it is replaced.
const VALIDITY: Duration = Duration::from_secs(3_650 * 24 * 3_600);

/// The lists of a file.
#[derive(Default)]
pub(crate) struct Revocations {
    /// The signed lists, in DER.
    pub(crate) lists: Vec<CertificateRevocationListDer<'static>>,
    /// The [`crate::Certificate::id`] of each revoked certificate.
    pub(crate) revoked: HashSet<String>,
}

impl Revocations {
    /// Reads a file (PEM).
    pub(crate) fn read(file: &Path) -> Result<Self, String> {
        let lists = pem::blocks::<CertificateRevocationListDer<'static>>(file)?;
        let mut revoked = HashSet::new();
        for list in &lists {
            let list = parsed(list)
                .ok_or_else(|| format!("{}: a revocation list is damaged", file.display()))?;
            let issuer = list.issuer().to_string();
            let entries = list.iter_revoked_certificates();
            revoked.extend(entries.map(|entry| id(&issuer, &entry.raw_serial_as_string())));
        }

        if lists.is_empty() {
            let file = file.display();
            return Err(format!("{file}: there is no revocation list in this file"));
        }
        Ok(Self { lists, revoked })
    }
}

fn parsed<'a>(list: &'a CertificateRevocationListDer<'_>) -> Option<CertificateRevocationList<'a>> {
    let (_, list) = x509_parser::parse_x509_crl(list.as_ref()).ok()?;
    Some(list)
}

impl Authority {
    /// Creates a revocation list (PEM) with the entries of the file `before`, if that exists, and
    /// the first certificate in each of `files`.
    ///
    /// # Errors
    /// A message that describes the problem with a file.
    pub fn revoke(&self, before: &Path, files: &[&Path]) -> Result<String, String> {
        let now = SystemTime::now();
        let mut revoked = if before.exists() {
            revoked_serials(before)?
        } else {
            Vec::new()
        };
        for file in files {
            let certificates = chain(file)?;
            let first = certificates.first().and_then(parse);
            let first = first.ok_or_else(|| format!("{}: not a certificate", file.display()))?;
            revoked.push((first.raw_serial().to_vec(), now));
        }

        let number = now.duration_since(SystemTime::UNIX_EPOCH);
        let list = CertificateRevocationListParams {
            this_update: now.into(),
            next_update: (now + VALIDITY).into(),
            crl_number: SerialNumber::from(number.unwrap_or_default().as_secs()),
            issuing_distribution_point: None,
            revoked_certs: revoked.into_iter().map(entry).collect(),
            key_identifier_method: KeyIdMethod::Sha256,
        };
        let list = list.signed_by(&self.0).and_then(|list| list.pem());
        list.map_err(|error| error.to_string())
    }
}

/// The serial numbers that the lists of a file revoke, each with the time of its revocation.
fn revoked_serials(file: &Path) -> Result<Vec<(Vec<u8>, SystemTime)>, String> {
    let lists = Revocations::read(file)?.lists;
    let lists = lists.iter().filter_map(parsed);
    let mut revoked = Vec::new();
    for list in lists {
        revoked.extend(list.iter_revoked_certificates().map(|entry| {
            let at = u64::try_from(entry.revocation_date.timestamp()).unwrap_or(0);
            let at = SystemTime::UNIX_EPOCH + Duration::from_secs(at);
            (entry.raw_serial().to_vec(), at)
        }));
    }
    Ok(revoked)
}

fn entry((serial, at): (Vec<u8>, SystemTime)) -> RevokedCertParams {
    RevokedCertParams {
        serial_number: SerialNumber::from(serial),
        revocation_time: at.into(),
        reason_code: None,
        invalidity_date: None,
    }
}
