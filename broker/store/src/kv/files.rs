//! What fjall's files hold beyond the live data. Its own `disk_space` omits files that it has
//! replaced but not yet deleted, and does not tell what a compaction would write.

#[cfg(not(simulation))]
use fjall::AbstractTree as _;

use super::Keyspace;

/// The share of dead bytes at which a compaction rewrites a file of values.
pub(crate) const STALE_SHARE: f32 = 0.33;

/// What the next compaction of a keyspace does with the values that are known to be dead.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Garbage {
    /// Dead bytes in the files that it deletes or rewrites.
    pub(crate) removable_bytes: u64,
    /// Live bytes in those files, which it must copy first.
    pub(crate) copied_bytes: u64,
    /// Dead bytes in files that are too full to be rewritten.
    pub(crate) staying_bytes: u64,
    /// The size of the files with keys and small values. It rewrites the live part.
    pub(crate) key_bytes: u64,
}

/// Inspects the files of a keyspace.
pub(crate) trait Files {
    /// Whether the directory has files that the keyspace no longer uses.
    fn has_replaced_files(&self) -> bool;

    /// The dead values that earlier compactions have found.
    fn garbage(&self) -> Garbage;
}

/// A simulated keyspace has no files.
#[cfg(simulation)]
impl Files for Keyspace {
    fn has_replaced_files(&self) -> bool {
        false
    }

    fn garbage(&self) -> Garbage {
        Garbage::default()
    }
}

#[cfg(not(simulation))]
impl Files for Keyspace {
    fn has_replaced_files(&self) -> bool {
        let files_in =
            |folder| std::fs::read_dir(self.path().join(folder)).map_or(0, Iterator::count);
        files_in("tables") + files_in("blobs") > self.table_count() + self.blob_file_count()
    }

    fn garbage(&self) -> Garbage {
        let version = self.tree.current_version();
        let mut garbage = Garbage {
            key_bytes: self
                .disk_space()
                .saturating_sub(version.blob_files.on_disk_size()),
            ..Garbage::default()
        };

        for (id, dead_values) in version.gc_stats().iter() {
            let Some(file) = version.blob_files.get(*id) else {
                continue;
            };

            // Only fjall's collections tell these sizes, so make some with this file alone.
            let mut files = empty_like(&*version.blob_files);
            files.insert(*id, file.clone());
            let mut stats = empty_like(version.gc_stats());
            stats.insert(*id, *dead_values);
            let file_bytes = files.on_disk_size();
            let dead_bytes = stats.stale_bytes();

            if dead_bytes as f32 / file_bytes as f32 >= STALE_SHARE {
                garbage.removable_bytes += dead_bytes;
                garbage.copied_bytes += file_bytes.saturating_sub(dead_bytes);
            } else {
                garbage.staying_bytes += dead_bytes;
            }
        }
        garbage
    }
}

/// Creates an empty value of a type that fjall does not export.
#[cfg(not(simulation))]
fn empty_like<T: Default>(_: &T) -> T {
    T::default()
}
