//! Chooses the topics that drop retained events, and how many bytes each.

use std::cmp::Reverse;

use millrace_model::TopicId;

/// The retained events of a topic.
#[derive(Clone, Copy, Debug)]
pub(super) struct Retained {
    pub(super) topic: TopicId,
    pub(super) bytes: u64,
    /// The bytes that neither a cursor nor a queue needs.
    pub(super) droppable_bytes: u64,
}

/// Divides `bytes` among the topics that can free the most, in proportion to that.
///
/// Topics share files, and a file is only rewritten once a third of it is dead. So the drop
/// includes as many topics as hold two thirds of the droppable bytes.
pub(super) fn divide(bytes: u64, topics: &[Retained]) -> Vec<(TopicId, u64)> {
    let mut largest_first = topics.to_vec();
    largest_first.sort_by_key(|retained| Reverse(retained.droppable_bytes));
    let wanted_bytes = bytes.max(droppable_bytes(topics) / 3 * 2);

    let mut chosen = Vec::new();
    let mut chosen_bytes = 0;
    for retained in largest_first {
        if chosen_bytes >= wanted_bytes || retained.droppable_bytes == 0 {
            break;
        }
        chosen_bytes += retained.droppable_bytes;
        chosen.push(retained);
    }

    let bytes = bytes.min(chosen_bytes);
    let part = |retained: &Retained| share(bytes, retained.droppable_bytes, chosen_bytes);
    Vec::from_iter(
        chosen
            .iter()
            .map(|retained| (retained.topic, part(retained))),
    )
}

/// Keeps the topics that a machine gets to if it always takes the largest. It cannot pass one of
/// which a queue or cursor needs more than the few events in flight.
pub(super) fn keep_reachable_by_size(topics: &mut Vec<Retained>) {
    topics.sort_by_key(|retained| Reverse(retained.bytes));
    let is_needed = |retained: &Retained| retained.droppable_bytes < retained.bytes / 10 * 9;
    if let Some(position) = topics.iter().position(is_needed) {
        topics.truncate(position.max(1));
    }
}

pub(super) fn droppable_bytes(topics: &[Retained]) -> u64 {
    topics.iter().map(|retained| retained.droppable_bytes).sum()
}

/// The share of `lacking` bytes that falls to the holder of `own` of `all` bytes.
pub(super) fn share(lacking: u64, own: u64, all: u64) -> u64 {
    let share = (u128::from(lacking) * u128::from(own)).div_ceil(u128::from(all.max(own).max(1)));
    u64::try_from(share).unwrap_or(lacking)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Divides `bytes` among topics of 1,000 bytes, numbered from 0, with these droppable bytes.
    fn parts(bytes: u64, droppable: &[u64]) -> Vec<(u32, u64)> {
        let topics = (0..).zip(droppable).map(|(id, droppable_bytes)| Retained {
            topic: TopicId(id),
            bytes: 1_000,
            droppable_bytes: *droppable_bytes,
        });
        let parts = divide(bytes, &Vec::from_iter(topics));
        Vec::from_iter(parts.iter().map(|(topic, bytes)| (topic.0, *bytes)))
    }

    #[test]
    fn groups_together_drop_the_bytes_that_are_lacking() {
        let kept = [6 << 30, 2 << 30, 0];
        let shares = kept.map(|own| share(400 << 20, own, 8 << 30));
        assert_eq!(shares, [300 << 20, 100 << 20, 0]);
        assert_eq!(share(400, 1, 1), 400);
        assert_eq!(share(1, 1, u64::MAX), 1);
    }

    #[test]
    fn a_dominant_topic_drops_alone_and_similar_ones_drop_together() {
        assert_eq!(parts(100, &[50, 900, 50]), [(1, 100)]);
        assert_eq!(parts(100, &[300, 300, 300]), [(0, 50), (1, 50)]);
    }

    #[test]
    fn older_formats_reach_no_topic_behind_a_larger_one_that_is_needed() {
        let reachable = |sizes: &[(u64, u64)]| {
            let topics = sizes.iter().map(|&(bytes, droppable_bytes)| Retained {
                topic: TopicId(0),
                bytes,
                droppable_bytes,
            });
            let mut topics = Vec::from_iter(topics);
            keep_reachable_by_size(&mut topics);
            droppable_bytes(&topics)
        };
        assert_eq!(reachable(&[(100, 100), (200, 199), (50, 0), (20, 20)]), 299);
        assert_eq!(reachable(&[(100, 100), (200, 30)]), 30);
    }

    #[test]
    fn no_topic_drops_more_than_it_can_free() {
        assert_eq!(parts(500, &[0, 100, 200]), [(2, 200), (1, 100)]);
        assert_eq!(parts(500, &[0]), []);
    }
}
