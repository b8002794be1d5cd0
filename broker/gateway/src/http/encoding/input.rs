//! [`Input`]: an encoded body that is handed to its decoder in rations.

use std::io::{self, BufRead, Read};

use bytes::{Buf as _, Bytes};

/// Encoded bytes for one step. A decoder can work on input without giving output, so limiting the
/// output of a step does not limit its time.
pub(super) const RATION_BYTES: usize = 4 * 1024;

/// The rest of an encoded body. Reading fails with `WouldBlock` when the ration is used up.
pub(super) struct Input {
    pub(super) rest: Bytes,
    /// The length of `rest` at which the ration ends.
    until: usize,
}

impl Input {
    pub(super) fn new(rest: Bytes) -> Self {
        let until = rest.len();
        Self { rest, until }
    }

    /// Begins the next ration.
    pub(super) fn renew(&mut self) {
        self.until = self.rest.len().saturating_sub(RATION_BYTES);
    }

    /// The bytes that are left of the ration; 0 at the end of the body.
    ///
    /// # Errors
    /// `WouldBlock`, when the ration has ended before the body.
    pub(super) fn ration(&self) -> io::Result<usize> {
        match self.rest.len().saturating_sub(self.until) {
            0 if !self.rest.is_empty() => Err(io::ErrorKind::WouldBlock.into()),
            bytes => Ok(bytes),
        }
    }
}

impl BufRead for Input {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        Ok(&self.rest[..self.ration()?])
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
