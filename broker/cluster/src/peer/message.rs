//! The wire format of messages between nodes.
//!
//! A message is a length-prefixed binary head, followed by raw data. Log entry bodies and stored
//! events have the same bytes on the wire as in the log.

use std::io;

use bytes::{BufMut, Bytes, BytesMut};
use millrace_store::log::{LogEntry, LogId};
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, TransferLeaderRequest, VoteRequest,
    VoteResponse,
};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::raft::codec;
use crate::raft::types::{Position, TypeConfig, Vote};

/// The type of a request between nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum Verb {
    /// Entries or a heartbeat, as a single request.
    Append,
    /// Entries in a stream of appends, with responses in order.
    StreamAppend,
    /// A candidate asks for a vote.
    Vote,
    /// A candidate asks whether it would get the vote.
    PreVote,
    /// A leadership transfer.
    Transfer,
    /// The start of a snapshot: its group and vote.
    SnapshotBegin,
    /// An opaque chunk of a snapshot.
    SnapshotChunk,
    /// The end of a snapshot. The response follows its installation.
    SnapshotEnd,
    /// A forwarded client request.
    Request,
}

impl Verb {
    const ALL: [Self; 9] = [
        Self::Append,
        Self::StreamAppend,
        Self::Vote,
        Self::PreVote,
        Self::Transfer,
        Self::SnapshotBegin,
        Self::SnapshotChunk,
        Self::SnapshotEnd,
        Self::Request,
    ];

    /// The verb of this number, if there is one.
    pub(crate) fn of(number: u8) -> Option<Self> {
        Self::ALL.get(usize::from(number)).copied()
    }
}

/// A position on the wire: term and index.
type WirePosition = (u64, u64);

fn at(position: &Position) -> WirePosition {
    let LogId { term, index } = codec::to_log(position);
    (term, index)
}

fn position((term, index): WirePosition) -> Position {
    crate::raft::types::position(term, index)
}

/// A vote on the wire.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct WireVote {
    term: u64,
    node: u64,
    committed: bool,
}

impl From<&Vote> for WireVote {
    fn from(vote: &Vote) -> Self {
        let leader = vote.leader_id();
        Self {
            term: leader.term,
            node: leader.voted_for,
            committed: vote.is_committed(),
        }
    }
}

impl WireVote {
    /// The term of the vote.
    pub(crate) fn term(&self) -> u64 {
        self.term
    }
}

impl From<WireVote> for Vote {
    fn from(form: WireVote) -> Self {
        if form.committed {
            Self::new_committed(form.term, form.node)
        } else {
            Self::new(form.term, form.node)
        }
    }
}

/// Encodes a head with its length prefix. The rest of the message follows it.
pub(crate) fn head<T: Serialize>(head: &T) -> Bytes {
    let mut bytes = BytesMut::new();
    bytes.put_u32_le(0);
    let head = postcard::to_vec(head).expect("messages have a binary form");
    bytes.put_slice(&head);
    let length = u32::try_from(head.len()).expect("a head is far below 4 GiB");
    bytes[..4].copy_from_slice(&length.to_le_bytes());
    bytes.freeze()
}

/// Splits a message into its head and the bytes after the head.
///
/// # Errors
/// `InvalidData` for a malformed message.
pub(crate) fn open<T: DeserializeOwned>(body: &Bytes) -> io::Result<(T, Bytes)> {
    let (length, rest) = body.split_first_chunk().ok_or_else(|| invalid("cut"))?;
    let length = u32::from_le_bytes(*length) as usize;
    let head = rest.get(..length).ok_or_else(|| invalid("cut"))?;
    let head = postcard::from_bytes(head).map_err(|error| invalid(&error.to_string()))?;
    Ok((head, body.slice(4 + length..)))
}

/// Cuts `bytes` into pieces of these lengths, which must fill it.
///
/// # Errors
/// `InvalidData` when they do not.
pub(crate) fn cut(
    mut bytes: Bytes,
    lengths: impl IntoIterator<Item = u32>,
) -> io::Result<Vec<Bytes>> {
    let mut pieces = Vec::new();
    for length in lengths {
        if length as usize > bytes.len() {
            return Err(invalid("a length past the end"));
        }
        pieces.push(bytes.split_to(length as usize));
    }
    if bytes.is_empty() {
        Ok(pieces)
    } else {
        Err(invalid("trailing bytes"))
    }
}

fn invalid(reason: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("a message: {reason}"))
}

/// The length of a piece.
pub(crate) fn length(bytes: &Bytes) -> u32 {
    u32::try_from(bytes.len()).expect("limits keep events and entries far below 4 GiB")
}

/// The head of an append.
#[derive(Serialize, Deserialize)]
pub(crate) struct AppendHead {
    pub(crate) group: u32,
    /// The stream that the append belongs to. A new stream replaces the previous one.
    pub(crate) stream: u64,
    vote: WireVote,
    previous: Option<WirePosition>,
    committed: Option<WirePosition>,
    entries: Vec<EntryHead>,
}

/// An entry without its body.
#[derive(Serialize, Deserialize)]
struct EntryHead {
    term: u64,
    index: u64,
    tag: u8,
    length: u32,
}

/// Encodes an append as the parts of a frame.
pub(crate) fn append(
    group: u32,
    stream: u64,
    request: AppendEntriesRequest<TypeConfig>,
) -> Vec<Bytes> {
    let records = request.entries.into_iter().map(codec::to_record);
    let mut parts = vec![Bytes::new()];
    let mut entries = Vec::new();
    for record in records {
        entries.push(EntryHead {
            term: record.term,
            index: record.index,
            tag: record.tag,
            length: length(&record.body),
        });
        parts.push(record.body);
    }
    parts[0] = head(&AppendHead {
        group,
        stream,
        vote: (&request.vote).into(),
        previous: request.prev_log_id.as_ref().map(at),
        committed: request.leader_commit.as_ref().map(at),
        entries,
    });
    parts
}

/// Inverse of [`append`].
///
/// # Errors
/// `InvalidData` for a malformed append.
pub(crate) fn open_append(
    body: &Bytes,
) -> io::Result<(u32, u64, AppendEntriesRequest<TypeConfig>)> {
    let (head, bodies) = open::<AppendHead>(body)?;
    let bodies = cut(bodies, head.entries.iter().map(|entry| entry.length))?;
    let record = |(entry, body): (EntryHead, Bytes)| {
        codec::to_entry(LogEntry {
            term: entry.term,
            index: entry.index,
            tag: entry.tag,
            body,
        })
    };
    let entries = head.entries.into_iter().zip(bodies).map(record);
    let request = AppendEntriesRequest {
        vote: head.vote.into(),
        prev_log_id: head.previous.map(position),
        leader_commit: head.committed.map(position),
        entries: entries.collect::<io::Result<_>>()?,
    };
    Ok((head.group, head.stream, request))
}

/// The response to an append.
#[derive(Serialize, Deserialize)]
pub(crate) enum AppendReply {
    /// The follower's log matches up to this position.
    Matches(Option<WirePosition>),
    /// The follower's log lacks this position: try an earlier one.
    Conflict(WirePosition),
    /// There is a newer leader or candidate.
    HigherVote(WireVote),
}

impl From<&AppendResult<TypeConfig>> for AppendReply {
    fn from(result: &AppendResult<TypeConfig>) -> Self {
        match result {
            Ok(matches) => Self::Matches(matches.as_ref().map(at)),
            Err(AppendError::Conflict { log_id, .. }) => Self::Conflict(at(log_id)),
            Err(AppendError::HigherVote(vote)) => Self::HigherVote(vote.into()),
        }
    }
}

impl From<AppendReply> for AppendResult<TypeConfig> {
    fn from(reply: AppendReply) -> Self {
        match reply {
            AppendReply::Matches(matches) => Ok(matches.map(position)),
            AppendReply::Conflict(conflict) => Err(AppendError::Conflict {
                log_id: position(conflict),
                hint: None,
            }),
            AppendReply::HigherVote(vote) => Err(AppendError::HigherVote(vote.into())),
        }
    }
}

/// A vote or pre-vote request.
#[derive(Serialize, Deserialize)]
pub(crate) struct VoteForward {
    pub(crate) group: u32,
    vote: WireVote,
    last: Option<WirePosition>,
    transfer: bool,
}

impl VoteForward {
    pub(crate) fn new(group: u32, request: &VoteRequest<TypeConfig>) -> Self {
        Self {
            group,
            vote: (&request.vote).into(),
            last: request.last_log_id.as_ref().map(at),
            transfer: request.leadership_transfer_from.is_some(),
        }
    }

    /// The end of the candidate's log.
    pub(crate) fn last(&self) -> Option<Position> {
        self.last.map(position)
    }

    /// The request for a replica whose vote is `own`.
    ///
    /// A transfer overrides only the lease of the leader that ordered it. The message does not name
    /// that leader, but a term has only one, and its successor campaigns in the next term.
    pub(crate) fn request(self, own: Vote) -> VoteRequest<TypeConfig> {
        let is_next_term = self.vote.term.checked_sub(1) == Some(own.leader_id().term);
        let is_authorized = self.transfer && own.is_committed() && is_next_term;
        let mut request = VoteRequest::new(self.vote.into(), self.last());
        request.leadership_transfer_from = is_authorized.then_some(own);
        request
    }
}

/// The response to a vote or pre-vote request.
#[derive(Serialize, Deserialize)]
pub(crate) struct VoteAnswer {
    vote: WireVote,
    granted: bool,
    last: Option<WirePosition>,
}

impl From<&VoteResponse<TypeConfig>> for VoteAnswer {
    fn from(response: &VoteResponse<TypeConfig>) -> Self {
        Self {
            vote: (&response.vote).into(),
            granted: response.vote_granted,
            last: response.last_log_id.as_ref().map(at),
        }
    }
}

impl From<VoteAnswer> for VoteResponse<TypeConfig> {
    fn from(answer: VoteAnswer) -> Self {
        Self {
            vote: answer.vote.into(),
            vote_granted: answer.granted,
            last_log_id: answer.last.map(position),
        }
    }
}

/// A leadership transfer request.
#[derive(Serialize, Deserialize)]
pub(crate) struct TransferForward {
    pub(crate) group: u32,
    from: WireVote,
    to: u64,
    last: Option<WirePosition>,
}

impl TransferForward {
    pub(crate) fn new(group: u32, request: &TransferLeaderRequest<TypeConfig>) -> Self {
        Self {
            group,
            from: request.from_leader().into(),
            to: *request.to_node_id(),
            last: request.last_log_id().map(at),
        }
    }

    pub(crate) fn request(self) -> TransferLeaderRequest<TypeConfig> {
        TransferLeaderRequest::new(self.from.into(), self.to, self.last.map(position))
    }
}

/// The response to a leadership transfer. The target node logs the reason for a refusal.
#[derive(Serialize, Deserialize)]
pub(crate) enum TransferAnswer {
    /// The target starts an election.
    Accepted,
    /// The target's vote has changed.
    VoteChanged(WireVote, WireVote),
    /// The target does not have the whole log yet.
    NotFlushed(Option<WirePosition>, Option<WirePosition>),
}

type TransferResult = openraft::raft::TransferLeaderResponse<TypeConfig>;
type TransferError = openraft::raft::TransferLeaderError<TypeConfig>;

impl From<&TransferResult> for TransferAnswer {
    fn from(result: &TransferResult) -> Self {
        match result {
            Ok(()) => Self::Accepted,
            Err(TransferError::VoteChanged { expected, actual }) => {
                Self::VoteChanged(expected.into(), actual.into())
            }
            Err(TransferError::LogNotFlushed { expected, actual }) => {
                Self::NotFlushed(expected.as_ref().map(at), actual.as_ref().map(at))
            }
        }
    }
}

impl From<TransferAnswer> for TransferResult {
    fn from(answer: TransferAnswer) -> Self {
        match answer {
            TransferAnswer::Accepted => Ok(()),
            TransferAnswer::VoteChanged(expected, actual) => Err(TransferError::VoteChanged {
                expected: expected.into(),
                actual: actual.into(),
            }),
            TransferAnswer::NotFlushed(expected, actual) => Err(TransferError::LogNotFlushed {
                expected: expected.map(position),
                actual: actual.map(position),
            }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::types::Body;
    use openraft::{Entry, EntryPayload};

    #[test]
    fn every_verb_has_its_number() {
        for (number, verb) in (0..).zip(Verb::ALL) {
            assert_eq!((verb as u8, Verb::of(number)), (number, Some(verb)));
        }
    }

    #[test]
    fn a_transfer_overrides_only_the_leader_of_the_term_before() {
        let (earlier, leader) = (Vote::new_committed(3, 3), Vote::new_committed(4, 1));
        let received = |from, own| {
            let mut request = VoteRequest::new(Vote::new(5, 2), None);
            request.leadership_transfer_from = from;
            let request = VoteForward::new(1, &request).request(own);
            request.leadership_transfer_from
        };
        assert_eq!(received(Some(leader), leader), Some(leader));
        assert_eq!(received(None, leader), None);
        for other in [earlier, Vote::new(4, 3), Vote::new_committed(5, 3)] {
            assert_eq!(received(Some(leader), other), None, "{other}");
        }
    }

    #[test]
    fn an_append_comes_back_and_its_bodies_are_not_copied() {
        let body = Bytes::from(vec![b'x'; 1000]);
        let entry = |index, payload| Entry {
            log_id: position((3, index)),
            payload,
        };
        let request = || AppendEntriesRequest {
            vote: Vote::new_committed(3, 1),
            prev_log_id: Some(position((2, 6))),
            leader_commit: Some(position((2, 5))),
            entries: vec![
                entry(7, EntryPayload::Blank),
                entry(8, EntryPayload::Normal(Body(body.clone()))),
            ],
        };
        let parts = append(1, 9, request());
        assert_eq!(parts[2].as_ptr(), body.as_ptr());
        let wire = Bytes::from(parts.concat());
        let (group, stream, back) = open_append(&wire).expect("sound");
        assert_eq!((group, stream), (1, 9));
        assert_eq!(back.entries, request().entries);
        assert_eq!(
            (back.vote, back.prev_log_id, back.leader_commit),
            (
                request().vote,
                request().prev_log_id,
                request().leader_commit
            )
        );
        for cut in 0..wire.len() {
            assert!(open_append(&wire.slice(..cut)).is_err(), "cut at {cut}");
        }
        for at in 0..60 {
            let mut damaged = wire.to_vec();
            damaged[at] ^= 0xff;
            let _ = open_append(&damaged.into());
        }
    }
}
