//! Tokens: whoever sends one of them may use the broker.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, PoisonError, RwLock};

use aws_lc_rs::constant_time::verify_slices_are_equal;
use aws_lc_rs::digest::{Digest, SHA256, digest};

use crate::files::follow;

/// Shortest token, in bytes: 16 random letters and digits cannot be guessed.
const TOKEN_BYTES_MIN: usize = 16;

/// The tokens of a file, one a line; a line that begins with `#` is a comment. Only their digests
/// are kept.
pub struct Tokens {
    file: PathBuf,
    digests: RwLock<Vec<Digest>>,
}

impl Tokens {
    /// Reads the tokens of a file.
    ///
    /// # Errors
    /// What is wrong with the file, in words.
    pub fn load(file: &Path) -> Result<Self, String> {
        Ok(Self {
            digests: RwLock::new(read(file)?),
            file: file.to_owned(),
        })
    }

    /// Whether this is one of the tokens. How long that takes tells nothing about them.
    #[must_use]
    pub fn has(&self, token: &[u8]) -> bool {
        let own = digest(&SHA256, token);
        let digests = self.digests.read().unwrap_or_else(PoisonError::into_inner);
        let equal = |it: &Digest| verify_slices_are_equal(it.as_ref(), own.as_ref()).is_ok();
        digests.iter().filter(|it| equal(it)).count() > 0
    }

    /// Reads the file again whenever it changes. An invalid file changes nothing. `told` gets the
    /// result of each reload. Never ends.
    pub async fn follow(self: Arc<Self>, told: impl Fn(Result<(), String>)) {
        follow(&[&self.file], || {
            told(read(&self.file).map(|digests| {
                *self.digests.write().unwrap_or_else(PoisonError::into_inner) = digests;
            }));
        })
        .await;
    }
}

impl fmt::Debug for Tokens {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Tokens").field(&self.file).finish()
    }
}

fn read(file: &Path) -> Result<Vec<Digest>, String> {
    let wrong = |why: &dyn fmt::Display| format!("{}: {why}", file.display());
    let text = std::fs::read_to_string(file).map_err(|error| wrong(&error))?;
    let lines = text.lines().map(str::trim);
    let tokens = lines.filter(|line| !line.is_empty() && !line.starts_with('#'));
    let tokens: Vec<&str> = tokens.collect();
    if tokens.is_empty() {
        return Err(wrong(
            &"there is no token in this file: `openssl rand -hex 32` makes one",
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
        assert!(tokens.has(b"0123456789abcdef") && tokens.has(b"fedcba9876543210"));
        assert!(!tokens.has(b"") && !tokens.has(b"0123456789abcde"));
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
