//! zstd frames, one after the other, as a reader.

use std::io::{self, Read};

use bytes::Buf as _;
use ruzstd::decoding::errors::{FrameDecoderError, ReadFrameHeaderError};
use ruzstd::decoding::{BlockDecodingStrategy, FrameDecoder};

use super::input::Input;

/// Largest window of a frame, in bytes: what RFC 9659 has every decoder of `Content-Encoding: zstd`
/// take.
pub(super) const WINDOW_BYTES_MAX: usize = 8 * 1024 * 1024;

/// Reads what zstd frames hold.
pub(super) struct ZstdReader {
    /// The ration is checked between blocks and frames: the decoder cannot pause inside of one.
    pub(super) frames: Input,
    decoder: FrameDecoder,
}

impl ZstdReader {
    pub(super) fn new(frames: Input) -> Self {
        let mut decoder = FrameDecoder::new();
        decoder.set_max_window_size(WINDOW_BYTES_MAX as u64);
        Self { frames, decoder }
    }

    /// Begins the next frame; false when there is none.
    fn next_frame(&mut self) -> io::Result<bool> {
        use {FrameDecoderError as E, ReadFrameHeaderError as R};
        if let (Some(told), Some(found)) = (
            self.decoder.get_checksum_from_data(),
            self.decoder.get_calculated_checksum(),
        ) && told != found
        {
            return Err(io::Error::other("a frame has an invalid checksum"));
        }
        while self.frames.ration()? > 0 {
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
                self.frames.ration()?;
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
