//! [`Seal`]: loads compiled components, and only those that this node made and that nothing has
//! changed since.
//!
//! The one module of the workspace that may use `unsafe`. wasmtime checks only the version, machine
//! and settings of a compiled component, and runs its code unchecked: a flipped byte would run as
//! well. So what is loaded here must be, byte for byte, what the compiler wrote. Three things
//! together ensure this.
//! - The folder and its files belong to the user that the broker runs as and to nobody else
//!   (`cache`), as the log and the tables do.
//! - Each file ends with a BLAKE3 tag over its name and its bytes, keyed by a secret that this node
//!   made and keeps in that folder. The name holds the component's digest and that of the engine
//!   with its settings, so a file neither takes the place of another one nor outlives an engine; a
//!   file of another node, a cut one and a changed one have no right tag.
//! - The tag is checked on the very bytes in memory that are then loaded: nothing is mapped from
//!   the file, so nothing that happens to it later, on disk or in the page cache, reaches the code.
//!
//! The tag is not in the replicated tables: compiled components differ by node and engine, and the
//! tables lie in the same data directory under the same permissions, so whoever can change one can
//! change the other.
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

    /// The tag of what the compiler wrote to a file that is to be called `name`.
    pub(crate) fn tag(&self, name: &str, artifact: &[u8]) -> [u8; TAG_BYTES] {
        *self.hash(name, artifact).as_bytes()
    }

    /// The component in the bytes of the file `name`: `None` when they are not those that the
    /// compiler wrote, an error when the limits of `engine` do not allow it.
    pub(crate) fn load(
        &self,
        engine: &Engine,
        name: &str,
        file: &[u8],
    ) -> Option<wasmtime::Result<Component>> {
        let (artifact, tag) = file.split_at(file.len().checked_sub(TAG_BYTES)?);
        let tag: [u8; TAG_BYTES] = tag.try_into().ok()?;
        // The comparison takes as long for a wrong tag as for a right one.
        if self.hash(name, artifact) != blake3::Hash::from_bytes(tag) {
            return None;
        }
        // SAFETY: the tag says that these bytes are what this node's compiler wrote for this
        // engine; see above.
        Some(unsafe { Component::deserialize(engine, artifact) })
    }

    fn hash(&self, name: &str, artifact: &[u8]) -> blake3::Hash {
        let mut hasher = blake3::Hasher::new_keyed(&self.secret);
        // A name holds no zero byte, so no other name and artifact are the same bytes.
        hasher.update(name.as_bytes()).update(&[0]).update(artifact);
        hasher.finalize()
    }
}
