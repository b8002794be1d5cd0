//! Saves the history to disk and loads it. The file is written under a temporary name and renamed,
//! so that a crash leaves either the old or the new file.
//!
//! The file starts with [`MAGIC`] and the number of stats for each kind of resource, and ends with
//! its CRC-32C. All other numbers are varints ([`crate::varint`]).

use std::fs::{self, File};
use std::io::{self, BufWriter, Write as _};
use std::path::Path;

use millrace_model::observe::board::StatsKey;
use millrace_model::observe::metric::{Object, QueueStats, Stats, TopicStats};
use millrace_model::{GroupId, QueueId, SubscriptionId, TopicId, with_stats};

use crate::history::{History, Period};
use crate::series::Series;
use crate::sums::{Sums, to_values};
use crate::tier::Tier;
use crate::varint;

const MAGIC: &[u8] = b"millrace history 1\n";

/// The number of series that are encoded each time the history is locked.
const SERIES_PER_LOCK: usize = 256;

/// Writes a file, and computes its checksum.
struct Writer {
    file: BufWriter<File>,
    sum: u32,
}

impl Writer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.sum = crc32c::crc32c_append(self.sum, bytes);
        self.file.write_all(bytes)
    }
}

/// Saves the history. `with_history` locks it for one short step at a time, so readers wait only
/// milliseconds.
///
/// # Errors
/// A write failed. The old file stays, and the temporary file is removed, because the log may need
/// the space.
pub(crate) fn save(path: &Path, with_history: impl Fn(&mut dyn FnMut(&History))) -> io::Result<()> {
    let temporary = path.with_extension("new");
    let result = write(&temporary, with_history).and_then(|()| fs::rename(&temporary, path));
    if result.is_err() {
        let _ = fs::remove_file(&temporary);
    }
    result
}

fn write(path: &Path, with_history: impl Fn(&mut dyn FnMut(&History))) -> io::Result<()> {
    let mut writer = Writer {
        file: BufWriter::new(File::create(path)?),
        sum: 0,
    };

    let mut head = MAGIC.to_vec();
    let mut keys = Vec::new();
    with_history(&mut |history| {
        put_head(&mut head, history);
        keys = history.by_resource.keys().copied().collect();
    });
    writer.write(&head)?;

    for chunk in keys.chunks(SERIES_PER_LOCK) {
        let mut chunk_bytes = Vec::new();
        with_history(&mut |history| {
            for key in chunk {
                if let Some(series) = history.by_resource.get(key) {
                    put_series(&mut chunk_bytes, *key, series);
                }
            }
        });
        writer.write(&chunk_bytes)?;
    }

    let sum = writer.sum.to_le_bytes();
    writer.file.write_all(&sum)?;
    let file = writer.file.into_inner();
    file.map_err(io::IntoInnerError::into_error)?.sync_all()
}

/// Loads the file that [`save`] wrote. Returns an empty history if there is none.
///
/// # Errors
/// The file is unreadable or damaged, or its broker recorded different metrics.
pub(crate) fn load(path: &Path, bytes_max: usize) -> io::Result<History> {
    let bytes = match fs::read(path) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            return Ok(History::new(bytes_max));
        }
        Err(error) => return Err(error),
    };
    let invalid = |reason: &str| io::Error::new(io::ErrorKind::InvalidData, reason.to_owned());
    let (bytes, sum) = bytes
        .split_last_chunk()
        .ok_or_else(|| invalid("it is too short"))?;
    if crc32c::crc32c(bytes) != u32::from_le_bytes(*sum) {
        return Err(invalid("its checksum is wrong"));
    }
    let bytes = bytes
        .strip_prefix(MAGIC)
        .ok_or_else(|| invalid("it belongs to another broker"))?;
    let history = read(&mut Reader(bytes), History::new(bytes_max));
    history.ok_or_else(|| invalid("it was written by a broker that records different metrics"))
}

/// Encodes everything but the series: the numbers of stats, the periods in which the node sampled,
/// and the totals of deleted resources.
fn put_head(bytes: &mut Vec<u8>, history: &History) {
    let mut put = |value: u64| varint::put(bytes, value);
    for (_, count) in stat_counts() {
        put(count);
    }
    put(history.periods.len() as u64);
    for period in &history.periods {
        put(period.first);
        put(period.last);
    }
    let Sums { queues, topics } = &history.deleted;
    for value in [to_values(queues), to_values(topics)].concat() {
        put(value);
    }
}

/// Returns the number of stats for each kind of resource. The header omits links and users.
fn stat_counts() -> impl Iterator<Item = (Object, u64)> {
    let objects = Object::ALL
        .into_iter()
        .filter(|object| !matches!(object, Object::Link | Object::User));
    objects.map(|object| {
        let count = with_stats!(object, S => <S as Stats>::COUNT as u64);
        (object, count)
    })
}

/// Encodes one resource: its key, its latest stats, and for each resolution (tier) the recorded
/// changes and the stats that they start from (baseline).
fn put_series(bytes: &mut Vec<u8>, key: StatsKey, series: &Series) {
    let (kind, id) = match key {
        StatsKey::Queue(QueueId(id)) => (0, id.into()),
        StatsKey::Topic(TopicId(id)) => (1, id.into()),
        StatsKey::Queues => (2, 0),
        StatsKey::Topics => (3, 0),
        StatsKey::Subscription(SubscriptionId(id)) => (4, id.into()),
        StatsKey::Plugin(id) => (5, id),
        StatsKey::Group(GroupId(id)) => (6, id.into()),
        StatsKey::Node(id) => (7, id),
        StatsKey::Link(id) => (8, id),
        StatsKey::User(id) => (9, id),
    };
    varint::put(bytes, kind);
    varint::put(bytes, id);
    varint::put(bytes, series.seen_at);
    for value in &series.now {
        varint::put(bytes, *value);
    }
    for (tier, baseline) in series.tiers.iter().zip(&series.baselines) {
        tier.encode(bytes);
        varint::put(bytes, baseline.is_some().into());
        for value in baseline.iter().flatten() {
            varint::put(bytes, *value);
        }
    }
}

/// The number of stats that a file has for each kind of resource.
type StoredCounts = [(Object, usize)];

struct Reader<'b>(&'b [u8]);

impl Reader<'_> {
    fn number(&mut self) -> Option<u64> {
        let mut bytes = self.0.iter().copied();
        let number = varint::take(&mut bytes)?;
        self.0 = &self.0[self.0.len() - bytes.len()..];
        Some(number)
    }

    fn numbers(&mut self, count: usize) -> Option<Vec<u64>> {
        (0..count).map(|_| self.number()).collect()
    }

    fn tier(&mut self) -> Option<Tier> {
        let first = u32::try_from(self.number()?).ok()?;
        let last = u32::try_from(self.number()?).ok()?;
        let len = usize::try_from(self.number()?).ok()?;
        Tier::restored(first, last, self.0.split_off(..len)?)
    }

    /// Reads the stats of one resource. Those that were added since the file was written are 0.
    fn stats(&mut self, key: StatsKey, stored_counts: &StoredCounts) -> Option<Vec<u64>> {
        let stored = stored_counts
            .iter()
            .find(|(object, _)| *object == key.object());
        let mut numbers = self.numbers(stored.map_or(key.count(), |(_, count)| *count))?;
        numbers.resize(key.count(), 0);
        Some(numbers)
    }

    fn series(&mut self, stored_counts: &StoredCounts) -> Option<(StatsKey, Series)> {
        let kind = self.number()?;
        let id = self.number()?;
        let id_u32 = || u32::try_from(id).ok();
        let key = match kind {
            0 => StatsKey::Queue(QueueId(id_u32()?)),
            1 => StatsKey::Topic(TopicId(id_u32()?)),
            2 => StatsKey::Queues,
            3 => StatsKey::Topics,
            4 => StatsKey::Subscription(SubscriptionId(id_u32()?)),
            5 => StatsKey::Plugin(id),
            6 => StatsKey::Group(GroupId(id_u32()?)),
            7 => StatsKey::Node(id),
            8 => StatsKey::Link(id),
            9 => StatsKey::User(id),
            _ => return None,
        };

        let seen_at = self.number()?;
        let now = self.stats(key, stored_counts)?;

        let mut tiers = Vec::new();
        let mut baselines = [None, None, None];
        for baseline in &mut baselines {
            tiers.push(self.tier()?);
            let has_baseline = self.number()? == 1;
            if has_baseline {
                *baseline = Some(self.stats(key, stored_counts)?.into());
            }
        }

        let series = Series {
            now: now.into(),
            seen_at,
            viewed_at: 0,
            tiers: tiers.try_into().ok()?,
            baselines,
        };
        Some((key, series))
    }
}

/// Decodes a file's contents into the empty `history`. Returns `None` if they have another layout.
fn read(reader: &mut Reader<'_>, mut history: History) -> Option<History> {
    let mut stored_counts = Vec::new();
    for (object, count) in stat_counts() {
        let stored_count = reader.number().filter(|stored| *stored <= count)?;
        stored_counts.push((object, usize::try_from(stored_count).ok()?));
    }
    for _ in 0..reader.number()? {
        history.periods.push_back(Period {
            first: reader.number()?,
            last: reader.number()?,
        });
    }
    history.deleted = Sums {
        queues: QueueStats::read(&reader.stats(StatsKey::Queues, &stored_counts)?)?,
        topics: TopicStats::read(&reader.stats(StatsKey::Topics, &stored_counts)?)?,
    };
    history.absent = history.deleted;
    while !reader.0.is_empty() {
        let (key, series) = reader.series(&stored_counts)?;
        history.bytes += series.size();
        history.by_resource.insert(key, Box::new(series));
    }
    Some(history)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_from_before_the_series_of_health_opens() {
        let mut file = Vec::new();
        for (object, count) in stat_counts() {
            let stored_count = match object {
                Object::Topic => count - 3,
                Object::Node => 9,
                _ => count,
            };
            varint::put(&mut file, stored_count);
        }
        // No sampled periods, and zero sums for deleted queues and topics.
        (0..=QueueStats::COUNT + TopicStats::COUNT - 3).for_each(|_| varint::put(&mut file, 0));
        put_series(&mut file, StatsKey::Node(1), &Series::new(1_000, &[7; 9]));

        let history = read(&mut Reader(&file), History::new(1 << 20)).expect("a history");
        let stats = &history.by_resource[&StatsKey::Node(1)].now;
        assert_eq!(stats[8..], [7, 0, 0, 0]);
    }

    #[test]
    fn a_file_from_before_the_series_of_timers_opens() {
        let (key, old) = (StatsKey::Subscription(SubscriptionId(1)), [7; 8]);
        let mut file = Vec::new();
        for (object, count) in stat_counts() {
            let is_shorter = object == Object::Subscription;
            varint::put(&mut file, if is_shorter { 8 } else { count });
        }
        // No sampled periods, and zero sums for deleted queues and topics.
        (0..=QueueStats::COUNT + TopicStats::COUNT).for_each(|_| varint::put(&mut file, 0));
        put_series(&mut file, key, &Series::new(1_000, &old));
        let history = read(&mut Reader(&file), History::new(1 << 20)).expect("a history");
        assert_eq!(
            *history.by_resource[&key].now,
            [7, 7, 7, 7, 7, 7, 7, 7, 0, 0]
        );
    }
}
