//! Bearer tokens, each of which grants access to the broker.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use aws_lc_rs::constant_time::verify_slices_are_equal;
use aws_lc_rs::digest::{Digest, SHA256, digest};
use aws_lc_rs::hmac;
use parking_lot::RwLock;

use crate::files::follow;
use crate::text;

/// Shortest token, in bytes: 16 random letters and digits cannot be guessed.
const TOKEN_BYTES_MIN: usize = 16;

/// The tokens of a file, one per line; a line that begins with `#` is a comment. Only their digests
/// are kept.
pub struct Tokens {
    file: PathBuf,
    current: RwLock<Numbered>,
}

/// The digests of the tokens, each with a number that no other token gets in this process.
#[derive(Default)]
struct Numbered {
    digests: Vec<(u64, Digest)>,
    last: u64,
}

impl Numbered {
    fn find(&self, presented: &Digest) -> Option<u64> {
        let equal =
            |digest: &Digest| verify_slices_are_equal(digest.as_ref(), presented.as_ref()).is_ok();
        // Compares all digests, also after a match.
        let matching = self.digests.iter().filter(|(_, digest)| equal(digest));
        matching.map(|(number, _)| *number).min()
    }

    /// Replaces the tokens, and returns the numbers of those that were removed.
    fn replace(&mut self, digests: Vec<Digest>) -> Vec<u64> {
        let mut numbered = Vec::with_capacity(digests.len());
        for digest in digests {
            self.last += 1;
            numbered.push((self.find(&digest).unwrap_or(self.last), digest));
        }
        let before = std::mem::replace(&mut self.digests, numbered);
        let removed = before
            .iter()
            .filter(|(_, digest)| self.find(digest).is_none());
        removed.map(|(number, _)| *number).collect()
    }
}

impl Tokens {
    /// Reads the tokens of a file.
    ///
    /// # Errors
    /// A message that describes the problem with the file.
    pub fn load(file: &Path) -> Result<Self, String> {
        let mut current = Numbered::default();
        current.replace(read(file)?);
        Ok(Self {
            current: RwLock::new(current),
            file: file.to_owned(),
        })
    }

    /// Returns the number of a token, if the file has it. The number is stable until the token is
    /// removed. The timing does not leak the tokens.
    #[must_use]
    pub fn find(&self, token: &[u8]) -> Option<u64> {
        let own = digest(&SHA256, token);
        let current = self.current.read();
        current.find(&own)
    }

    /// Signs a challenge with each token. Two nodes share a token if they get a common signature.
    #[must_use]
    pub fn sign(&self, challenge: &[u8]) -> Vec<[u8; 32]> {
        let current = self.current.read();
        let sign = |(_, token): &(u64, Digest)| {
            let tag = hmac::sign(
                &hmac::Key::new(hmac::HMAC_SHA256, token.as_ref()),
                challenge,
            );
            tag.as_ref().try_into().expect("SHA-256 has 32 bytes")
        };
        current.digests.iter().map(sign).collect()
    }

    /// Reloads the file whenever it changes. An invalid file is ignored. `on_reload` gets the
    /// result of each reload: the numbers of the removed tokens. Never returns.
    pub async fn follow(self: Arc<Self>, on_reload: impl Fn(Result<Vec<u64>, String>)) {
        follow(&[&self.file], || self.reload(), on_reload).await;
    }

    fn reload(&self) -> Result<Vec<u64>, String> {
        let digests = read(&self.file)?;
        let mut current = self.current.write();
        Ok(current.replace(digests))
    }
}

impl fmt::Debug for Tokens {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Tokens").field(&self.file).finish()
    }
}

fn read(file: &Path) -> Result<Vec<Digest>, String> {
    let wrong = |why: &dyn fmt::Display| format!("{}: {why}", file.display());
    let text = text::read(file)?;
    let lines = text.lines().map(str::trim);
    let tokens = lines.filter(|line| !line.is_empty() && !line.starts_with('#'));
    let tokens: Vec<&str> = tokens.collect();
    if tokens.is_empty() {
        return Err(wrong(
            &"there is no token in this file: generate one with `openssl rand -hex 32`",
        ));
    }
    let is_good = |token: &&str| {
        token.len() >= TOKEN_BYTES_MIN && token.bytes().all(|byte| byte.is_ascii_graphic())
    };
    if !tokens.iter().all(is_good) {
        let why = format!(
            "a token must have {TOKEN_BYTES_MIN} characters or more: ASCII, without spaces"
        );
        return Err(wrong(&why));
    }
    Ok(tokens
        .iter()
        .map(|token| digest(&SHA256, token.as_bytes()))
        .collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_has_one_token_a_line_and_short_ones_are_refused() {
        let file = std::env::temp_dir().join(format!("millrace-tokens-{}", std::process::id()));
        let load = |text: &str| {
            std::fs::write(&file, text).expect("written");
            Tokens::load(&file)
        };
        let tokens =
            load("# for the shop\n 0123456789abcdef \nfedcba9876543210\n").expect("two tokens");
        let has = |token: &str| tokens.find(token.as_bytes()).is_some();
        assert!(has("0123456789abcdef") && has("fedcba9876543210"));
        assert!(!has("") && !has("0123456789abcde"));
        for wrong in [
            "secret",
            "\n",
            "# a comment alone",
            "0123456789 abcdef",
            "0123456789abcdéf",
        ] {
            assert!(load(wrong).is_err(), "{wrong}");
        }
        std::fs::remove_file(&file).expect("removed");
    }
}
