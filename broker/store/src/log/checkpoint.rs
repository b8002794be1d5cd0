//! The state of the stream at one point of it: what the records so far amount to, without the
//! entries themselves.
//!
//! Every segment begins with one, so that votes and purges outlive the segments they were written
//! in; dropping a segment from the list is how it is given back.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use millrace_model::GroupId;

use crate::log::record::{u32_at, u64_at};
use crate::log::{LogId, SegmentId};

/// What the records of one group amount to.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct GroupPoint {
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

/// No entry after `last` counts in the segments before `before`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Cut {
    pub(crate) before: SegmentId,
    pub(crate) last: Option<u64>,
}

impl GroupPoint {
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

    /// Forgets the cuts that no segment in `live` needs any more.
    fn forget_cuts(&mut self, live: &BTreeSet<SegmentId>) {
        let mut from = SegmentId(0);
        self.cuts.retain(|cut| {
            let reaches = std::mem::replace(&mut from, cut.before)..cut.before;
            live.range(reaches).next().is_some()
        });
    }

    /// Everything up to `upto`, which lies beyond what was purged, is gone.
    pub(crate) fn purge(&mut self, upto: LogId) {
        self.purged = Some(upto);
        if self.last.is_none_or(|last| last.index < upto.index) {
            self.last = Some(upto);
        }
    }
}

/// Bytes of a group in a checkpoint, beside its vote and cuts.
const GROUP_BYTES: usize = 12 + 3 * 17;
/// Bytes of a cut.
const CUT_BYTES: usize = 17;

/// What the records of the stream amount to.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Checkpoint {
    pub(crate) groups: BTreeMap<GroupId, GroupPoint>,
    /// The segments in use, the one being written included.
    pub(crate) live: BTreeSet<SegmentId>,
}

impl Checkpoint {
    /// Sets the segments in use.
    pub(crate) fn set_live(&mut self, live: BTreeSet<SegmentId>) {
        self.live = live;
        for group in self.groups.values_mut() {
            group.forget_cuts(&self.live);
        }
    }

    /// Bytes of [`Checkpoint::encode`], without doing it.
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
        for (group, point) in &self.groups {
            bytes.extend_from_slice(&group.0.to_le_bytes());
            // A vote is never empty, so a length of 0 means no vote.
            let vote = point.vote.as_deref().unwrap_or_default();
            put_len(&mut bytes, vote.len());
            bytes.extend_from_slice(vote);
            for id in [point.committed, point.purged, point.last] {
                put_id(&mut bytes, id);
            }
            put_len(&mut bytes, point.cuts.len());
            for cut in &point.cuts {
                bytes.extend_from_slice(&cut.before.0.to_le_bytes());
                bytes.push(u8::from(cut.last.is_some()));
                bytes.extend_from_slice(&cut.last.unwrap_or(0).to_le_bytes());
            }
        }
        debug_assert_eq!(
            bytes.len(),
            self.encoded_bytes(),
            "room for a checkpoint is reserved by its size"
        );
        bytes.into()
    }

    /// The checkpoint in `body`; `None` when it cannot be decoded. Its checksum was right, so
    /// another version wrote it.
    pub(crate) fn decode(body: &[u8]) -> Option<Self> {
        let mut rest = Rest(body);
        let live = (0..rest.u32()?)
            .map(|_| rest.u64().map(SegmentId))
            .collect::<Option<_>>()?;
        let mut groups = BTreeMap::new();
        for _ in 0..rest.u32()? {
            let group = GroupId(rest.u32()?);
            let vote = rest.u32()? as usize;
            let vote = rest.take(vote)?;
            let vote = (!vote.is_empty()).then(|| Bytes::copy_from_slice(vote));
            let (committed, purged, last) = (rest.id()?, rest.id()?, rest.id()?);
            let cuts = (0..rest.u32()?).map(|_| rest.cut());
            let cuts = cuts.collect::<Option<_>>()?;
            groups.insert(
                group,
                GroupPoint {
                    vote,
                    committed,
                    purged,
                    last,
                    cuts,
                },
            );
        }
        rest.0.is_empty().then_some(Self { groups, live })
    }
}

fn put_len(bytes: &mut Vec<u8>, len: usize) {
    bytes.extend_from_slice(
        &u32::try_from(len)
            .expect("fewer than 2^32 groups, segments or vote bytes")
            .to_le_bytes(),
    );
}

fn put_id(bytes: &mut Vec<u8>, id: Option<LogId>) {
    bytes.push(u8::from(id.is_some()));
    let id = id.unwrap_or(LogId::new(0, 0));
    bytes.extend_from_slice(&id.term.to_le_bytes());
    bytes.extend_from_slice(&id.index.to_le_bytes());
}

/// What is left to decode.
struct Rest<'a>(&'a [u8]);

impl<'a> Rest<'a> {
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
        let there = self.take(1)?[0] != 0;
        let id = LogId::new(self.u64()?, self.u64()?);
        Some(there.then_some(id))
    }

    fn cut(&mut self) -> Option<Cut> {
        let before = SegmentId(self.u64()?);
        let there = self.take(1)?[0] != 0;
        let last = self.u64()?;
        let last = there.then_some(last);
        Some(Cut { before, last })
    }
}
