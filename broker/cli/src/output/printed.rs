//! What plugins have printed in a plan, backtest or trial. The broker keeps it out of its logs.

use serde::Deserialize;

use super::count;
use super::escape::one_line;

/// The most lines that are shown as text.
const SHOWN_MAX: usize = 20;

#[derive(Clone, Debug, Deserialize)]
struct Line {
    member: Option<String>,
    plugin: String,
    event: Option<String>,
    text: String,
}

/// The first lines, and the number of further ones.
#[derive(Clone, Debug, Default, Deserialize)]
pub(crate) struct Printed {
    lines: Vec<Line>,
    omitted: u64,
}

impl Printed {
    /// Adds the lines of another part of the result.
    pub(crate) fn add(&mut self, other: &Self) {
        self.lines.extend_from_slice(&other.lines);
        self.omitted += other.omitted;
    }

    /// Formats the first lines below a heading. Returns nothing if no plugin has printed.
    pub(crate) fn lines(&self) -> Vec<String> {
        if self.lines.is_empty() {
            return Vec::new();
        }

        let mut lines = vec!["printed, and not logged:".to_owned()];
        lines.extend(self.lines.iter().take(SHOWN_MAX).map(Line::format));

        let omitted = self.omitted + self.lines.len().saturating_sub(SHOWN_MAX) as u64;
        if omitted > 0 {
            lines.push(format!("  and {}", count(omitted, "more line")));
        }
        lines
    }
}

impl Line {
    fn format(&self) -> String {
        let mut origin = self.member.as_ref().unwrap_or(&self.plugin).clone();
        if let Some(event) = &self.event {
            origin += &format!(" {event}");
        }
        one_line(&format!("  {origin}: {}", self.text))
    }
}
