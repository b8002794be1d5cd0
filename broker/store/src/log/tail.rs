//! The active segment at the end of the log. It *frames* records, which assigns their offsets and
//! encodes their headers, and then writes them in batches.

use std::io::IoSlice;
use std::sync::Arc;

use millrace_model::GroupId;

use crate::fault::IoFault;
use crate::log::SegmentId;
use crate::log::checkpoint::Checkpoint;
use crate::log::outline::Outline;
use crate::log::record::{ALIGN, Body, HEADER_BYTES, Header, Kind};
use crate::log::segment::{FIRST_RECORD, PAGE_BYTES, SegmentFile, Spare};

/// The source of padding bytes.
static ZEROS: [u8; PAGE_BYTES] = [0; PAGE_BYTES];

/// A record that is ready to be written.
struct FramedRecord {
    header: [u8; HEADER_BYTES],
    body: Option<Body>,
    /// The number of zero bytes after the body.
    pad: usize,
}

/// The size of one write.
pub(crate) struct WriteSize {
    pub(crate) records: usize,
    pub(crate) bytes: u32,
}

/// The segment that is being written, and the records that are framed for it.
pub(crate) struct Tail {
    pub(crate) file: Arc<SegmentFile>,
    /// The offset of the next record.
    pub(crate) next: u32,
    /// The offset up to which the segment is synced.
    pub(crate) synced: u32,
    /// Whether the segment has its end record.
    ended: bool,
    /// The unwritten records, which start at offset `framed_from`.
    framed: Vec<FramedRecord>,
    framed_from: u32,
    pub(crate) outline: Outline,
}

impl Tail {
    /// Continues a segment that is synced up to offset `next`.
    pub(crate) fn resume(file: Arc<SegmentFile>, next: u32, ended: bool) -> Self {
        Self {
            file,
            next,
            synced: next,
            ended,
            framed: Vec::new(),
            framed_from: next,
            outline: Outline::default(),
        }
    }

    /// Starts segment `id` in the file `free`, with its initial checkpoint. Syncs the file, but not
    /// its directory.
    pub(crate) fn begin(
        free: &Spare,
        id: SegmentId,
        log: u64,
        checkpoint: &Checkpoint,
    ) -> Result<Self, IoFault> {
        let (file, header) = SegmentFile::begin(&free.path, id, log, free.size)?;
        file.write_bytes_at(&header, 0)?;
        let mut tail = Self::resume(Arc::new(file), FIRST_RECORD, false);
        tail.synced = 0;
        tail.frame_checkpoint(checkpoint);
        tail.write()?;
        tail.sync()?;
        Ok(tail)
    }

    /// Returns whether `bytes` of further records fit.
    pub(crate) fn fits(&self, bytes: usize) -> bool {
        !self.ended && self.next as usize + bytes <= self.file.size as usize
    }

    /// Returns whether more than half of the segment is used, so that full-size spares should be
    /// allocated.
    pub(crate) fn is_half_full(&self) -> bool {
        self.next > self.file.size / 2
    }

    /// Returns the bytes available for further records.
    pub(crate) fn left(&self) -> u32 {
        if self.ended {
            0
        } else {
            self.file.size - self.next
        }
    }

    /// Returns whether all framed records have been written.
    pub(crate) fn is_written(&self) -> bool {
        self.framed.is_empty()
    }

    /// Frames a record, and returns its offset. The record must fit.
    pub(crate) fn frame(&mut self, header: Header, body: Option<Body>) -> u32 {
        let offset = self.next;
        let header = Header {
            synced: self.synced,
            ..header
        };
        let body_bytes = |body: &Body| body.table.len() + body.bytes.len();
        let unpadded = HEADER_BYTES + body.as_ref().map_or(0, body_bytes);
        let pad = header.record_bytes() - unpadded;
        assert!(pad < ALIGN, "the header has the body's length");
        assert!(
            self.fits(header.record_bytes()),
            "records end before their segment does"
        );

        self.outline
            .add(&header, offset, body.as_ref().map(|body| &body.bytes[..]));
        self.framed.push(FramedRecord {
            header: header.encode(self.file.salt, offset),
            body,
            pad,
        });
        self.next += u32::try_from(header.record_bytes()).expect("a record fits its segment");
        offset
    }

    /// Frames a checkpoint, which must fit.
    pub(crate) fn frame_checkpoint(&mut self, checkpoint: &Checkpoint) {
        let body = Body::new(checkpoint.encode());
        self.frame(
            Header::bare(Kind::Checkpoint, GroupId::CATALOG, None).with_body(&body),
            Some(body),
        );
    }

    /// Writes the framed records. After an error they stay framed, so the write can be retried.
    pub(crate) fn write(&mut self) -> Result<WriteSize, IoFault> {
        let mut slices = slices(&self.framed);
        slices.push(IoSlice::new(&ZEROS[..self.rest_of_page()]));
        self.file.write_at(&mut slices, self.framed_from)?;
        let written = WriteSize {
            records: self.framed.len(),
            bytes: self.next - self.framed_from,
        };
        self.framed.clear();
        self.framed_from = self.next;
        Ok(written)
    }

    /// Returns the bytes from the last framed record to the end of its page. They are written as
    /// zeros, because Linux must first read an uncached page that is only partly written.
    fn rest_of_page(&self) -> usize {
        let next = self.next as usize;
        let page_end = next.next_multiple_of(PAGE_BYTES);
        page_end.min(self.file.size as usize) - next
    }

    /// Makes the written records durable.
    pub(crate) fn sync(&mut self) -> Result<(), IoFault> {
        assert!(self.is_written(), "records are written before a sync");
        self.file.sync()?;
        self.synced = self.next;
        Ok(())
    }

    /// Writes and syncs the segment's end record.
    pub(crate) fn end(&mut self) -> Result<(), IoFault> {
        if !self.ended {
            self.frame(Header::bare(Kind::End, GroupId::CATALOG, None), None);
            self.ended = true;
            self.write()?;
            self.sync()?;
        }
        Ok(())
    }
}

/// Returns the parts of `framed` in disk order, without copying them.
fn slices(framed: &[FramedRecord]) -> Vec<IoSlice<'_>> {
    let mut slices = Vec::with_capacity(framed.len() * 4 + 1);
    for record in framed {
        slices.push(IoSlice::new(&record.header));
        if let Some(body) = &record.body {
            slices.push(IoSlice::new(&body.table));
            slices.push(IoSlice::new(&body.bytes));
        }
        slices.push(IoSlice::new(&ZEROS[..record.pad]));
    }
    slices.retain(|slice| !slice.is_empty());
    slices
}
