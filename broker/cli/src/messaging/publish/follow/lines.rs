//! Reads the lines of standard input on a thread, a bounded amount ahead.

use std::io::{BufRead, BufReader, Read};

use anyhow::{Context as _, Result, bail};
use tokio::sync::mpsc;

use crate::messaging::publish::batch::REQUEST_BYTES_MAX;

/// The size of one read, and how many reads can wait. Then the writer of the pipe blocks.
const READ_BYTES: usize = 64 << 10;
const READS_MAX: usize = 8;

/// An input without a line break in this many bytes is taken to have none at all.
const SKIPPED_BYTES_MAX: usize = 1 << 30;

/// The number of a line from 1, and its bytes without the end; `None` if it is too long to send.
pub(super) type Line = (u64, Option<Vec<u8>>);

/// The lines that one read has completed. An error is the last item.
pub(super) type Lines = mpsc::Receiver<Result<Vec<Line>>>;

pub(super) fn from_stdin() -> Lines {
    let (sender, receiver) = mpsc::channel(READS_MAX);
    // Not a task of the runtime, whose shutdown would wait for the next read.
    std::thread::spawn(move || {
        let pass = |lines| sender.blocking_send(Ok(lines)).is_ok();
        if let Err(error) = read(std::io::stdin(), pass) {
            let _ = sender.blocking_send(Err(error));
        }
    });
    receiver
}

/// Passes the lines on before each read that may block, until `pass` returns false.
fn read(input: impl Read, mut pass: impl FnMut(Vec<Line>) -> bool) -> Result<()> {
    let mut input = BufReader::with_capacity(READ_BYTES, input);
    let mut lines = Vec::new();
    for number in 1.. {
        let mut line = Vec::new();
        let mut limited = input.by_ref().take(REQUEST_BYTES_MAX as u64 + 1);
        let length = limited
            .read_until(b'\n', &mut line)
            .context("cannot read standard input")?;

        // A line that is too long is reported at once, since skipping its rest can block.
        if length > REQUEST_BYTES_MAX {
            lines.push((number, None));
            if !pass(std::mem::take(&mut lines)) {
                break;
            }
            if !line.ends_with(b"\n") {
                skip_rest(&mut input, number)?;
            }
            continue;
        }
        if length == 0 {
            break;
        }

        line.pop_if(|byte| *byte == b'\n');
        line.pop_if(|byte| *byte == b'\r');
        lines.push((number, Some(line)));

        let next_read_may_block = !input.buffer().contains(&b'\n');
        if next_read_may_block && !pass(std::mem::take(&mut lines)) {
            break;
        }
    }
    Ok(())
}

fn skip_rest(input: impl BufRead, number: u64) -> Result<()> {
    let skipped = input.take(SKIPPED_BYTES_MAX as u64).skip_until(b'\n');
    if skipped.context("cannot read standard input")? == SKIPPED_BYTES_MAX {
        bail!(
            "line {number} has no end within {} GiB",
            SKIPPED_BYTES_MAX >> 30
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn complete_lines_are_passed_on_before_one_that_never_ends() {
        let mut passed = Vec::new();
        let input = b"a\r\n\nb\n".chain(std::io::repeat(b'x'));
        let result = read(input, |lines| {
            passed.extend(lines);
            true
        });
        assert_eq!(
            passed,
            [
                (1, Some(b"a".to_vec())),
                (2, Some(Vec::new())),
                (3, Some(b"b".to_vec())),
                (4, None)
            ]
        );
        let error = result.expect_err("no end").to_string();
        assert_eq!(error, "line 4 has no end within 1 GiB");
    }
}
