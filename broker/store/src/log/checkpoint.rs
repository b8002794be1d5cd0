//! Checkpoints: the state of the log at one position, without the entries themselves.
//!
//! Every segment begins with a checkpoint, so that votes and purges outlive the segments that hold
//! their records. A segment is released by writing a checkpoint that no longer lists it.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use millrace_model::GroupId;

use crate::log::record::{u32_at, u64_at};
use crate::log::{LogId, SegmentId};

/// One group's part of a checkpoint.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct GroupCheckpoint {
    pub(crate) vote: Option<Bytes>,
    pub(crate) committed: Option<LogId>,
    pub(crate) purged: Option<LogId>,
    /// The last entry, or `purged` when there is none.
    pub(crate) last: Option<LogId>,
    /// Truncations that removed entries from earlier segments. The segment with a truncation's
    /// record may be recycled before those segments. Ascending in `before` and in `last`.
    pub(crate) cuts: Vec<Cut>,
}

/// A truncation: in the segments before `before`, the entries after `last` are invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Cut {
    pub(crate) before: SegmentId,
    pub(crate) last: Option<u64>,
}

impl GroupCheckpoint {
    /// Applies a record in segment `at` that removes all entries after `last`.
    pub(crate) fn truncate(&mut self, last: Option<LogId>, at: SegmentId) {
        self.last = last;
        let cut = Cut {
            before: at,
            last: last.map(|last| last.index),
        };
        // Keep no cut that another cut covers. A `last` of `None` removes all entries, and sorts
        // first.
        self.cuts.retain(|earlier| earlier.last < cut.last);
        if self.cuts.last().is_none_or(|last| last.before < at) {
            self.cuts.push(cut);
        }
    }

    /// Applies a reset in segment `at`. Its cut hides the old entries of earlier segments.
    pub(crate) fn reset(&mut self, at: SegmentId) {
        *self = Self::default();
        self.truncate(None, at);
    }

    /// Removes the cuts that no longer affect any segment in `live`.
    fn forget_cuts(&mut self, live: &BTreeSet<SegmentId>) {
        // The segments before the previous cut are covered by that cut, which is stricter.
        let mut from = SegmentId(0);
        self.cuts.retain(|cut| {
            let affected_segments = std::mem::replace(&mut from, cut.before)..cut.before;
            live.range(affected_segments).next().is_some()
        });
    }

    /// Applies a purge up to `upto`, which must be beyond the previous purge.
    pub(crate) fn purge(&mut self, upto: LogId) {
        self.purged = Some(upto);
        if self.last.is_none_or(|last| last.index < upto.index) {
            self.last = Some(upto);
        }
    }
}

/// The encoded size of a group without its vote and cuts: its id, two lengths, and three log ids.
const GROUP_BYTES: usize = 3 * 4 + 3 * OPTIONAL_PAIR_BYTES;
/// The encoded size of a log id or a cut: two `u64` and a presence flag.
const OPTIONAL_PAIR_BYTES: usize = 17;

/// The state that results from all records up to one position in the log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Checkpoint {
    pub(crate) groups: BTreeMap<GroupId, GroupCheckpoint>,
    /// The segments in use, including the active segment.
    pub(crate) live: BTreeSet<SegmentId>,
}

impl Checkpoint {
    /// Sets the segments in use, and removes the cuts that affect none of them.
    pub(crate) fn set_live(&mut self, live: BTreeSet<SegmentId>) {
        self.live = live;
        for group in self.groups.values_mut() {
            group.forget_cuts(&self.live);
        }
    }

    /// Returns the length of [`Checkpoint::encode`]'s result without encoding.
    pub(crate) fn encoded_bytes(&self) -> usize {
        let group_bytes = self.groups.values().map(|group| {
            let vote_bytes = group.vote.as_ref().map_or(0, Bytes::len);
            GROUP_BYTES + vote_bytes + group.cuts.len() * OPTIONAL_PAIR_BYTES
        });
        2 * size_of::<u32>() + self.live.len() * size_of::<u64>() + group_bytes.sum::<usize>()
    }

    pub(crate) fn encode(&self) -> Bytes {
        let mut bytes = Vec::with_capacity(self.encoded_bytes());
        put_len(&mut bytes, self.live.len());
        for segment in &self.live {
            bytes.extend_from_slice(&segment.0.to_le_bytes());
        }

        put_len(&mut bytes, self.groups.len());
        for (group, saved) in &self.groups {
            bytes.extend_from_slice(&group.0.to_le_bytes());
            // A vote is never empty, so a length of 0 means no vote.
            let vote = saved.vote.as_deref().unwrap_or_default();
            put_len(&mut bytes, vote.len());
            bytes.extend_from_slice(vote);
            for id in [saved.committed, saved.purged, saved.last] {
                put_id(&mut bytes, id);
            }

            put_len(&mut bytes, saved.cuts.len());
            for cut in &saved.cuts {
                bytes.extend_from_slice(&cut.before.0.to_le_bytes());
                bytes.push(u8::from(cut.last.is_some()));
                bytes.extend_from_slice(&cut.last.unwrap_or(0).to_le_bytes());
            }
        }

        debug_assert_eq!(
            bytes.len(),
            self.encoded_bytes(),
            "space for a checkpoint is reserved by its size"
        );
        bytes.into()
    }

    /// Decodes `body`. The caller has verified its checksum, so `None` means that another version
    /// of the broker wrote it.
    pub(crate) fn decode(body: &[u8]) -> Option<Self> {
        let mut decoder = Decoder(body);
        let live = (0..decoder.u32()?)
            .map(|_| decoder.u64().map(SegmentId))
            .collect::<Option<_>>()?;
        let mut groups = BTreeMap::new();
        for _ in 0..decoder.u32()? {
            let group = GroupId(decoder.u32()?);
            groups.insert(group, decoder.group()?);
        }
        decoder.0.is_empty().then_some(Self { groups, live })
    }
}

fn put_len(bytes: &mut Vec<u8>, len: usize) {
    let len = u32::try_from(len).expect("fewer than 2^32 groups, segments or vote bytes");
    bytes.extend_from_slice(&len.to_le_bytes());
}

fn put_id(bytes: &mut Vec<u8>, id: Option<LogId>) {
    bytes.push(u8::from(id.is_some()));
    let id = id.unwrap_or(LogId::new(0, 0));
    bytes.extend_from_slice(&id.term.to_le_bytes());
    bytes.extend_from_slice(&id.index.to_le_bytes());
}

/// Reads fields from the front of the remaining bytes.
struct Decoder<'a>(&'a [u8]);

impl<'a> Decoder<'a> {
    fn take(&mut self, len: usize) -> Option<&'a [u8]> {
        let (taken, rest) = self.0.split_at_checked(len)?;
        self.0 = rest;
        Some(taken)
    }

    fn u32(&mut self) -> Option<u32> {
        self.take(4).map(|bytes| u32_at(bytes, 0))
    }

    fn u64(&mut self) -> Option<u64> {
        self.take(8).map(|bytes| u64_at(bytes, 0))
    }

    #[expect(clippy::option_option, reason = "the outer one is a decoding failure")]
    fn id(&mut self) -> Option<Option<LogId>> {
        let is_set = self.take(1)?[0] != 0;
        let id = LogId::new(self.u64()?, self.u64()?);
        Some(is_set.then_some(id))
    }

    fn group(&mut self) -> Option<GroupCheckpoint> {
        let vote_len = self.u32()? as usize;
        let vote = self.take(vote_len)?;
        Some(GroupCheckpoint {
            vote: (!vote.is_empty()).then(|| Bytes::copy_from_slice(vote)),
            committed: self.id()?,
            purged: self.id()?,
            last: self.id()?,
            cuts: (0..self.u32()?)
                .map(|_| self.cut())
                .collect::<Option<_>>()?,
        })
    }

    fn cut(&mut self) -> Option<Cut> {
        let before = SegmentId(self.u64()?);
        let is_set = self.take(1)?[0] != 0;
        let last = is_set.then_some(self.u64()?);
        Some(Cut { before, last })
    }
}
