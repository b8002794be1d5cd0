//! [`LogRing`]: the newest lines that plugins wrote on this node.

use std::collections::hash_map::{DefaultHasher, Entry};
use std::collections::{BTreeMap, HashMap, VecDeque};
use std::fmt;
use std::hash::{Hash as _, Hasher as _};
use std::sync::Arc;
use std::time::SystemTime;

use millrace_model::Event;
use millrace_model::observe::plugin_log::{Level, LogLine, LogQuery, NodeLog, PluginLog};
use parking_lot::{Mutex, MutexGuard};

use crate::piece_id::{SubscriptionPath, origin_id};

/// Bytes of all lines that are kept. The oldest lines are dropped first.
const BYTES_MAX: usize = 16 << 20;

/// Bytes of lines that are kept for one source, so that a verbose plugin does not push out the
/// lines of others.
const SOURCE_BYTES_MAX: usize = 1 << 20;

/// Bytes of lines that are read at once.
const READ_BYTES_MAX: usize = 1 << 20;

/// The origin of a log line.
#[derive(Debug, PartialEq, Eq, Hash)]
pub(crate) struct Source {
    /// `name@version`.
    pub(crate) plugin: String,
    /// Topic and subscription that the plugin runs for.
    pub(crate) subscription: Option<(String, String)>,
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.plugin)?;
        match &self.subscription {
            Some((topic, name)) => write!(f, " {topic}/{name}"),
            None => Ok(()),
        }
    }
}

impl Source {
    fn is_wanted(&self, query: &LogQuery) -> bool {
        let own = self.subscription.as_ref();
        let is = |wanted: &Option<String>, own: Option<&String>| {
            wanted.as_ref().is_none_or(|wanted| own == Some(wanted))
        };
        let is_plugin = |wanted: &String| {
            self.plugin == *wanted || (wanted.ends_with('@') && self.plugin.starts_with(wanted))
        };
        query.plugin.as_ref().is_none_or(is_plugin)
            && is(&query.topic, own.map(|(topic, _)| topic))
            && is(&query.subscription, own.map(|(_, name)| name))
    }
}

/// The events that a plugin was called with.
#[derive(Debug, Default)]
pub(crate) struct CallEvents {
    /// A hash of each event's id.
    ids: Vec<u32>,
    /// A hash of the id of each event that an earlier stage has split into these.
    origins: Vec<u32>,
    /// The id, if there was one event.
    only: Option<String>,
}

impl CallEvents {
    pub(crate) fn with(events: &[&Event], source: &Source) -> Self {
        let origins = events.iter().filter_map(|event| {
            let (topic, subscription) = source.subscription.as_ref()?;
            origin_id(&event.id, SubscriptionPath::new(topic, subscription)).map(hash)
        });
        Self {
            origins: origins.collect(),
            ids: events.iter().map(|event| hash(&event.id)).collect(),
            only: match events {
                [event] => Some(event.id.clone()),
                _ => None,
            },
        }
    }

    fn has(&self, id: u32) -> bool {
        self.ids.contains(&id) || self.origins.contains(&id)
    }
}

/// Hashes an event id. The hash need not be stable, since it never leaves this node.
fn hash(id: &str) -> u32 {
    let mut hasher = DefaultHasher::new();
    id.hash(&mut hasher);
    hasher.finish() as u32
}

#[derive(Debug)]
struct Line {
    source: Arc<Source>,
    level: Level,
    text: String,
    called: Arc<CallEvents>,
}

impl Line {
    /// Approximate size in bytes. Data that lines share counts for each of them.
    fn bytes(&self) -> usize {
        let only = self.called.only.as_ref().map_or(0, String::len);
        let ids = size_of_val(&*self.called.ids) + size_of_val(&*self.called.origins);
        size_of::<Self>() + 64 + self.text.len() + ids + only
    }
}

/// The newest lines that plugins wrote on this node, within bounds.
#[derive(Debug, Default)]
pub struct LogRing(Mutex<Ring>);

#[derive(Debug, Default)]
struct Ring {
    /// All lines, by their time in microseconds.
    lines: BTreeMap<u64, Line>,
    /// The lines of each source, oldest first.
    sources: HashMap<Arc<Source>, SourceLines>,
    bytes: usize,
    last_us: u64,
}

/// The lines of one source.
#[derive(Debug, Default)]
struct SourceLines {
    times: VecDeque<u64>,
    bytes: usize,
}

impl LogRing {
    /// Adds a line, and drops the oldest ones beyond the limits.
    pub(crate) fn add(
        &self,
        source: &Arc<Source>,
        level: Level,
        text: String,
        called: &Arc<CallEvents>,
    ) {
        let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
        let now = now.map_or(0, |now| u64::try_from(now.as_micros()).unwrap_or(u64::MAX));
        self.lock().add(
            now,
            Line {
                source: Arc::clone(source),
                level,
                text,
                called: Arc::clone(called),
            },
        );
    }

    fn lock(&self) -> MutexGuard<'_, Ring> {
        self.0.lock()
    }
}

impl Ring {
    fn add(&mut self, now_us: u64, line: Line) {
        self.last_us = now_us.max(self.last_us + 1);
        let source = Arc::clone(&line.source);
        let bytes = line.bytes();
        self.lines.insert(self.last_us, line);
        self.bytes += bytes;
        let of_source = self.sources.entry(Arc::clone(&source)).or_default();
        of_source.times.push_back(self.last_us);
        of_source.bytes += bytes;

        // Drop the oldest lines: first those of this source, and then those of all.
        while let Some(of_source) = self.sources.get(&source)
            && of_source.bytes > SOURCE_BYTES_MAX
        {
            self.drop_line(of_source.times[0]);
        }
        while self.bytes > BYTES_MAX
            && let Some((&oldest, _)) = self.lines.first_key_value()
        {
            self.drop_line(oldest);
        }
    }

    /// Drops a line that is the oldest of its source.
    fn drop_line(&mut self, at: u64) {
        let line = self.lines.remove(&at).expect("the line is there");
        let bytes = line.bytes();
        self.bytes -= bytes;
        let Entry::Occupied(mut own) = self.sources.entry(line.source) else {
            unreachable!("a source is there as long as a line of it is");
        };
        let first = own.get_mut().times.pop_front();
        assert_eq!(first, Some(at), "lines of a source go in order");
        own.get_mut().bytes -= bytes;
        if own.get().times.is_empty() {
            own.remove();
        }
    }

    /// The sorted times of the lines after `after`, of the sources that the query selects.
    fn times(&self, query: &LogQuery, after: u64) -> Vec<u64> {
        let sources = self.sources.iter();
        let wanted = sources.filter(|(source, _)| source.is_wanted(query));
        let times = wanted.flat_map(|(_, own)| {
            let first = own.times.partition_point(|at| *at <= after);
            own.times.range(first..).copied()
        });
        let mut times: Vec<u64> = times.collect();
        times.sort_unstable();
        times
    }

    /// The line at `at`, if its level and event match the query. The caller has checked its source.
    fn show(&self, at: u64, query: &LogQuery, event: Option<u32>) -> Option<LogLine> {
        let line = &self.lines[&at];
        let is_wanted =
            line.level >= query.level && event.is_none_or(|event| line.called.has(event));
        is_wanted.then(|| LogLine {
            at_us: at,
            level: line.level,
            text: line.text.clone(),
            plugin: line.source.plugin.clone(),
            subscription: line.source.subscription.clone(),
            events: u32::try_from(line.called.ids.len()).unwrap_or(u32::MAX),
            event: line.called.only.clone(),
        })
    }
}

impl PluginLog for LogRing {
    fn read(&self, node: u64, query: &LogQuery) -> NodeLog {
        let ring = self.lock();
        let after = query.after.as_ref().map(|position| position.of(node));
        let event = query.event.as_deref().map(hash);
        let times = ring.times(query, after.unwrap_or(0)).into_iter();
        let show = |at: u64| ring.show(at, query, event);
        let (mut lines, is_whole) = if after.is_some() {
            first(times.filter_map(show), query.limit)
        } else {
            first(times.rev().filter_map(show), query.limit)
        };
        if after.is_none() {
            lines.reverse();
        }
        let upto_us = match lines.last() {
            Some(last) if after.is_some() && !is_whole => last.at_us,
            _ => ring.last_us,
        };
        NodeLog { lines, upto_us }
    }
}

/// The first lines, up to `limit` and `READ_BYTES_MAX`, and whether these are all.
fn first(candidates: impl Iterator<Item = LogLine>, limit: u32) -> (Vec<LogLine>, bool) {
    let mut lines = Vec::new();
    let mut bytes = 0;
    for line in candidates {
        bytes += line.bytes();
        if lines.len() == limit as usize || bytes > READ_BYTES_MAX {
            return (lines, false);
        }
        lines.push(line);
    }
    (lines, true)
}

#[cfg(test)]
mod tests {
    use millrace_model::observe::plugin_log::LogPosition;

    use super::*;

    fn source(plugin: &str, subscription: &str) -> Arc<Source> {
        Arc::new(Source {
            plugin: plugin.to_owned(),
            subscription: Some(("orders".to_owned(), subscription.to_owned())),
        })
    }

    fn line(source: &Arc<Source>, text: &str) -> Line {
        Line {
            source: Arc::clone(source),
            level: Level::Info,
            text: text.to_owned(),
            called: Arc::default(),
        }
    }

    fn texts(log: &NodeLog) -> Vec<&str> {
        log.lines.iter().map(|line| line.text.as_str()).collect()
    }

    #[test]
    fn lines_are_read_from_the_end_or_from_a_position() {
        let ring = LogRing::default();
        let (eu, us) = (source("r@1", "eu"), source("r@2", "us"));
        // The second and third have the same time, and the clock goes back after them.
        for (at, source, text) in [(5, &eu, "a"), (9, &us, "b"), (9, &eu, "c"), (7, &eu, "d")] {
            ring.lock().add(at, line(source, text));
        }
        let mut query = LogQuery {
            limit: 2,
            ..LogQuery::default()
        };
        let newest = ring.read(1, &query);
        assert_eq!((texts(&newest), newest.upto_us), (vec!["c", "d"], 11));
        query.after = Some(LogPosition {
            nodes: BTreeMap::from([(1, 5), (2, 0)]),
            others: 0,
        });
        let next = ring.read(1, &query);
        assert_eq!((texts(&next), next.upto_us), (vec!["b", "c"], 10));
        assert_eq!(texts(&ring.read(2, &query)), ["a", "b"]);
        query.plugin = Some("r@1".to_owned());
        let last = ring.read(1, &query);
        assert_eq!((texts(&last), last.upto_us), (vec!["c", "d"], 11));
        query.subscription = Some("us".to_owned());
        assert_eq!(texts(&ring.read(1, &query)), [""; 0]);
    }

    #[test]
    fn who_writes_much_pushes_out_own_lines_first() {
        let ring = LogRing::default();
        let (quiet, loud) = (source("quiet@1", "a"), source("loud@1", "b"));
        ring.lock().add(1, line(&quiet, "still here"));
        let text = "x".repeat(4_000);
        (0..1_000).for_each(|at| ring.lock().add(at, line(&loud, &text)));
        assert!(ring.lock().sources[&loud].bytes <= SOURCE_BYTES_MAX);
        assert!(ring.lock().sources[&loud].times.len() > 200);
        for number in 0..20_u64 {
            let other = source("other@1", &number.to_string());
            (0..300).for_each(|at| ring.lock().add(at, line(&other, &text)));
        }
        let ring = ring.lock();
        assert!(ring.bytes <= BYTES_MAX && ring.bytes > BYTES_MAX - 5_000);
        assert_eq!(
            ring.bytes,
            ring.lines.values().map(Line::bytes).sum::<usize>()
        );
        assert!(!ring.sources.contains_key(&quiet), "the oldest went");
    }
}
