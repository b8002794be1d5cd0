//! [`Input`]: feeds an encoded body to its decoder in chunks of limited size.

use std::io::{self, BufRead, Read};

use bytes::{Buf as _, Bytes};

/// The input of one decoding step, in bytes. A decoder can consume input without producing output,
/// so limiting the output alone would not limit the time of a step.
pub(super) const CHUNK_BYTES: usize = 4 * 1024;

/// The unread part of an encoded body. Reading fails with `WouldBlock` at the end of each chunk.
pub(super) struct Input {
    pub(super) rest: Bytes,
    /// The length that `rest` has at the end of the current chunk.
    chunk_end: usize,
}

impl Input {
    pub(super) fn new(rest: Bytes) -> Self {
        let chunk_end = rest.len();
        Self { rest, chunk_end }
    }

    /// Makes the next [`CHUNK_BYTES`] readable.
    pub(super) fn next_chunk(&mut self) {
        self.chunk_end = self.rest.len().saturating_sub(CHUNK_BYTES);
    }

    /// Returns the number of bytes left in the current chunk, or 0 at the end of the body.
    ///
    /// # Errors
    /// `WouldBlock` if the chunk is used up and the body has more bytes.
    pub(super) fn chunk_remaining(&self) -> io::Result<usize> {
        match self.rest.len().saturating_sub(self.chunk_end) {
            0 if !self.rest.is_empty() => Err(io::ErrorKind::WouldBlock.into()),
            bytes => Ok(bytes),
        }
    }
}

impl BufRead for Input {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        Ok(&self.rest[..self.chunk_remaining()?])
    }

    fn consume(&mut self, bytes: usize) {
        self.rest.advance(bytes);
    }
}

impl Read for Input {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let bytes = self.fill_buf()?.read(buffer)?;
        self.consume(bytes);
        Ok(bytes)
    }
}
