//! What plugins print in a run that only looks at events, such as a plan or a backtest. The lines
//! can quote events and lookups, so they go to the caller and to no log.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::base::id::SubscriptionId;
use crate::limit;

/// The first lines that the plugins under test have printed. They are in no log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Printed {
    /// Up to 100 lines, with up to 64 KiB in total.
    pub lines: Vec<PrintedLine>,
    /// The number of further lines.
    pub omitted: u64,
}

/// One line that a plugin has printed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PrintedLine {
    /// In a change, the member: `TOPIC/SUBSCRIPTION`, or the topic.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub member: Option<String>,
    /// The plugin version, as `name@version`.
    pub plugin: String,
    /// `trace`, `debug`, `info`, `warn` or `error`.
    pub level: String,
    /// The id of the event, if the plugin was called with it alone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub event: Option<String>,
    /// The text.
    pub text: String,
}

impl Printed {
    /// Whether nothing was printed.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.lines.is_empty() && self.omitted == 0
    }

    fn add(&mut self, line: PrintedLine) {
        // Once a line is omitted, so are all later ones: the rest has no gaps.
        if self.omitted == 0 && self.has_room_for(&line) {
            self.lines.push(line);
        } else {
            self.omitted += 1;
        }
    }

    fn has_room_for(&self, line: &PrintedLine) -> bool {
        let bytes: usize = self
            .lines
            .iter()
            .chain([line])
            .map(PrintedLine::bytes)
            .sum();
        self.lines.len() < limit::PRINTED_LINES_MAX && bytes <= limit::PRINTED_BYTES_MAX
    }
}

impl PrintedLine {
    fn bytes(&self) -> usize {
        self.text.len() + self.event.as_ref().map_or(0, String::len)
    }
}

/// Collects the lines for one caller. Its clones add to the same lines.
#[derive(Clone, Debug, Default)]
pub struct Printout {
    printed: Arc<Mutex<Printed>>,
    member: Option<String>,
}

/// The subscriptions and admissions whose lines a caller gets. The lines of others are dropped.
pub type Printouts = BTreeMap<SubscriptionId, Printout>;

impl Printout {
    /// A clone that marks its lines as those of `member`.
    #[must_use]
    pub fn for_member(&self, member: String) -> Self {
        Self {
            printed: Arc::clone(&self.printed),
            member: Some(member),
        }
    }

    /// Adds the lines of one call, of which `lost` more were cut off.
    pub fn add(&self, lines: impl Iterator<Item = PrintedLine>, lost: u32) {
        let mut printed = self.printed.lock();
        for line in lines {
            let member = self.member.clone();
            printed.add(PrintedLine { member, ..line });
        }
        printed.omitted += u64::from(lost);
    }

    /// The lines so far.
    #[must_use]
    pub fn printed(&self) -> Printed {
        self.printed.lock().clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn printed_lines(count: usize, bytes: usize) -> (usize, u64) {
        let line = PrintedLine {
            member: None,
            plugin: "jq@1.1.0".to_owned(),
            level: "info".to_owned(),
            event: None,
            text: "x".repeat(bytes),
        };
        let printout = Printout::default();
        printout.add(std::iter::repeat_n(line, count), 1);

        let printed = printout.printed();
        (printed.lines.len(), printed.omitted)
    }

    #[test]
    fn printed_lines_are_limited_by_number_and_size() {
        assert_eq!(printed_lines(150, 1), (100, 51));
        assert_eq!(printed_lines(20, 4 << 10), (16, 5));
    }
}
