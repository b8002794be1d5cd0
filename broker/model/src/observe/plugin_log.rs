//! Plugin logs, which each node retains for a while.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::time::Timestamp;

/// The severity of a line.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Level {
    /// Step-by-step detail.
    #[default]
    Trace,
    /// Debugging information.
    Debug,
    /// Normal operation.
    Info,
    /// A possible problem.
    Warn,
    /// An error.
    Error,
}

impl Level {
    /// The names in the API, least severe first.
    pub const WORDS: [&str; 5] = ["trace", "debug", "info", "warn", "error"];

    /// The name in the API.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        Self::WORDS[self as usize]
    }

    /// The level with this name.
    #[must_use]
    pub fn read(word: &str) -> Option<Self> {
        let levels = [
            Self::Trace,
            Self::Debug,
            Self::Info,
            Self::Warn,
            Self::Error,
        ];
        levels.into_iter().find(|level| level.as_str() == word)
    }
}

/// One line.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogLine {
    /// When it was written, in microseconds since 1970 by its node's clock. Raised slightly if two
    /// lines would have the same time.
    pub at_us: u64,
    /// The severity.
    pub level: Level,
    /// The text.
    pub text: String,
    /// The plugin version, as `name@version`.
    pub plugin: String,
    /// Topic and subscription that the plugin ran for.
    pub subscription: Option<(String, String)>,
    /// The number of events in the call; 0 during the plugin's start.
    pub events: u32,
    /// The id of the event, if the plugin was called with it alone.
    pub event: Option<String>,
}

impl LogLine {
    /// When it was written.
    #[must_use]
    pub fn at(&self) -> Timestamp {
        Timestamp(self.at_us / 1_000)
    }

    /// The approximate size in bytes.
    #[must_use]
    pub fn bytes(&self) -> usize {
        let names = self.subscription.as_ref();
        let names = names.map_or(0, |(topic, name)| topic.len() + name.len());
        let event = self.event.as_ref().map_or(0, String::len);
        size_of::<Self>() + self.text.len() + self.plugin.len() + names + event
    }
}

/// A filter for log lines. A field that is `None` matches all lines.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogQuery {
    /// Only lines of this plugin version, `name@version`. `name@` selects all its versions, and
    /// needs [`crate::Feature::DeclaredVersions`].
    pub plugin: Option<String>,
    /// Only lines written for subscriptions of this topic.
    pub topic: Option<String>,
    /// Only lines written for subscriptions of this name.
    pub subscription: Option<String>,
    /// Only lines of calls with an event of this id.
    pub event: Option<String>,
    /// Only lines of this level or a more serious one.
    pub level: Level,
    /// Selects the oldest lines after this position; `None` selects the newest lines.
    pub after: Option<LogPosition>,
    /// The maximum number of lines.
    pub limit: u32,
}

/// A read position in the logs of all nodes. As text, it is a number and then `-NODE-NUMBER` for
/// each node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogPosition {
    /// The time of the last line read from each node, in microseconds.
    pub nodes: BTreeMap<u64, u64>,
    /// The position for all other nodes.
    pub others: u64,
}

impl LogPosition {
    /// Before the first line of `time`.
    #[must_use]
    pub fn before(time: Timestamp) -> Self {
        Self {
            nodes: BTreeMap::new(),
            others: time.0.saturating_mul(1_000).saturating_sub(1),
        }
    }

    /// The position in the log of `node`.
    #[must_use]
    pub fn of(&self, node: u64) -> u64 {
        self.nodes.get(&node).copied().unwrap_or(self.others)
    }
}

impl fmt::Display for LogPosition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.others)?;
        let mut nodes = self.nodes.iter();
        nodes.try_for_each(|(node, at)| write!(f, "-{node}-{at}"))
    }
}

/// The text is not a [`LogPosition`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid log position")]
pub struct NoPosition;

impl FromStr for LogPosition {
    type Err = NoPosition;

    fn from_str(text: &str) -> Result<Self, NoPosition> {
        let numbers = text.split('-').map(str::parse::<u64>);
        let numbers = numbers.collect::<Result<Vec<_>, _>>();
        let numbers = numbers.map_err(|_| NoPosition)?;
        let (others, nodes) = numbers.split_first().ok_or(NoPosition)?;
        let (pairs, rest) = nodes.as_chunks::<2>();
        if !rest.is_empty() {
            return Err(NoPosition);
        }
        Ok(Self {
            nodes: pairs.iter().map(|[node, at]| (*node, *at)).collect(),
            others: *others,
        })
    }
}

/// The lines of one node that match a query.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeLog {
    /// The lines, oldest first.
    pub lines: Vec<LogLine>,
    /// The node's next position for [`LogPosition::nodes`], in microseconds.
    pub upto_us: u64,
}

/// Keeps the log of the plugins of one node. Implemented by `plugins/host`.
pub trait PluginLog: fmt::Debug + Send + Sync + 'static {
    /// Returns the matching lines, or only some of them if they are large. `node` is this node's
    /// id.
    fn read(&self, node: u64, query: &LogQuery) -> NodeLog;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_position_is_read_as_it_was_written() {
        let position = LogPosition {
            nodes: BTreeMap::from([(1, 17), (30, u64::MAX)]),
            others: 5,
        };
        let text = position.to_string();
        assert_eq!(text, format!("5-1-17-30-{}", u64::MAX));
        assert_eq!(text.parse(), Ok(position.clone()));
        assert_eq!((position.of(1), position.of(2)), (17, 5));
        for wrong in [
            "",
            "x",
            "1-",
            "1-2",
            "-1-2",
            "1-2-3-4",
            "1-2-18446744073709551616",
        ] {
            assert_eq!(wrong.parse::<LogPosition>(), Err(NoPosition), "{wrong}");
        }
    }

    #[test]
    fn levels_are_read_by_their_words() {
        let read = Level::WORDS.map(|word| Level::read(word).map(Level::as_str));
        assert_eq!(read, Level::WORDS.map(Some));
        assert_eq!(Level::read("fatal"), None);
        assert!(Level::Warn < Level::Error);
    }
}
