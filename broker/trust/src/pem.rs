//! Reads PEM files, and explains the usual mistakes in them.

use std::path::Path;

use rustls::pki_types::pem::{Error, PemObject};

use crate::text;

/// The first byte of DER: the tag of a sequence.
const DER_SEQUENCE: u8 = 0x30;

/// Reads a PEM file. Text outside its blocks may be in any 8-bit encoding.
///
/// # Errors
/// The file cannot be read, or is binary.
pub fn read(file: &Path) -> Result<String, String> {
    let name = file.display();
    let bytes = text::read_bytes(file)?;
    let pem = text::decode_lossy(&name, &bytes)?;
    let is_binary = matches!(bytes[..], [DER_SEQUENCE, ..]) && !pem.contains("-----BEGIN ");
    if is_binary {
        return Err(format!(
            "{name}: this is binary (DER or PKCS#12), not PEM: convert it with `openssl x509`, \
             `openssl pkey` or `openssl crl` and `-inform der`, or with `openssl pkcs12 -nodes`"
        ));
    }
    Ok(pem)
}

/// Reads a PEM file with a private key.
///
/// # Errors
/// Those of [`read`], and a key that needs a passphrase.
pub fn read_key(file: &Path) -> Result<String, String> {
    let pem = read(file)?;
    let mut labels = pem.lines().filter(|line| line.starts_with("-----BEGIN "));
    let has_plain_key =
        labels.any(|label| label.contains("PRIVATE KEY") && !label.contains("ENCRYPTED"));
    let is_encrypted = pem.contains("Proc-Type: 4,ENCRYPTED")
        || (!has_plain_key && pem.contains("-----BEGIN ENCRYPTED PRIVATE KEY"));
    if is_encrypted {
        return Err(format!(
            "{}: the key is encrypted with a passphrase: decrypt it with `openssl pkey -in FILE \
             -out NEW_FILE`",
            file.display()
        ));
    }
    Ok(pem)
}

/// All blocks of one type in a file.
pub(crate) fn blocks<T: PemObject>(file: &Path) -> Result<Vec<T>, String> {
    let blocks: Result<_, _> = T::pem_slice_iter(read(file)?.as_bytes()).collect();
    blocks.map_err(|error| damaged(file, &error))
}

/// Describes a syntax error. The library's own message may print the bytes of a key.
pub(crate) fn damaged(file: &Path, error: &Error) -> String {
    let why = match error {
        Error::MissingSectionEnd { .. } => "a PEM block has no -----END line: is the file cut off?",
        Error::IllegalSectionStart { .. } => {
            "a -----BEGIN line must end with five dashes and a line break"
        }
        Error::Base64Decode(_) => "a PEM block is damaged: it is not base64",
        _ => "this is not valid PEM",
    };
    format!("{}: {why}", file.display())
}
