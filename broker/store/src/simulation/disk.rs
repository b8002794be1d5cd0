//! The subset of `std::fs` that the broker uses, implemented on simulated disks.

use std::io::{self, IoSlice, Read, Write};
use std::path::{Path, PathBuf};

use super::image::Content;
use super::{node_of, world};

/// An open file or directory.
#[derive(Debug)]
pub struct File {
    node: u64,
    /// The disk's number of crashes when the file was opened. A later crash invalidates the handle.
    epoch: u64,
    /// The file's number, or `None` for a directory.
    file: Option<u64>,
    /// The position for sequential reads and writes.
    at: usize,
}

/// How a file is opened.
#[derive(Debug, Default)]
pub struct OpenOptions {
    create: bool,
    truncate: bool,
}

/// The length of a file.
#[derive(Debug)]
pub struct Metadata(u64);

/// An entry of a directory.
#[derive(Debug)]
pub struct DirEntry(PathBuf);

fn missing() -> io::Error {
    io::Error::from(io::ErrorKind::NotFound)
}

#[allow(missing_docs, reason = "as in the standard library")]
impl OpenOptions {
    pub fn new() -> Self {
        Self::default()
    }

    pub fn read(&mut self, _: bool) -> &mut Self {
        self
    }

    pub fn write(&mut self, _: bool) -> &mut Self {
        self
    }

    pub fn create(&mut self, create: bool) -> &mut Self {
        self.create = create;
        self
    }

    pub fn truncate(&mut self, truncate: bool) -> &mut Self {
        self.truncate = truncate;
        self
    }

    pub fn custom_flags(&mut self, _: i32) -> &mut Self {
        self
    }

    pub fn open(&self, path: impl AsRef<Path>) -> io::Result<File> {
        let path = path.as_ref();
        let (mut world, node) = (world(), node_of(path));
        let disk = world.disk_for_path(path)?;
        let epoch = disk.epoch;
        let found = disk.image.names.get(path).copied();
        let file = match found {
            Some(file) => {
                if self.truncate {
                    let content = disk.image.files.get_mut(&file).ok_or_else(missing)?;
                    content.resize(0);
                }
                Some(file)
            }
            None if self.create => {
                let file = disk.image.create(path);
                world.count_change_or_crash(node)?;
                Some(file)
            }
            None if disk.image.folders.contains(path) => None,
            None => return Err(missing()),
        };
        let at = 0;
        Ok(File {
            node,
            epoch,
            file,
            at,
        })
    }
}

#[allow(missing_docs, reason = "as in the standard library")]
impl File {
    pub fn open(path: impl AsRef<Path>) -> io::Result<Self> {
        OpenOptions::new().open(path)
    }

    pub fn create(path: impl AsRef<Path>) -> io::Result<Self> {
        OpenOptions::new().create(true).truncate(true).open(path)
    }

    fn read_content<R>(&self, read_content: impl FnOnce(&Content) -> R) -> io::Result<R> {
        let mut world = world();
        let image = &mut world.disk_for_handle(self.node, self.epoch)?.image;
        let file = self.file.and_then(|file| image.files.get(&file));
        Ok(read_content(file.ok_or_else(missing)?))
    }

    /// Modifies the file, which counts as one change towards a scheduled crash.
    fn change(&self, change: impl FnOnce(&mut Content)) -> io::Result<()> {
        let mut world = world();
        let image = &mut world.disk_for_handle(self.node, self.epoch)?.image;
        let file = self.file.and_then(|file| image.files.get_mut(&file));
        change(file.ok_or_else(missing)?);
        world.count_change_or_crash(self.node)
    }

    pub fn read_at(&self, buffer: &mut [u8], at: u64) -> io::Result<usize> {
        let at = usize::try_from(at).map_err(io::Error::other)?;
        self.read_content(|content| content.read(buffer, at))
    }

    pub fn read_exact_at(&self, buffer: &mut [u8], at: u64) -> io::Result<()> {
        if self.read_at(buffer, at)? < buffer.len() {
            return Err(io::Error::from(io::ErrorKind::UnexpectedEof));
        }
        Ok(())
    }

    pub fn write_all_at(&self, bytes: &[u8], at: u64) -> io::Result<()> {
        let at = usize::try_from(at).map_err(io::Error::other)?;
        self.change(|content| content.write(bytes.to_vec(), at))
    }

    pub fn set_len(&self, len: u64) -> io::Result<()> {
        let len = usize::try_from(len).map_err(io::Error::other)?;
        self.change(|content| content.resize(len))
    }

    pub fn metadata(&self) -> io::Result<Metadata> {
        self.read_content(|content| Metadata(content.len() as u64))
    }

    /// Syncs the file or directory. A scheduled crash randomly happens before or after the sync
    /// takes effect.
    pub fn sync_all(&self) -> io::Result<()> {
        let mut world = world();
        // Whether the sync takes effect only after the point at which a scheduled crash strikes.
        let late = world.random() % 2 == 0;
        world.disk_for_handle(self.node, self.epoch)?;
        if late {
            world.count_change_or_crash(self.node)?;
        }
        let image = &mut world.disk_for_handle(self.node, self.epoch)?.image;
        match self.file {
            Some(file) => image.files.get_mut(&file).ok_or_else(missing)?.sync(),
            None => image.sync_names(),
        }
        if late {
            Ok(())
        } else {
            world.count_change_or_crash(self.node)
        }
    }

    pub fn sync_data(&self) -> io::Result<()> {
        self.sync_all()
    }
}

impl Write for File {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.write_all_at(bytes, self.at as u64)?;
        self.at += bytes.len();
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Read for File {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let len = self.read_at(buffer, self.at as u64)?;
        self.at += len;
        Ok(len)
    }
}

#[allow(missing_docs, reason = "as in the standard library")]
#[allow(clippy::len_without_is_empty, reason = "as in the standard library")]
impl Metadata {
    pub fn len(&self) -> u64 {
        self.0
    }
}

#[allow(missing_docs, reason = "as in the standard library")]
impl DirEntry {
    pub fn path(&self) -> PathBuf {
        self.0.clone()
    }

    pub fn file_name(&self) -> std::ffi::OsString {
        self.0.file_name().unwrap_or_default().to_os_string()
    }
}

/// As in the standard library.
pub fn create_dir_all(path: impl AsRef<Path>) -> io::Result<()> {
    let mut world = world();
    let disk = world.disk_for_path(path.as_ref())?;
    let ancestors = path.as_ref().ancestors().map(Path::to_path_buf);
    disk.image.folders.extend(ancestors);
    Ok(())
}

/// As in the standard library.
pub fn rename(from: impl AsRef<Path>, to: impl AsRef<Path>) -> io::Result<()> {
    let mut world = world();
    let disk = world.disk_for_path(from.as_ref())?;
    let renamed = disk.image.rename(from.as_ref(), to.as_ref());
    renamed.ok_or_else(missing)?;
    world.count_change_or_crash(node_of(from.as_ref()))
}

/// As in the standard library.
pub fn remove_file(path: impl AsRef<Path>) -> io::Result<()> {
    let mut world = world();
    let disk = world.disk_for_path(path.as_ref())?;
    disk.image.remove(path.as_ref()).ok_or_else(missing)?;
    world.count_change_or_crash(node_of(path.as_ref()))
}

/// As in the standard library, but atomic with respect to crashes.
pub(crate) fn remove_dir_all(path: impl AsRef<Path>) -> io::Result<()> {
    let path = path.as_ref();
    let mut world = world();
    let disk = world.disk_for_path(path)?;
    let files: Vec<_> = disk.image.names.keys().cloned().collect();
    for file in files.iter().filter(|file| file.starts_with(path)) {
        disk.image.remove(file).ok_or_else(missing)?;
    }
    disk.image
        .folders
        .retain(|folder| !folder.starts_with(path));
    disk.databases
        .retain(|database, _| !database.starts_with(path));
    world.count_change_or_crash(node_of(path))
}

/// As in the standard library.
pub fn metadata(path: impl AsRef<Path>) -> io::Result<Metadata> {
    File::open(path)?.metadata()
}

/// As in the standard library.
pub fn read_to_string(path: impl AsRef<Path>) -> io::Result<String> {
    let mut text = String::new();
    File::open(path)?.read_to_string(&mut text)?;
    Ok(text)
}

/// As in the standard library, in the order of names.
pub fn read_dir(path: impl AsRef<Path>) -> io::Result<impl Iterator<Item = io::Result<DirEntry>>> {
    let mut world = world();
    let disk = world.disk_for_path(path.as_ref())?;
    if !disk.image.folders.contains(path.as_ref()) {
        return Err(missing());
    }
    let names = disk.image.names.keys();
    let inside = names.filter(|name| name.parent() == Some(path.as_ref()));
    let entries: Vec<_> = inside.cloned().map(DirEntry).map(Ok).collect();
    Ok(entries.into_iter())
}

/// Returns whether a file or directory exists at `path`.
pub fn exists(path: &Path) -> bool {
    let mut world = world();
    let Ok(disk) = world.disk_for_path(path) else {
        return false;
    };
    disk.image.names.contains_key(path) || disk.image.folders.contains(path)
}

/// The simulated disk overwrites in place.
pub(crate) fn is_copy_on_write(_: &Path) -> bool {
    false
}

/// The simulated disk has no file attributes.
pub(crate) fn disable_copy_on_write(_: &Path) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

/// Same as [`File::read_at`], because all simulated data is in memory.
pub(crate) fn read_cached(file: &File, buffer: &mut [u8], at: u64) -> io::Result<usize> {
    file.read_at(buffer, at)
}

/// Always succeeds, because only one process uses a simulated disk.
pub(crate) fn flock(_: &File, _: rustix::fs::FlockOperation) -> rustix::io::Result<()> {
    Ok(())
}

/// Sets the file's length to `len`.
pub(crate) fn fallocate(
    file: &File,
    _: rustix::fs::FallocateFlags,
    _: u64,
    len: u64,
) -> rustix::io::Result<()> {
    file.set_len(len).map_err(|_| rustix::io::Errno::IO)
}

/// Writes all of `slices`.
pub(crate) fn pwritev(file: &File, slices: &[IoSlice<'_>], at: u64) -> rustix::io::Result<usize> {
    let mut bytes = Vec::new();
    slices
        .iter()
        .for_each(|slice| bytes.extend_from_slice(slice));
    let (len, at) = (
        bytes.len(),
        usize::try_from(at).expect("a file fits memory"),
    );
    let written = file.change(|content| content.write(bytes, at));
    written.map(|()| len).map_err(|_| rustix::io::Errno::IO)
}

/// The fields of `statvfs` that the broker reads.
pub(crate) struct FileSystemStats {
    pub(crate) f_bavail: u64,
    pub(crate) f_frsize: u64,
    pub(crate) f_blocks: u64,
}

/// Reports the free space that the harness has configured.
pub(crate) fn statvfs(path: &Path) -> rustix::io::Result<FileSystemStats> {
    let mut world = world();
    let disk = world
        .disk_for_path(path)
        .map_err(|_| rustix::io::Errno::IO)?;
    Ok(FileSystemStats {
        f_bavail: disk.free_bytes(),
        f_frsize: 1,
        f_blocks: 0,
    })
}
