//! The wire format of frames, and reading and writing them.
//!
//! ```text
//! frame  = length of body: u32 | kind: u8 | request id: u64
//!        | crc32c of all before and of the body: u32 | body
//! ```
//! Numbers are big-endian. So a hello starts with a zero byte, which distinguishes it from a TLS
//! handshake.
//!
//! The length is checked against a limit before anything is allocated, and the buffer grows only as
//! data arrives, so a false length cannot exhaust memory. Large parts of a body are sent without
//! copying. Small parts are copied into one buffer, which is cheaper than writing them separately.

use std::collections::VecDeque;
use std::io::{self, IoSlice};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};

const HEADER_BYTES: usize = 17;

/// The offset of the checksum, which is the last field of the header.
const SUM_OFFSET: usize = HEADER_BYTES - 4;

/// The size limit of a frame's body: 65 MiB, which fits the largest plugin component and its
/// envelope.
pub const BODY_BYTES_MAX: usize = 65 << 20;

/// The size limit of a body during the handshake, in bytes.
pub(crate) const HELLO_BYTES_MAX: usize = 16 << 10;

/// Bytes of a body that are allocated before any of it has arrived.
const BODY_BYTES_AT_ONCE: usize = 256 << 10;

/// Parts of a body up to this size are copied together, in bytes.
const COPIED_BYTES_MAX: usize = 2 << 10;

/// The most buffers that one system call writes.
const SLICES_MAX: usize = 64;

/// The highest verb that a request may have.
pub const VERB_MAX: u8 = REQUEST - 1;

/// The wire number of a request is this value plus its verb.
const REQUEST: u8 = 0x80;

const _: () = assert!(HELLO_BYTES_MAX < BODY_BYTES_MAX);
const _: () = assert!(HELLO_BYTES_MAX < 1 << 24, "a hello begins with 0");
const _: () = assert!(BODY_BYTES_MAX < u32::MAX as usize);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// The client's first frame, which identifies it.
    Hello,
    /// Accepts a hello.
    Welcome,
    /// Refuses a hello, with the reason as text. The connection is then closed.
    Refused,
    /// The client's liveness check.
    Ping,
    /// The response to a ping.
    Pong,
    /// Cancels the request with the same id.
    Cancel,
    /// The response to the request with the same id.
    Reply,
    /// The request failed. The body is the reason, as text.
    Failed,
    /// The request was not accepted, because too many are in flight.
    Overloaded,
    /// A request. The application gives its verbs their meaning.
    Request(u8),
}

impl Kind {
    /// Every kind but requests, with its number on the wire.
    const NUMBERS: [(Self, u8); 9] = [
        (Self::Hello, 1),
        (Self::Welcome, 2),
        (Self::Refused, 3),
        (Self::Ping, 4),
        (Self::Pong, 5),
        (Self::Cancel, 6),
        (Self::Reply, 7),
        (Self::Failed, 8),
        (Self::Overloaded, 9),
    ];

    fn from_byte(byte: u8) -> Option<Self> {
        if byte >= REQUEST {
            return Some(Self::Request(byte - REQUEST));
        }
        let mut numbers = Self::NUMBERS.iter();
        let (kind, _) = numbers.find(|(_, number)| *number == byte)?;
        Some(*kind)
    }

    fn number(self) -> u8 {
        if let Self::Request(verb) = self {
            assert!(verb <= VERB_MAX, "unknown verb {verb}");
            return REQUEST + verb;
        }
        let mut numbers = Self::NUMBERS.iter();
        let (_, number) = numbers
            .find(|(kind, _)| *kind == self)
            .expect("every kind has a number");
        *number
    }
}

/// A received frame.
#[derive(Debug)]
pub(crate) struct Frame {
    pub(crate) kind: Kind,
    pub(crate) id: u64,
    pub(crate) body: Bytes,
}

/// A frame to send. Its body is the concatenation of `parts`.
#[derive(Debug)]
pub(crate) struct OutgoingFrame {
    pub(crate) kind: Kind,
    pub(crate) id: u64,
    pub(crate) parts: Vec<Bytes>,
}

impl OutgoingFrame {
    /// Creates a frame whose body has one part.
    pub(crate) fn new(kind: Kind, id: u64, body: impl Into<Bytes>) -> Self {
        let parts = vec![body.into()];
        Self { kind, id, parts }
    }

    /// Returns the length of the body.
    pub(crate) fn bytes(&self) -> usize {
        self.parts.iter().map(Bytes::len).sum()
    }

    fn header(&self) -> [u8; HEADER_BYTES] {
        let length = u32::try_from(self.bytes()).expect("senders keep bodies within the limit");
        let mut header = [0; HEADER_BYTES];
        let mut fields = &mut header[..];
        fields.put_u32(length);
        fields.put_u8(self.kind.number());
        fields.put_u64(self.id);
        let mut sum = crc32c::crc32c(&header[..SUM_OFFSET]);
        for part in &self.parts {
            sum = crc32c::crc32c_append(sum, part);
        }
        header[SUM_OFFSET..].copy_from_slice(&sum.to_be_bytes());
        header
    }
}

pub(crate) fn invalid(reason: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, reason.into())
}

/// Reads one frame whose body has at most `bytes_max` bytes. Returns `None` if the stream ends
/// between frames.
///
/// # Errors
/// `InvalidData` if the frame is malformed, too long or corrupt. Otherwise, the socket's error.
pub(crate) async fn read<R: AsyncRead + Unpin>(
    reader: &mut R,
    bytes_max: usize,
) -> io::Result<Option<Frame>> {
    let mut header = [0; HEADER_BYTES];
    if reader.read(&mut header[..1]).await? == 0 {
        return Ok(None);
    }
    reader.read_exact(&mut header[1..]).await?;
    let mut fields = &header[..];
    let length = fields.get_u32() as usize;
    let kind_byte = fields.get_u8();
    let id = fields.get_u64();
    let sum = fields.get_u32();
    let Some(kind) = Kind::from_byte(kind_byte) else {
        return Err(invalid(format!("unknown frame kind {kind_byte}")));
    };
    if length > bytes_max {
        let reason = format!("a frame of {length} bytes exceeds the limit of {bytes_max}");
        return Err(invalid(reason));
    }
    let body = read_body(reader, length).await?;
    let actual_sum = crc32c::crc32c_append(crc32c::crc32c(&header[..SUM_OFFSET]), &body);
    if actual_sum != sum {
        return Err(invalid("the checksum of a frame does not match"));
    }
    Ok(Some(Frame { kind, id, body }))
}

async fn read_body<R: AsyncRead + Unpin>(reader: &mut R, length: usize) -> io::Result<Bytes> {
    let mut body = BytesMut::with_capacity(length.min(BODY_BYTES_AT_ONCE));
    let mut rest = reader.take(length as u64);
    while body.len() < length {
        if rest.read_buf(&mut body).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
    Ok(body.freeze())
}

/// Encoded frames, as a queue of buffers for vectored writes.
#[derive(Default)]
pub(crate) struct WriteBuffer {
    parts: VecDeque<Bytes>,
    bytes: usize,
}

impl WriteBuffer {
    /// Adds a frame at the end.
    pub(crate) fn push(&mut self, frame: OutgoingFrame) {
        let is_small = |part: &Bytes| part.len() <= COPIED_BYTES_MAX;
        let small_parts = frame.parts.iter().filter(|part| is_small(part));
        let mut shared_buffer =
            BytesMut::with_capacity(HEADER_BYTES + small_parts.map(Bytes::len).sum::<usize>());
        shared_buffer.put_slice(&frame.header());
        for part in frame.parts {
            if is_small(&part) {
                shared_buffer.put_slice(&part);
            } else {
                self.add(shared_buffer.split().freeze());
                self.add(part);
            }
        }
        self.add(shared_buffer.freeze());
    }

    fn add(&mut self, part: Bytes) {
        if !part.is_empty() {
            self.bytes += part.len();
            self.parts.push_back(part);
        }
    }

    /// Writes some bytes, in one system call where the socket can. Returns how many are left.
    pub(crate) async fn write_some<W: AsyncWrite + Unpin>(
        &mut self,
        writer: &mut W,
    ) -> io::Result<usize> {
        if self.has_remaining() && writer.write_buf(self).await? == 0 {
            return Err(io::ErrorKind::WriteZero.into());
        }
        Ok(self.bytes)
    }
}

impl Buf for WriteBuffer {
    fn remaining(&self) -> usize {
        self.bytes
    }

    fn chunk(&self) -> &[u8] {
        self.parts.front().map_or(&[], |part| part)
    }

    fn chunks_vectored<'a>(&'a self, slices: &mut [IoSlice<'a>]) -> usize {
        let count_max = slices.len().min(SLICES_MAX);
        let mut count = 0;
        for (slice, part) in slices[..count_max].iter_mut().zip(&self.parts) {
            *slice = IoSlice::new(part);
            count += 1;
        }
        count
    }

    fn advance(&mut self, mut count: usize) {
        assert!(count <= self.bytes, "advanced beyond the buffered bytes");
        self.bytes -= count;
        while let Some(part) = self.parts.front_mut() {
            if count < part.len() {
                part.advance(count);
                return;
            }
            count -= part.len();
            self.parts.pop_front();
        }
    }
}

/// Writes and flushes one frame.
///
/// # Errors
/// The socket's error.
pub(crate) async fn write<W: AsyncWrite + Unpin>(
    writer: &mut W,
    frame: OutgoingFrame,
) -> io::Result<()> {
    let mut parts = WriteBuffer::default();
    parts.push(frame);
    while parts.write_some(writer).await? > 0 {}
    writer.flush().await
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn bytes(frame: OutgoingFrame) -> Vec<u8> {
        let mut bytes = Vec::new();
        write(&mut bytes, frame).await.expect("memory takes it");
        bytes
    }

    #[tokio::test]
    async fn a_frame_round_trips_and_damaged_or_oversized_frames_are_refused() {
        let parts = vec!["one".into(), Bytes::new(), "two".into()];
        let sent = OutgoingFrame {
            kind: Kind::Request(3),
            id: 7,
            parts,
        };
        let whole = bytes(sent).await;
        let frame = read(&mut &whole[..], 6).await.expect("sound").expect("one");
        assert_eq!(
            (frame.kind, frame.id, &frame.body[..]),
            (Kind::Request(3), 7, &b"onetwo"[..])
        );
        assert!(read(&mut &whole[..0], 6).await.expect("an end").is_none());
        assert!(read(&mut &whole[..], 5).await.is_err(), "too long");
        for cut in 1..whole.len() {
            assert!(read(&mut &whole[..cut], 6).await.is_err(), "cut at {cut}");
        }
        for at in 0..whole.len() {
            let mut damaged = whole.clone();
            damaged[at] ^= 0x01;
            assert!(read(&mut &damaged[..], 1 << 30).await.is_err(), "{at}");
        }
    }

    #[test]
    fn small_parts_share_a_buffer_and_large_ones_are_not_copied() {
        let large = Bytes::from(vec![1; COPIED_BYTES_MAX + 1]);
        let mut buffers = WriteBuffer::default();
        buffers.push(OutgoingFrame {
            kind: Kind::Reply,
            id: 1,
            parts: vec!["a".into(), "b".into(), large.clone(), "c".into()],
        });
        let lengths: Vec<_> = buffers.parts.iter().map(Bytes::len).collect();
        assert_eq!(lengths, [HEADER_BYTES + 2, large.len(), 1]);
        assert_eq!(buffers.parts[1].as_ptr(), large.as_ptr());
    }

    #[test]
    fn every_number_is_one_kind_or_none() {
        let kinds = (0..=u8::MAX).filter_map(|byte| Some((byte, Kind::from_byte(byte)?)));
        let kinds: Vec<_> = kinds.collect();
        assert_eq!(kinds.len(), Kind::NUMBERS.len() + usize::from(VERB_MAX) + 1);
        for (byte, kind) in kinds {
            assert_eq!(kind.number(), byte);
        }
    }

    #[tokio::test]
    async fn a_false_length_allocates_only_for_the_received_bytes() {
        let mut header = vec![0xff, 0xff, 0xff, 0xff, Kind::Request(0).number()];
        header.extend([0; 12]);
        let error = read(&mut &header[..], BODY_BYTES_MAX).await;
        assert_eq!(error.expect_err("cut").kind(), io::ErrorKind::InvalidData);
        header[..4].copy_from_slice(&(40_u32 << 20).to_be_bytes());
        let error = read(&mut &header[..], BODY_BYTES_MAX).await;
        assert_eq!(error.expect_err("cut").kind(), io::ErrorKind::UnexpectedEof);
    }
}
