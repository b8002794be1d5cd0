//! Saves the history to disk. It is written to a temporary file and renamed, so that a crash leaves
//! the old file or the new one.
//!
//! The file begins with [`MAGIC`] and how many numbers the figures of each kind of object have, and
//! ends with its CRC-32C. All numbers are written by [`crate::bytes`].

use std::fs::{self, File};
use std::io::{self, BufWriter, Write as _};
use std::path::Path;

use millrace_model::observe::board::StatsKey;
use millrace_model::observe::metric::{Figures, Object, QueueFigures, TopicFigures};
use millrace_model::{GroupId, QueueId, SubscriptionId, TopicId, with_figures};

use crate::bytes;
use crate::past::Past;
use crate::ring::{Parts, Ring};
use crate::sums::{Sums, list};
use crate::tier::Tier;

const MAGIC: &[u8] = b"millrace history 1\n";

/// Rings that are read under one lock.
const RINGS: usize = 256;

/// Writes a file part by part, with its checksum.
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

/// Saves the history. `with` locks it for one short step at a time, so readers wait only
/// milliseconds.
///
/// # Errors
/// Errors of the disk. The old file stays and the temporary one is removed, since the log may need
/// the space.
pub(crate) fn save(path: &Path, with: impl Fn(&mut dyn FnMut(&Past))) -> io::Result<()> {
    let beside = path.with_extension("new");
    let saved = write(&beside, with).and_then(|()| fs::rename(&beside, path));
    if saved.is_err() {
        let _ = fs::remove_file(&beside);
    }
    saved
}

fn write(path: &Path, with: impl Fn(&mut dyn FnMut(&Past))) -> io::Result<()> {
    let mut writer = Writer {
        file: BufWriter::new(File::create(path)?),
        sum: 0,
    };
    let (mut head, mut things) = (MAGIC.to_vec(), Vec::new());
    with(&mut |past| {
        put_head(&mut head, past);
        things = past.rings.keys().copied().collect();
    });
    writer.write(&head)?;
    for some in things.chunks(RINGS) {
        let mut part = Vec::new();
        with(&mut |past| {
            let rings = some
                .iter()
                .filter_map(|it| Some((*it, past.rings.get(it)?)));
            rings.for_each(|(thing, ring)| put_ring(&mut part, thing, ring));
        });
        writer.write(&part)?;
    }
    let sum = writer.sum.to_le_bytes();
    writer.file.write_all(&sum)?;
    let file = writer.file.into_inner();
    file.map_err(io::IntoInnerError::into_error)?.sync_all()
}

/// Reads what [`save`] has written; an empty past if there is no file.
///
/// # Errors
/// The file cannot be read, is damaged, or of a broker that keeps other figures.
pub(crate) fn load(path: &Path, bytes_max: usize) -> io::Result<Past> {
    let bytes = match fs::read(path) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Past::new(bytes_max)),
        Err(error) => return Err(error),
    };
    let wrong = |why: &str| io::Error::new(io::ErrorKind::InvalidData, why.to_owned());
    let (bytes, sum) = bytes
        .split_last_chunk()
        .ok_or_else(|| wrong("it is too short"))?;
    if crc32c::crc32c(bytes) != u32::from_le_bytes(*sum) {
        return Err(wrong("its checksum is wrong"));
    }
    let bytes = bytes
        .strip_prefix(MAGIC)
        .ok_or_else(|| wrong("it belongs to another broker"))?;
    let past = read(&mut Reader(bytes), Past::new(bytes_max));
    past.ok_or_else(|| wrong("it was written by a broker that records different metrics"))
}

fn put_head(bytes: &mut Vec<u8>, past: &Past) {
    let mut put = |value: u64| bytes::put(bytes, value);
    counts().for_each(|(_, count)| put(count));
    put(past.known.len() as u64);
    for (first, last) in &past.known {
        put(*first);
        put(*last);
    }
    list(&past.gone.queues).into_iter().for_each(&mut put);
    list(&past.gone.topics).into_iter().for_each(put);
}

/// How many numbers the figures of each kind have. The header of released files omits links.
fn counts() -> impl Iterator<Item = (Object, u64)> {
    Object::ALL
        .into_iter()
        .filter(|it| *it != Object::Link)
        .map(|object| {
            (
                object,
                with_figures!(object, F => <F as Figures>::COUNT as u64),
            )
        })
}

fn put_ring(bytes: &mut Vec<u8>, thing: StatsKey, ring: &Ring) {
    let (kind, id) = match thing {
        StatsKey::Queue(QueueId(id)) => (0, id.into()),
        StatsKey::Topic(TopicId(id)) => (1, id.into()),
        StatsKey::Queues => (2, 0),
        StatsKey::Topics => (3, 0),
        StatsKey::Subscription(SubscriptionId(id)) => (4, id.into()),
        StatsKey::Plugin(id) => (5, id),
        StatsKey::Group(GroupId(id)) => (6, id.into()),
        StatsKey::Node(id) => (7, id),
        StatsKey::Link(id) => (8, id),
    };
    bytes::put(bytes, kind);
    bytes::put(bytes, id);
    bytes::put(bytes, ring.seen_at);
    let Parts { now, tiers, noted } = ring.parts();
    now.iter().for_each(|value| bytes::put(bytes, *value));
    for (tier, noted) in tiers.iter().zip(noted) {
        let (first, last, records) = tier.parts();
        bytes::put(bytes, first.into());
        bytes::put(bytes, last.into());
        bytes::put(bytes, (records.0.len() + records.1.len()) as u64);
        bytes.extend(records.0);
        bytes.extend(records.1);
        bytes::put(bytes, noted.is_some().into());
        let noted = noted.iter().flat_map(|noted| noted.iter());
        noted.for_each(|value| bytes::put(bytes, *value));
    }
}

struct Reader<'b>(&'b [u8]);

impl Reader<'_> {
    fn number(&mut self) -> Option<u64> {
        let mut bytes = self.0.iter().copied();
        let number = bytes::take(&mut bytes)?;
        self.0 = &self.0[self.0.len() - bytes.len()..];
        Some(number)
    }

    fn numbers(&mut self, count: usize) -> Option<Vec<u64>> {
        (0..count).map(|_| self.number()).collect()
    }

    fn tier(&mut self) -> Option<Tier> {
        let (first, last) = (self.number()?, self.number()?);
        let len = usize::try_from(self.number()?).ok()?;
        let records = self.0.split_off(..len)?;
        Tier::restored(
            u32::try_from(first).ok()?,
            u32::try_from(last).ok()?,
            records,
        )
    }

    /// `subscription_count` is how many numbers the file has for a subscription. Newer ones are 0.
    fn ring(&mut self, subscription_count: usize) -> Option<(StatsKey, Ring)> {
        let (kind, id) = (self.number()?, self.number()?);
        let short = || u32::try_from(id).ok();
        let thing = match kind {
            0 => StatsKey::Queue(QueueId(short()?)),
            1 => StatsKey::Topic(TopicId(short()?)),
            2 => StatsKey::Queues,
            3 => StatsKey::Topics,
            4 => StatsKey::Subscription(SubscriptionId(short()?)),
            5 => StatsKey::Plugin(id),
            6 => StatsKey::Group(GroupId(short()?)),
            7 => StatsKey::Node(id),
            8 => StatsKey::Link(id),
            _ => return None,
        };
        let count = match thing {
            StatsKey::Subscription(_) => subscription_count,
            _ => thing.count(),
        };
        let padded = |mut numbers: Vec<u64>| {
            numbers.resize(thing.count(), 0);
            numbers
        };
        let seen_at = self.number()?;
        let now = padded(self.numbers(count)?);
        let (mut tiers, mut noted) = (Vec::new(), [None, None, None]);
        for noted in &mut noted {
            tiers.push(self.tier()?);
            if self.number()? == 1 {
                *noted = Some(padded(self.numbers(count)?).into());
            }
        }
        let tiers = tiers.try_into().ok()?;
        Some((thing, Ring::restored(seen_at, now.into(), tiers, noted)))
    }
}

fn read(reader: &mut Reader<'_>, mut past: Past) -> Option<Past> {
    let mut subscription_count = 0;
    for (object, count) in counts() {
        match (object, reader.number()?) {
            (Object::Subscription, stored) if stored <= count => {
                subscription_count = usize::try_from(stored).ok()?;
            }
            (_, stored) if stored == count => {}
            _ => return None,
        }
    }
    for _ in 0..reader.number()? {
        past.known.push_back((reader.number()?, reader.number()?));
    }
    past.gone = Sums {
        queues: QueueFigures::read(&reader.numbers(QueueFigures::COUNT)?)?,
        topics: TopicFigures::read(&reader.numbers(TopicFigures::COUNT)?)?,
    };
    past.away = past.gone;
    while !reader.0.is_empty() {
        let (thing, ring) = reader.ring(subscription_count)?;
        past.bytes += ring.size();
        past.rings.insert(thing, Box::new(ring));
    }
    Some(past)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_from_before_the_series_of_timers_opens() {
        let (thing, old) = (StatsKey::Subscription(SubscriptionId(1)), [7; 8]);
        let mut file = Vec::new();
        for (object, count) in counts() {
            let is_shorter = object == Object::Subscription;
            bytes::put(&mut file, if is_shorter { 8 } else { count });
        }
        // No known times, and the sums of deleted queues and topics.
        (0..=QueueFigures::COUNT + TopicFigures::COUNT).for_each(|_| bytes::put(&mut file, 0));
        put_ring(&mut file, thing, &Ring::new(1_000, &old));
        let past = read(&mut Reader(&file), Past::new(1 << 20)).expect("a history");
        assert_eq!(*past.rings[&thing].now, [7, 7, 7, 7, 7, 7, 7, 7, 0, 0]);
    }
}
