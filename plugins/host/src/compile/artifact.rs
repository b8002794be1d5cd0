//! [`Seal`]: loads only compiled components that this node made and that are unmodified.
//!
//! The one module of the workspace that may use `unsafe`. wasmtime checks only the version, machine
//! and settings of a compiled component, and runs its code unchecked: a flipped byte would run as
//! well. So what is loaded here must be, byte for byte, what the compiler wrote. Three things
//! together ensure this.
//! - The folder and its files are private to the broker's user (`cache`), like the log and tables.
//! - Each file ends with a BLAKE3 tag over its name and its bytes, keyed by a secret that this node
//!   made and keeps in that folder. The name holds the component's digest and that of the engine
//!   with its settings, so a file can neither replace another nor outlive an engine. A file of
//!   another node, a truncated one and a modified one all fail the check.
//! - The tag is checked on the very bytes in memory that are then loaded: nothing is mapped from
//!   the file, so nothing that happens to it later, on disk or in the page cache, reaches the code.
//!
//! The tag is not in the replicated tables, because compiled components differ by node and engine.
//! It would be no safer there: the tables are in the same data directory, with the same
//! permissions. The user's cache (`shared`) follows the same three rules.
#![allow(unsafe_code)]

use wasmtime::Engine;
use wasmtime::component::Component;

/// Bytes of the tag at the end of a file.
pub(crate) const TAG_BYTES: usize = blake3::OUT_LEN;

/// The key that distinguishes this node's compiled components from all other files.
pub(crate) struct Seal {
    secret: [u8; blake3::KEY_LEN],
}

impl Seal {
    /// A seal with this secret.
    pub(crate) fn new(secret: [u8; blake3::KEY_LEN]) -> Self {
        Self { secret }
    }

    /// The tag of the compiler's output for the file `name`.
    pub(crate) fn tag(&self, name: &str, artifact: &[u8]) -> [u8; TAG_BYTES] {
        *self.hash(name, artifact).as_bytes()
    }

    /// Loads the component from the bytes of the file `name`. Returns `None` if the tag is wrong,
    /// and an error if the component exceeds the limits of `engine`.
    pub(crate) fn load(
        &self,
        engine: &Engine,
        name: &str,
        file: &[u8],
    ) -> Option<wasmtime::Result<Component>> {
        let artifact = self.verify(name, file)?;
        // SAFETY: the tag proves that this node's compiler wrote these bytes for this engine; see
        // the module documentation.
        Some(unsafe { Component::deserialize(engine, artifact) })
    }

    /// Returns the compiler's output in the bytes of the file `name`, if their tag is right.
    pub(crate) fn verify<'f>(&self, name: &str, file: &'f [u8]) -> Option<&'f [u8]> {
        let (artifact, tag) = file.split_at(file.len().checked_sub(TAG_BYTES)?);
        let tag: [u8; TAG_BYTES] = tag.try_into().ok()?;
        // This comparison runs in constant time.
        if self.hash(name, artifact) != blake3::Hash::from_bytes(tag) {
            return None;
        }
        Some(artifact)
    }

    /// Starts the tag of the file `name`, whose bytes are then added in pieces.
    pub(crate) fn tagger(&self, name: &str) -> blake3::Hasher {
        let mut hasher = blake3::Hasher::new_keyed(&self.secret);
        // A name contains no zero byte, so the hashed input is unambiguous.
        hasher.update(name.as_bytes()).update(&[0]);
        hasher
    }

    /// Derives a secret with which another process can seal the file `name`, and no other.
    pub(crate) fn delegate(&self, name: &str) -> [u8; blake3::KEY_LEN] {
        let material = self.tag(name, &[]);
        blake3::derive_key("millrace 2027-01 secret of one cache file", &material)
    }

    fn hash(&self, name: &str, artifact: &[u8]) -> blake3::Hash {
        self.tagger(name).update(artifact).finalize()
    }
}
