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
    /// record may be recycled before those segments. Ascending in `before` and in `last`; a cut
    /// that another one covers is left out.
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
        let mut from = SegmentId(0);
        self.cuts.retain(|cut| {
            let reaches = std::mem::replace(&mut from, cut.before)..cut.before;
            live.range(reaches).next().is_some()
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

/// The encoded size of a group, excluding its vote and cuts.
const GROUP_BYTES: usize = 12 + 3 * 17;
const CUT_BYTES: usize = 17;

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
        let groups = self.groups.values();
        let groups = groups.map(|group| {
            let vote = group.vote.as_ref().map_or(0, Bytes::len);
            GROUP_BYTES + vote + group.cuts.len() * CUT_BYTES
        });
        8 + self.live.len() * 8 + groups.sum::<usize>()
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
            let vote = decoder.u32()? as usize;
            let vote = decoder.take(vote)?;
            let vote = (!vote.is_empty()).then(|| Bytes::copy_from_slice(vote));
            let (committed, purged, last) = (decoder.id()?, decoder.id()?, decoder.id()?);
            let cuts = (0..decoder.u32()?).map(|_| decoder.cut());
            let cuts = cuts.collect::<Option<_>>()?;
            groups.insert(
                group,
                GroupCheckpoint {
                    vote,
                    committed,
                    purged,
                    last,
                    cuts,
                },
            );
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

    fn cut(&mut self) -> Option<Cut> {
        let before = SegmentId(self.u64()?);
        let is_set = self.take(1)?[0] != 0;
        let last = self.u64()?;
        let last = is_set.then_some(last);
        Some(Cut { before, last })
    }
}
