//! [`LineBuffer`]: joins the fragments that a guest prints into lines.

use millrace_model::observe::plugin_log::Level;

/// The unfinished line.
#[derive(Default)]
pub(crate) struct LineBuffer {
    level: Level,
    line: Vec<u8>,
}

impl LineBuffer {
    /// Adds text, and returns the non-empty lines that it completes. A line also ends once it has
    /// `bytes_max` bytes.
    pub(crate) fn add(
        &mut self,
        level: Level,
        text: &[u8],
        bytes_max: usize,
    ) -> Vec<(Level, String)> {
        let mut lines = Vec::new();
        if level != self.level {
            lines.extend(self.end());
            self.level = level;
        }
        for piece in text.split_inclusive(|byte| *byte == b'\n') {
            self.line.extend_from_slice(piece);
            if piece.ends_with(b"\n") || self.line.len() >= bytes_max {
                lines.extend(self.end());
            }
        }
        lines
    }

    /// Takes the unfinished line, unless it is empty.
    pub(crate) fn end(&mut self) -> Option<(Level, String)> {
        let line = std::mem::take(&mut self.line);
        let text = String::from_utf8_lossy(line.trim_ascii_end());
        (!text.is_empty()).then(|| (self.level, text.into_owned()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pieces_become_lines() {
        let mut printed = LineBuffer::default();
        let mut add =
            |level, text: &str| -> Vec<(Level, String)> { printed.add(level, text.as_bytes(), 10) };
        let line = |level, text: &str| (level, text.to_owned());
        assert_eq!(add(Level::Info, "now"), []);
        assert_eq!(add(Level::Info, " "), []);
        assert_eq!(
            add(Level::Info, "1\n\n \nand"),
            [line(Level::Info, "now 1")]
        );
        assert_eq!(add(Level::Warn, "oh"), [line(Level::Info, "and")]);
        let long = [line(Level::Warn, "oh 3456789")];
        assert_eq!(add(Level::Warn, " 3456789"), long);
        assert_eq!(printed.end(), None);
        assert_eq!(printed.add(Level::Warn, b"\xff", 10), []);
        assert_eq!(printed.end(), Some(line(Level::Warn, "\u{fffd}")));
    }
}
