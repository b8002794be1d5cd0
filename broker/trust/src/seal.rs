//! Encrypts secrets at rest, so that the disk of a node does not reveal them.

use aws_lc_rs::aead::{AES_256_GCM_SIV, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};

/// Encrypts a secret deterministically. With this cipher, that reveals only whether two secrets are
/// equal.
#[must_use]
pub fn seal(key: &[u8; 32], secret: &[u8]) -> Vec<u8> {
    let mut bytes = secret.to_vec();
    let sealed = cipher(key).seal_in_place_append_tag(nonce(), Aad::empty(), &mut bytes);
    sealed.expect("a secret is short");
    bytes
}

/// Inverse of [`seal`]; `None` for bytes that another key has sealed, or that were changed.
#[must_use]
pub fn open(key: &[u8; 32], sealed: &[u8]) -> Option<Vec<u8>> {
    let mut bytes = sealed.to_vec();
    let secret = cipher(key).open_in_place(nonce(), Aad::empty(), &mut bytes);
    secret.ok().map(|secret| secret.to_vec())
}

fn cipher(key: &[u8; 32]) -> LessSafeKey {
    LessSafeKey::new(UnboundKey::new(&AES_256_GCM_SIV, key).expect("the key has its length"))
}

fn nonce() -> Nonce {
    Nonce::assume_unique_for_key([0; NONCE_LEN])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_same_key_opens_what_was_sealed() {
        let (key, other) = ([1; 32], [2; 32]);
        let sealed = seal(&key, b"a secret");
        assert!(!sealed.windows(6).any(|part| part == b"secret"));
        assert_eq!(sealed, seal(&key, b"a secret"));
        assert_eq!(open(&key, &sealed).as_deref(), Some(&b"a secret"[..]));
        assert_eq!((open(&other, &sealed), open(&key, b"")), (None, None));
        let mut changed = sealed;
        changed[0] ^= 1;
        assert_eq!(open(&key, &changed), None);
    }
}
