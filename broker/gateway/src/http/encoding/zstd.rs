//! A reader that decompresses a sequence of zstd frames.

use std::io::{self, Read};

use bytes::Buf as _;
use ruzstd::decoding::errors::{FrameDecoderError, ReadFrameHeaderError};
use ruzstd::decoding::{BlockDecodingStrategy, FrameDecoder};

use super::input::Input;

/// Maximum window size of a frame, in bytes. RFC 9659 requires decoders to support this size.
pub(super) const WINDOW_BYTES_MAX: usize = 8 * 1024 * 1024;

pub(super) struct ZstdReader {
    /// The chunk limit is checked only between blocks, because the decoder cannot pause within one.
    pub(super) frames: Input,
    decoder: FrameDecoder,
}

impl ZstdReader {
    pub(super) fn new(frames: Input) -> Self {
        let mut decoder = FrameDecoder::new();
        decoder.set_max_window_size(WINDOW_BYTES_MAX as u64);
        Self { frames, decoder }
    }

    /// Verifies the checksum of the finished frame, and starts the next. Returns false at the end.
    fn next_frame(&mut self) -> io::Result<bool> {
        use {FrameDecoderError as E, ReadFrameHeaderError as R};
        if let (Some(expected), Some(actual)) = (
            self.decoder.get_checksum_from_data(),
            self.decoder.get_calculated_checksum(),
        ) && expected != actual
        {
            return Err(io::Error::other("a frame has an invalid checksum"));
        }
        while self.frames.chunk_remaining()? > 0 {
            match self.decoder.init((&mut self.frames.rest).reader()) {
                Ok(()) => return Ok(true),
                Err(E::ReadFrameHeaderError(R::SkipFrame { length, .. })) => {
                    let length = usize::try_from(length).unwrap_or(usize::MAX);
                    if length > self.frames.rest.len() {
                        return Err(io::ErrorKind::UnexpectedEof.into());
                    }
                    self.frames.rest.advance(length);
                }
                Err(error) => return Err(io::Error::other(error)),
            }
        }
        Ok(false)
    }
}

impl Read for ZstdReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            if self.decoder.can_collect() > 0 {
                return self.decoder.read(buffer);
            }
            if !self.decoder.is_finished() {
                self.frames.chunk_remaining()?;
                let block = BlockDecodingStrategy::UptoBlocks(1);
                let decoded = self
                    .decoder
                    .decode_blocks((&mut self.frames.rest).reader(), block);
                decoded.map_err(io::Error::other)?;
            } else if !self.next_frame()? {
                return Ok(0);
            }
        }
    }
}
