//! The identity file, which ties a data directory to one node.
//!
//! **Invariants**: the incarnation is created with the data and never changes. A directory that
//! belongs to another node number or a newer broker, or has lost its log, is refused and never
//! written to. The file records the newest format that the directory may hold, which never
//! decreases.

use std::collections::BTreeMap;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use millrace_model::admin::health::Divergence;
use millrace_model::{Fault, FormatVersion, GroupId, base::version};
use millrace_store::disk::{self as fs, File};
use serde::{Deserialize, Serialize};

use crate::raft::fence::Dropped;
use crate::raft::types::{ClusterId, Incarnation, Member};

/// Name of the file in the data directory.
const FILE: &str = "identity";

/// The largest file that is read, in bytes. Each initial member takes a few hundred.
const FILE_BYTES_MAX: u64 = 64 * 1024;

/// The error message for a directory that the first release wrote.
const FIRST_RELEASE: &str = "\
a Millrace older than 0.1.0 wrote this directory, and this broker cannot read it. Nothing in it was \
changed. Copy its content into a new directory:
  1. Start the old broker on it, on other ports, without publishers and consumers:
       OLD-MILLRACE serve --data OLD-DIRECTORY --listen 127.0.0.1:7450 --peer-listen 127.0.0.1:7451
  2. Start this broker on an empty directory:
       millrace serve --data NEW-DIRECTORY
  3. Copy configuration, plugins, messages and parked events:
       millrace import --from http://127.0.0.1:7450";

/// The persistent identity of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Identity {
    format: FormatVersion,
    /// Its number.
    pub(crate) node: u64,
    /// Created at the first start. Distinguishes data directories with the same node number.
    pub(crate) incarnation: Incarnation,
    /// Set once the log and the tables exist. From then on, their absence is data loss.
    opened: bool,
    /// The cluster that it belongs to, once there is one.
    pub(crate) cluster: Option<ClusterId>,
    /// The initial members, if this node is one of them.
    pub(crate) founders: BTreeMap<u64, Member>,
    /// How many data groups the cluster was created with.
    pub(crate) data_groups: u32,
    /// Set for every format after 1, because the first release used those numbers differently.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    renumbered: bool,
    /// The replicas that this node has deleted. Since format 2.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) dropped: BTreeMap<GroupId, Dropped>,
    /// Whether `--join` has yet to finish. A node that was removed later must not join again.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_joining: bool,
    /// Whether a peer has proved that this directory is an older copy of the node's data.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_rolled_back: bool,
    /// The replicas that differ from others of their groups.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) divergences: BTreeMap<GroupId, Divergence>,
}

/// The identity and the path of its file.
#[derive(Debug)]
pub(crate) struct IdentityFile {
    path: PathBuf,
    identity: Identity,
}

impl IdentityFile {
    /// Reads the identity in `dir`, or creates one for `node`. `max` is the newest format that this
    /// broker reads. `groups` is the requested number of data groups, which applies until the node
    /// is in a cluster.
    ///
    /// # Errors
    /// A [`Fault`] with advice if the data is damaged, or belongs to another node or a newer
    /// broker.
    pub(crate) fn open(
        dir: &Path,
        node: u64,
        max: FormatVersion,
        groups: Option<u32>,
    ) -> Result<Self, Fault> {
        fs::create_dir_all(dir).map_err(|error| fault(dir, error))?;
        let path = dir.join(FILE);
        if let Some(identity) = read(&path, max)? {
            check(&path, &identity, node)?;
            let mut file = Self { path, identity };
            file.ask_groups(groups)?;
            return Ok(file);
        }

        if fs::exists(&dir.join("log")) || fs::exists(&dir.join("tables")) {
            let reason = "there is a log but no identity: the file was removed, or a restore was \
                 interrupted";
            return Err(damage(&path, reason));
        }

        let identity = Identity {
            format: FormatVersion::MIN,
            node,
            incarnation: Incarnation::new(),
            opened: false,
            cluster: None,
            founders: BTreeMap::new(),
            data_groups: groups.unwrap_or(1),
            renumbered: false,
            dropped: BTreeMap::new(),
            is_joining: false,
            is_rolled_back: false,
            divergences: BTreeMap::new(),
        };
        let mut file = Self { path, identity };
        file.write(file.identity.clone())?;
        Ok(file)
    }

    /// Writes the identity of a node that was restored from a backup: `own` is the only member of a
    /// new cluster. `version` is the newest format in the restored data.
    ///
    /// # Errors
    /// A [`Fault`] when the file cannot be written.
    pub(crate) fn restored(
        dir: &Path,
        node: u64,
        own: Member,
        version: FormatVersion,
        data_groups: u32,
    ) -> Result<(), Fault> {
        let incarnation = own.incarnation;
        let founders = BTreeMap::from([(node, own)]);
        let identity = Identity {
            format: version,
            node,
            incarnation,
            opened: true,
            cluster: Some(ClusterId::of(&founders)),
            founders,
            data_groups,
            renumbered: false,
            dropped: BTreeMap::new(),
            is_joining: false,
            is_rolled_back: false,
            divergences: BTreeMap::new(),
        };
        let path = dir.join(FILE);
        let mut file = Self {
            path,
            identity: identity.clone(),
        };
        file.write(identity)
    }

    /// Changes the number of data groups, unless the node is already in a cluster.
    fn ask_groups(&mut self, groups: Option<u32>) -> Result<(), Fault> {
        let present = self.identity.data_groups;
        match groups {
            Some(asked) if asked == present => Ok(()),
            None => Ok(()),
            Some(data_groups) if self.identity.cluster.is_none() => self.write(Identity {
                data_groups,
                ..self.identity.clone()
            }),
            Some(asked) => {
                tracing::warn!(
                    asked,
                    present,
                    "the cluster's number of data groups differs from --groups; using the stored \
                     number"
                );
                Ok(())
            }
        }
    }

    /// The stored identity.
    pub(crate) fn get(&self) -> &Identity {
        &self.identity
    }

    /// Whether this start or an earlier one finished creating and opening the log and the tables.
    pub(crate) fn was_opened(&self) -> bool {
        self.identity.opened
    }

    /// Records that the log and the tables exist. `is_new` means that the log was just created.
    ///
    /// # Errors
    /// A [`Fault`] if a cluster member had a log before: it is lost, along with the node's votes.
    pub(crate) fn opened(&mut self, is_new: bool) -> Result<(), Fault> {
        if !self.identity.opened {
            let identity = Identity {
                opened: true,
                ..self.identity.clone()
            };
            return self.write(identity);
        }
        if is_new && self.identity.cluster.is_some() {
            let reason = "the log of this node is gone, and its votes with it";
            return Err(damage(&self.path, reason));
        }
        Ok(())
    }

    /// Makes the node a member of `cluster`. `founders` is empty for a node that was added later.
    ///
    /// # Errors
    /// A [`Fault`] when it is a member of another cluster, or the file cannot be written.
    pub(crate) fn join(
        &mut self,
        cluster: ClusterId,
        founders: BTreeMap<u64, Member>,
    ) -> Result<(), Fault> {
        match self.identity.cluster {
            Some(present) if present == cluster => Ok(()),
            Some(present) => {
                let reason = format!("the node belongs to cluster {present}, not to {cluster}");
                Err(fault(&self.path, reason))
            }
            None => self.write(Identity {
                cluster: Some(cluster),
                founders,
                ..self.identity.clone()
            }),
        }
    }

    /// The newest format that the directory may hold.
    pub(crate) fn recorded(&self) -> FormatVersion {
        self.identity.format
    }

    /// Records that data in format `version` may arrive. Older brokers then refuse the directory.
    ///
    /// # Errors
    /// A [`Fault`] when the file cannot be written.
    pub(crate) fn record(&mut self, version: FormatVersion) -> Result<(), Fault> {
        if version <= self.identity.format {
            return Ok(());
        }
        self.write(Identity {
            format: version,
            ..self.identity.clone()
        })
    }

    /// Stores a change of the identity, unless it has no effect.
    pub(crate) fn update(&mut self, change: impl FnOnce(&mut Identity)) -> Result<(), Fault> {
        let mut identity = self.identity.clone();
        change(&mut identity);
        if identity == self.identity {
            return Ok(());
        }
        self.write(identity)
    }

    /// Writes a temporary file, syncs it, renames it, and syncs the directory: a crash leaves the
    /// old or the new file.
    fn write(&mut self, mut identity: Identity) -> Result<(), Fault> {
        identity.renumbered = identity.format > FormatVersion::MIN;
        let json = serde_json::to_string(&identity).map_err(|error| fault(&self.path, error))?;
        let text = format!("{json}\n{:08x}\n", crc32c::crc32c(json.as_bytes()));
        replace(&self.path, text.as_bytes()).map_err(|error| fault(&self.path, error))?;
        self.identity = identity;
        Ok(())
    }
}

/// Refuses a directory that may hold a format newer than `max`, or that the first release wrote.
/// Writes nothing.
///
/// # Errors
/// A [`Fault`] in these cases, after an unfinished restore, or if the identity cannot be read.
pub fn check_format(dir: &Path, max: FormatVersion) -> Result<(), Fault> {
    if millrace_store::disk::exists(&dir.join(RESTORE_MARKER)) {
        let reason = "a restore into it has not finished: run `millrace restore` again";
        return Err(Fault::new(&format!("open {}", dir.display()), reason));
    }
    stored(dir, max).map(drop)
}

/// The file that marks a data directory while a restore writes to it.
pub(crate) const RESTORE_MARKER: &str = "restoring";

/// The identity in `dir`, if there is one. Writes nothing.
pub(crate) fn stored(dir: &Path, max: FormatVersion) -> Result<Option<Identity>, Fault> {
    read(&dir.join(FILE), max)
}

fn replace(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let beside = path.with_extension("new");
    let mut file = File::create(&beside)?;
    file.write_all(bytes)?;
    file.sync_all()?;
    fs::rename(&beside, path)?;
    let dir = path.parent().unwrap_or(Path::new("."));
    File::open(dir)?.sync_all()
}

fn read(path: &Path, max: FormatVersion) -> Result<Option<Identity>, Fault> {
    let size = match fs::metadata(path) {
        Ok(metadata) => metadata.len(),
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(fault(path, error)),
    };
    if size > FILE_BYTES_MAX {
        return Err(fault(path, "it is not an identity file: too long"));
    }

    let text = fs::read_to_string(path).map_err(|error| fault(path, error))?;
    let mut lines = text.lines();
    let json = lines.next().unwrap_or("");
    let sum = lines.next().unwrap_or("");
    if sum != format!("{:08x}", crc32c::crc32c(json.as_bytes())) {
        return Err(damage(path, "it is damaged"));
    }

    let format = serde_json::from_str::<Format>(json).map_err(|error| fault(path, error))?;
    if format.is_of_first_release() {
        return Err(fault(path, FIRST_RELEASE));
    }
    if format.format > u32::from(max.0) {
        let reason = version::newer("the data", format.format, max);
        return Err(fault(path, reason));
    }
    let identity = serde_json::from_str(json).map_err(|error| fault(path, error))?;
    Ok(Some(identity))
}

/// The fields that identify the release that wrote the file.
#[derive(Deserialize)]
struct Format {
    format: u32,
    data_groups: Option<u32>,
    #[serde(default)]
    renumbered: bool,
}

impl Format {
    /// The first release wrote formats 1 to 4, and `data_groups` only with several groups, which
    /// needed its format 2.
    fn is_of_first_release(&self) -> bool {
        match self.format {
            1 => self.data_groups.is_none(),
            2..=4 => !self.renumbered,
            _ => false,
        }
    }
}

fn check(path: &Path, identity: &Identity, node: u64) -> Result<(), Fault> {
    if identity.node == node {
        return Ok(());
    }
    let reason = format!(
        "the directory holds the data of node {}, but this is node {node}: use another \
         directory, or start with --node {}",
        identity.node, identity.node
    );
    Err(fault(path, reason))
}

fn damage(path: &Path, reason: &str) -> Fault {
    Fault::damage(&path.display().to_string(), reason)
}

fn fault(path: &Path, reason: impl std::fmt::Display) -> Fault {
    Fault::new(&path.display().to_string(), reason)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    fn open(dir: &tempfile::TempDir, node: u64) -> Result<IdentityFile, Fault> {
        IdentityFile::open(dir.path(), node, FormatVersion::MAX, None)
    }

    fn message(result: Result<IdentityFile, Fault>) -> String {
        result.expect_err("refused").to_string()
    }

    #[test]
    fn an_identity_is_made_once_and_is_of_one_node_and_one_cluster() {
        let dir = millrace_tests::fast_temp_dir().expect("a directory");
        let mut file = open(&dir, 2).expect("new");
        let incarnation = file.get().incarnation;
        file.opened(true).expect("first start");
        let member = Member {
            address: "b:2".to_owned(),
            incarnation,
        };
        let founders = BTreeMap::from([(2, member)]);
        let cluster = ClusterId::of(&founders);
        file.join(cluster, founders).expect("joined");
        let mut again = open(&dir, 2).expect("there");
        assert_eq!(again.get(), file.get());
        let lost = again.opened(true).expect_err("the log is gone");
        assert!(lost.to_string().contains("gone"), "{lost}");
        let other = ClusterId::of(&BTreeMap::new());
        assert!(again.join(other, BTreeMap::new()).is_err());
        let wrong = message(open(&dir, 3));
        assert!(wrong.contains("data of node 2"), "{wrong}");
    }

    #[test]
    fn the_number_of_data_groups_is_open_until_there_is_a_cluster() {
        let dir = millrace_tests::fast_temp_dir().expect("a directory");
        let groups = |asked| {
            let file =
                IdentityFile::open(dir.path(), 1, FormatVersion::MAX, asked).expect("opened");
            file.get().data_groups
        };
        assert_eq!(groups(None), 1);
        assert_eq!((groups(Some(3)), groups(None), groups(Some(2))), (3, 3, 2));
        let mut file = IdentityFile::open(dir.path(), 1, FormatVersion::MAX, None).expect("opened");
        let cluster = ClusterId::of(&BTreeMap::new());
        file.join(cluster, BTreeMap::new()).expect("joined");
        assert_eq!((groups(Some(4)), groups(None)), (2, 2));
    }

    #[test]
    fn damage_a_newer_form_and_data_without_an_identity_are_refused() {
        let dir = millrace_tests::fast_temp_dir().expect("a directory");
        open(&dir, 1).expect("new");
        let path = dir.path().join(FILE);
        let text = fs::read_to_string(&path).expect("there");
        fs::write(&path, text.replacen("\"node\":1", "\"node\":7", 1)).expect("written");
        let damaged = message(open(&dir, 1));
        assert!(damaged.contains("damaged"), "{damaged}");
        let json = "{\"format\":99}";
        let newer = format!("{json}\n{:08x}\n", crc32c::crc32c(json.as_bytes()));
        fs::write(&path, newer).expect("written");
        let newer = message(open(&dir, 1));
        assert!(newer.contains("format 99"), "{newer}");
        fs::remove_file(&path).expect("removed");
        fs::create_dir(dir.path().join("log")).expect("made");
        let missing = message(open(&dir, 1));
        assert!(missing.contains("no identity"), "{missing}");
    }

    #[test]
    fn a_version_is_written_down_for_good_and_an_older_broker_touches_nothing() {
        let dir = millrace_tests::fast_temp_dir().expect("a directory");
        let mut file = open(&dir, 1).expect("new");
        assert_eq!(file.recorded(), FormatVersion(1));
        file.record(FormatVersion(2)).expect("written");
        file.record(FormatVersion(1)).expect("nothing to do");
        file.opened(true).expect("first start");
        let text = fs::read_to_string(dir.path().join(FILE)).expect("there");
        let older = message(IdentityFile::open(dir.path(), 1, FormatVersion(1), None));
        let says = "written by a newer broker (format 2); this one reads up to 1: start the newer broker, or restore a backup";
        assert!(older.contains(says), "{older}");
        assert_eq!(
            fs::read_to_string(dir.path().join(FILE)).expect("there"),
            text
        );
        assert!(check_format(dir.path(), FormatVersion(1)).is_err());
        let newer = IdentityFile::open(dir.path(), 1, FormatVersion(2), None);
        assert_eq!(newer.expect("newer").recorded(), FormatVersion(2));
    }
}
