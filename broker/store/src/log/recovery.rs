//! Recovers the log at startup: finds the live segments, verifies and replays them, and discards a
//! torn tail, which is a write that a crash interrupted.
//!
//! The *watermark* is a separate file whose [`Mark`] records how far the log was synced. It
//! distinguishes lost data from data that was never written.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::disk::{self, File, OpenOptions};
use crate::fault::{Damage, IoFault};
use crate::log::checkpoint::Checkpoint;
use crate::log::cursor::WriteCursor;
use crate::log::outline::{self, Outline, PendingOutlines};
use crate::log::replay::{Replay, ReplayedState, decode_checkpoint};
use crate::log::scan::{Scan, SyncProof, scan, scan_trailing};
use crate::log::sealed::SealedSegments;
use crate::log::segment::{SegmentFile, Spare, live_name, parse_live_name, random, sync_dir};
use crate::log::spares::{create_spare, free_name};
use crate::log::state::{LiveSegment, State};
use crate::log::tail::Tail;
use crate::log::watermark::{Mark, Watermark};
use crate::log::{LogError, LogOptions, SegmentId};

/// The minimum number of bytes that are zeroed at a torn tail.
const TORN_BYTES: u32 = 4096;

/// A log that was opened and is not yet running.
pub(crate) struct RecoveredLog {
    pub(crate) state: State,
    pub(crate) cursor: WriteCursor,
    /// Whether no log existed before.
    pub(crate) is_new: bool,
    /// The number of the next spare segment file.
    pub(crate) spare_number: u64,
}

/// The files in the log's folder.
#[derive(Default)]
struct Files {
    live: BTreeMap<SegmentId, PathBuf>,
    /// Unused segment files, named `*.free`, that can become new segments.
    spares: Vec<Spare>,
    spare_number: u64,
}

/// An exclusive lock on the log's directory, held through a lock file.
pub(crate) struct Lock(File);

impl Lock {
    /// Unlocks explicitly. Closing the file is not enough, because a child process that another
    /// thread is spawning briefly shares the descriptor.
    pub(crate) fn release(&self) {
        let _ = disk::flock(&self.0, rustix::fs::FlockOperation::Unlock);
    }
}

impl Drop for Lock {
    fn drop(&mut self) {
        self.release();
    }
}

pub(crate) const LOCK: &str = "lock";

/// Locks `dir`, creating it if necessary.
pub(crate) fn lock(dir: &Path) -> Result<Lock, LogError> {
    disk::create_dir_all(dir).map_err(IoFault::at("create", dir))?;
    let path = dir.join(LOCK);
    let file = OpenOptions::new()
        .create(true)
        .truncate(false)
        .write(true)
        .open(&path)
        .map_err(IoFault::at("open", &path))?;
    match disk::flock(&file, rustix::fs::FlockOperation::NonBlockingLockExclusive) {
        Ok(()) => Ok(Lock(file)),
        Err(rustix::io::Errno::WOULDBLOCK) => Err(LogError::InUse(dir.display().to_string())),
        Err(e) => Err(IoFault::at("lock", &path)(e).into()),
    }
}

/// Opens or creates the log in `dir`, which is locked.
pub(crate) fn open(dir: &Path, options: &LogOptions) -> Result<RecoveredLog, LogError> {
    // Receives and acks go on when the disk is full only if overwriting a segment needs no space.
    if disk::is_copy_on_write(dir)
        && let Err(error) = disk::disable_copy_on_write(dir)
    {
        tracing::warn!(dir = %dir.display(), %error, "cannot disable copy-on-write for the log");
    }

    let files = Files::find(dir, options)?;
    let (watermark, mark, is_new) = match Watermark::open(dir)? {
        Some((watermark, mark)) => {
            // Segment ids start at 1, so 0 means that the first segment was never completed.
            let is_new = mark.segment.0 == 0;
            (watermark, mark, is_new)
        }
        None => {
            let (watermark, mark) = create_watermark(dir, &files)?;
            (watermark, mark, true)
        }
    };

    let Some((last, scan)) = files.last_segment(&mark, options)? else {
        if !is_new {
            let missing = format!("{} and all segments before it", live_name(mark.segment));
            return Err(lost_error(&mark, &missing));
        }
        return create(dir, options, files, watermark, &mark);
    };

    // A crash may have come between the rename of the segment and the update of the watermark.
    sync_dir(dir)?;
    let mut recovered_log = replay(files, last, &scan, watermark, &mark, options)?;
    watermark_last_segment(&mut recovered_log.cursor, &mark)?;
    recovered_log.is_new = is_new && recovered_log.state.groups.is_empty();
    Ok(recovered_log)
}

/// Creates the watermark of a new log, with a random log id. Fails if segment files exist, because
/// their watermark was then lost.
fn create_watermark(dir: &Path, files: &Files) -> Result<(Watermark, Mark), LogError> {
    let spare_paths = files.spares.iter().map(|spare| &spare.path);
    if let Some(path) = files.live.values().chain(spare_paths).next() {
        let reason = format!("the file is missing, but {} exists", path.display());
        return Err(Damage::new(dir.join("watermark"), 0, reason).into());
    }
    let mark = Mark {
        log: random(),
        ..Mark::default()
    };
    let watermark = Watermark::create(dir, &mark)?;
    sync_dir(dir)?;
    Ok((watermark, mark))
}

/// Makes the watermark name the last segment before anything is acknowledged in it. Otherwise, the
/// loss of that segment would look like a crash during its creation.
fn watermark_last_segment(cursor: &mut WriteCursor, mark: &Mark) -> Result<(), IoFault> {
    if mark.segment == cursor.tail.file.id {
        return Ok(());
    }
    cursor
        .watermarked_groups
        .extend(cursor.checkpoint.groups.keys());
    cursor
        .watermark
        .set(&Mark::at_tail(&cursor.tail, &cursor.checkpoint))
}

/// Creates a log with one segment.
fn create(
    dir: &Path,
    options: &LogOptions,
    mut files: Files,
    mut watermark: Watermark,
    mark: &Mark,
) -> Result<RecoveredLog, LogError> {
    let spare = match files.spares.pop() {
        Some(spare) => spare,
        // `|| false` never asks to stop zeroing the file early.
        None => create_spare(dir, files.spare_number, options.first_bytes(), || false)?,
    };

    let id = SegmentId(mark.segment.0.max(files.highest_segment_id()) + 1);
    let checkpoint = Checkpoint {
        live: BTreeSet::from([id]),
        ..Checkpoint::default()
    };
    let tail = Tail::begin(&spare, id, mark.log, &checkpoint)?;
    sync_dir(dir)?;
    watermark.set(&Mark::at_tail(&tail, &checkpoint))?;

    let segments = BTreeMap::from([(id, LiveSegment::from_tail(&tail))]);
    let state = State::new(BTreeMap::new(), segments, files.spares, options);
    let cursor = WriteCursor {
        watermark,
        log_id: mark.log,
        watermarked_groups: BTreeSet::new(),
        checkpoint,
        tail,
        next_segment_id: id.0 + 1,
        outlines: PendingOutlines::default(),
    };
    Ok(RecoveredLog {
        state,
        cursor,
        is_new: true,
        spare_number: files.spare_number + 1,
    })
}

/// Rebuilds the state from the segments that the newest checkpoint lists. `last` is the last
/// segment.
fn replay(
    mut files: Files,
    last: SegmentFile,
    last_scan: &Scan,
    watermark: Watermark,
    mark: &Mark,
    options: &LogOptions,
) -> Result<RecoveredLog, LogError> {
    let next_segment_id = files.highest_segment_id().max(mark.segment.0) + 1;
    let checkpoint_record = last_scan
        .checkpoints()
        .next_back()
        .expect("the last segment has a checkpoint");
    let newest_checkpoint = decode_checkpoint(&last, checkpoint_record)?;

    let mut replay = Replay::default();
    let ids = newest_checkpoint.live.iter().filter(|id| **id != last.id);
    let opened_files = ids.map(|id| files.open_sealed(*id, &last, mark));
    let sealed = opened_files.collect::<Result<_, _>>()?;
    let SealedSegments {
        mut segments,
        unverified,
        mut damaged,
        outlines,
    } = SealedSegments::replay(
        sealed,
        options.sealed_bytes_read(last.size),
        options.opens_damaged,
        &mut replay,
    )?;

    if let Some(damage) = &last_scan.damage {
        damaged.insert(last.id, damage.clone());
    }
    replay.segment(&last, last_scan)?;
    let ReplayedState { groups, checkpoint } = replay.finish(&last)?;

    files.recycle_unlisted(&segments, &last, options)?;
    let mut tail = Tail::resume(Arc::new(last), last_scan.end, last_scan.has_end_record);
    tail.outline = Outline::from_scan(last_scan);
    segments.insert(tail.file.id, LiveSegment::from_tail(&tail));

    let watermarked_groups = mark.groups.iter().map(|(id, _)| *id).collect();
    let mut state = State::new(groups, segments, files.spares, options);
    state.unverified = unverified;
    state.damaged = damaged;
    let cursor = WriteCursor {
        watermark,
        log_id: mark.log,
        watermarked_groups,
        checkpoint,
        tail,
        next_segment_id,
        outlines,
    };
    Ok(RecoveredLog {
        state,
        cursor,
        is_new: false,
        spare_number: files.spare_number,
    })
}

impl Files {
    /// Lists the files in `dir`, and deletes those that are of no further use.
    fn find(dir: &Path, options: &LogOptions) -> Result<Self, LogError> {
        let mut files = Self {
            spare_number: 1,
            ..Self::default()
        };
        for entry in disk::read_dir(dir).map_err(IoFault::at("list", dir))? {
            let entry = entry.map_err(IoFault::at("list", dir))?;
            let path = entry.path();
            let name = entry.file_name().to_string_lossy().into_owned();
            if let Some(id) = parse_live_name(&name) {
                files.live.insert(id, path);
            } else if name.ends_with(".free") {
                files.spare_number = files.spare_number.max(parse_spare_number(&name) + 1);
                files.keep_or_delete_spare(path, options)?;
            } else if path
                .extension()
                .is_some_and(|extension| extension == outline::EXTENSION)
            {
                // Older releases leave the outline (a segment's index file) behind when they
                // recycle its segment.
                if !disk::exists(&path.with_extension("seg")) {
                    outline::remove(&path);
                }
            } else if name.ends_with(".new") {
                // A crash interrupted the creation of this file.
                disk::remove_file(&path).map_err(IoFault::at("remove", &path))?;
            }
        }
        Ok(files)
    }

    fn highest_segment_id(&self) -> u64 {
        self.live.keys().next_back().map_or(0, |id| id.0)
    }

    /// Keeps an unused file as a spare if it has a configured segment size, and deletes it
    /// otherwise. Even surplus spares stay: they may hold disk space that was reserved for moving
    /// data before the restart.
    fn keep_or_delete_spare(
        &mut self,
        path: PathBuf,
        options: &LogOptions,
    ) -> Result<(), LogError> {
        let bytes = disk::metadata(&path)
            .map_err(IoFault::at("inspect", &path))?
            .len();
        let sizes = [options.first_bytes(), options.segment_bytes];
        let size = sizes.into_iter().find(|size| u64::from(*size) == bytes);
        if let Some(size) = size {
            self.spares.push(Spare { path, size });
        } else {
            disk::remove_file(&path).map_err(IoFault::at("remove", &path))?;
        }
        Ok(())
    }

    /// Finds and verifies the last segment whose creation was completed, and discards its torn
    /// tail.
    fn last_segment(
        &self,
        mark: &Mark,
        options: &LogOptions,
    ) -> Result<Option<(SegmentFile, Scan)>, LogError> {
        for (id, path) in self.live.iter().rev() {
            let mut buffer = Vec::new();
            if let Some(file) = SegmentFile::open(path, *id)? {
                check_log_id(&file, mark)?;
                let mut scan = scan(&file, &mut buffer)?;
                if options.opens_damaged {
                    let was_synced = |offset| {
                        (mark.segment == file.id && mark.offset > offset)
                            || scan_trailing(&file, &buffer, offset).proof.is_some()
                    };
                    scan.pass_damaged_entries(&file, &buffer, was_synced);
                }
                if scan.checkpoints().next().is_some() {
                    let scan = cut_torn_tail(&file, scan, &buffer, mark)?;
                    return Ok(Some((file, scan)));
                }
            }

            // Nothing is acknowledged in a segment before the watermark names it.
            if mark.segment >= *id {
                return Err(Damage::new(path, 0, "the head of the segment cannot be read").into());
            }
        }
        Ok(None)
    }

    /// Opens a segment before the last.
    fn open_sealed(
        &self,
        id: SegmentId,
        last: &SegmentFile,
        mark: &Mark,
    ) -> Result<SegmentFile, LogError> {
        let folder = last
            .path
            .parent()
            .expect("a segment lies in the log's folder");
        let path = folder.join(live_name(id));
        if !self.live.contains_key(&id) {
            let reason = format!("the segment is missing; {} lists it", last.path.display());
            return Err(Damage::new(path, 0, reason).into());
        }
        let file = SegmentFile::open(&path, id)?
            .ok_or_else(|| Damage::new(&path, 0, "the head of the segment cannot be read"))?;
        check_log_id(&file, mark)?;
        Ok(file)
    }

    /// Turns the segment files that are not live into spares. They were either released, or created
    /// but never used.
    fn recycle_unlisted(
        &mut self,
        segments: &BTreeMap<SegmentId, LiveSegment>,
        last: &SegmentFile,
        options: &LogOptions,
    ) -> Result<(), LogError> {
        let live = std::mem::take(&mut self.live);
        for (id, path) in live {
            if segments.contains_key(&id) || id == last.id {
                continue;
            }
            outline::remove(&path);
            let spare_path = path.with_file_name(format!("{}.free", live_name(id)));
            disk::rename(&path, &spare_path).map_err(IoFault::at("recycle", &path))?;
            self.keep_or_delete_spare(spare_path, options)?;
        }
        Ok(())
    }
}

/// Returns the number in a spare's file name, or 0 if [`free_name`] did not produce the name.
fn parse_spare_number(file_name: &str) -> u64 {
    let digits = file_name.split('.').next().unwrap_or_default();
    let number = u64::from_str_radix(digits, 16).unwrap_or(0);
    if free_name(number) == file_name {
        number
    } else {
        0
    }
}

/// Checks that the segment and the watermark have the same random log id in their `log` fields.
fn check_log_id(file: &SegmentFile, mark: &Mark) -> Result<(), Damage> {
    if file.log == mark.log {
        return Ok(());
    }
    let reason = "the segment and the watermark belong to different logs";
    Err(Damage::new(&file.path, 0, reason))
}

/// Discards the data after the last valid record if it is a torn write. Fails if it is damage to
/// synced data.
fn cut_torn_tail(
    file: &SegmentFile,
    scan: Scan,
    buffer: &[u8],
    mark: &Mark,
) -> Result<Scan, LogError> {
    if mark.segment > file.id {
        return Err(lost_error(mark, &live_name(mark.segment)));
    }
    if !scan.has_end_record {
        erase_torn_records(file, &scan, buffer, mark)?;
    }
    // After a failed sync, the page cache may hold data that the disk lacks. Rewrite the records
    // that are not known to be synced, so that the following sync covers them.
    let unsynced_from = scan.synced.min(scan.end);
    let unsynced_records = &buffer[unsynced_from as usize..scan.end as usize];
    file.write_bytes_at(unsynced_records, unsynced_from)?;
    file.sync()?;
    Ok(scan)
}

/// Overwrites the torn tail with zeros. Fails if a later record or the watermark proves that it was
/// synced.
fn erase_torn_records(
    file: &SegmentFile,
    scan: &Scan,
    buffer: &[u8],
    mark: &Mark,
) -> Result<(), LogError> {
    let torn_at = scan.end;
    let trailing = scan_trailing(file, buffer, torn_at);
    if let Some(SyncProof { offset: at, synced }) = trailing.proof {
        let reason = format!(
            "{}, but the record at {at} shows that data before {synced} was synced",
            scan.reason
        );
        return Err(Damage::new(&file.path, torn_at.into(), reason).into());
    }
    if mark.segment == file.id && mark.offset > torn_at {
        let name = live_name(file.id);
        let missing = format!("{name} from offset {torn_at} ({})", scan.reason);
        return Err(lost_error(mark, &missing));
    }

    // Erase all trailing records. Otherwise one would become valid again if new records happened to
    // end exactly at its offset.
    let torn_end = trailing
        .end
        .max(torn_at.saturating_add(TORN_BYTES))
        .min(file.size);
    file.write_bytes_at(&vec![0; (torn_end - torn_at) as usize], torn_at)?;
    Ok(())
}

fn lost_error(mark: &Mark, missing: &str) -> LogError {
    let group_positions = mark.groups.iter().map(|(id, last)| match last {
        Some(last) => format!(
            "group {id} had reached entry {} of term {}",
            last.index, last.term
        ),
        None => format!("group {id} had voted"),
    });
    let mut progress = group_positions.collect::<Vec<_>>().join(", ");
    if progress.is_empty() {
        progress.push_str("no group had written");
    }
    LogError::Lost(format!(
        "{missing} is missing; the watermark shows that {} was synced up to offset {}; {progress}",
        live_name(mark.segment),
        mark.offset
    ))
}
