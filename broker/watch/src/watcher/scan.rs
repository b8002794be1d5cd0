//! Reads the statistics of all resources, except for blocks of queues that have not changed.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;

use millrace_model::observe::board::{Block, BlockVersion, Board, StatsKey};
use millrace_model::{QueueId, Watch as _};

use super::{Watcher, merge};
use crate::sums::Sums;

/// The sums of each block at the last scan, with the block's versions on all boards.
pub(super) type BlockSums = BTreeMap<Block, (Vec<BlockVersion>, Sums)>;

impl Watcher {
    /// Visits each resource once. Skips unchanged blocks, and returns their cached sums.
    pub(super) fn scan(
        &self,
        cache: &mut BlockSums,
        mut visit: impl FnMut(StatsKey, &[u64]),
    ) -> Vec<(Block, Sums)> {
        // Two groups can have a queue or topic while it moves.
        let (mut seen, mut uncached) = (Seen::default(), BTreeSet::new());
        for (id, others) in &(self.partitions)() {
            for partition in others.iter().chain([id]).copied().map(StatsKey::Queue) {
                seen.insert(partition);
                uncached.extend(Block::of(partition));
            }
            if let Some(stats) = self.now(StatsKey::Queue(*id)) {
                visit(StatsKey::Queue(*id), &stats);
            }
        }
        let (boards, mut blocks) = ((self.boards)(), BTreeMap::<Block, Vec<BlockVersion>>::new());
        // Scan other resources first, because the queues can use up the history's memory.
        let others = (
            Bound::Excluded(StatsKey::Queue(QueueId(u32::MAX))),
            Bound::Unbounded,
        );
        self.scan_range(&boards, others, &mut seen, &mut visit);
        for (block, version) in boards
            .iter()
            .chain([&self.reports])
            .flat_map(|it| it.blocks())
        {
            blocks.entry(block).or_default().push(version);
        }
        cache.retain(|block, (versions, _)| {
            blocks.get(block) == Some(versions) && !uncached.contains(block)
        });
        let skipped = cache
            .iter()
            .map(|(block, (_, sums))| (*block, *sums))
            .collect();
        blocks.retain(|block, _| !cache.contains_key(block));
        for (block, versions) in blocks {
            let mut sums = Sums::default();
            self.scan_range(&boards, block.queues(), &mut seen, |queue, stats| {
                sums.add(queue, stats);
                visit(queue, stats);
            });
            if !uncached.contains(&block) {
                cache.insert(block, (versions, sums));
            }
        }
        skipped
    }

    fn scan_range(
        &self,
        boards: &[Arc<Board>],
        range: impl RangeBounds<StatsKey> + Clone,
        seen: &mut Seen,
        mut visit: impl FnMut(StatsKey, &[u64]),
    ) {
        let mut reported = BTreeMap::new();
        self.reports
            .each_in(range.clone(), |resource, stats| match resource {
                // A topic without events is on no group's board.
                StatsKey::Topic(_) if self.group_stats(resource).is_none() => {
                    visit(resource, stats);
                }
                StatsKey::Queue(_) | StatsKey::Topic(_) => {
                    reported.insert(resource, stats.to_vec());
                }
                _ => visit(resource, stats),
            });
        for board in boards {
            board.each_in(range.clone(), |resource, stats| {
                if !seen.insert(resource) {
                    return;
                }
                match reported.get(&resource) {
                    Some(more) => visit(resource, &merge(stats, more)),
                    None => visit(resource, stats),
                }
            });
        }
    }
}

/// A set of resources. Queue ids are dense, so they are stored in a bitmap.
#[derive(Default)]
struct Seen {
    queues: BTreeMap<u32, Box<[u64; 1 << 10]>>,
    others: BTreeSet<StatsKey>,
}

impl Seen {
    /// Returns whether the resource is new.
    fn insert(&mut self, resource: StatsKey) -> bool {
        let StatsKey::Queue(QueueId(id)) = resource else {
            return self.others.insert(resource);
        };
        let words = self
            .queues
            .entry(id >> 16)
            .or_insert_with(|| Box::new([0; _]));
        let (word, bit) = (&mut words[usize::from(id as u16) / 64], 1 << (id % 64));
        std::mem::replace(word, *word | bit) & bit == 0
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use millrace_model::observe::board::BoardWriter;

    use super::super::Partitions;
    use super::*;

    #[test]
    fn skipping_unchanged_blocks_records_the_same_history() {
        let boards: [Arc<Board>; 3] = Default::default();
        let mut writers = boards.clone().map(BoardWriter::new);
        let partitions = Arc::new(Mutex::new(Partitions::new()));
        let folder = tempfile::tempdir().unwrap();
        let [cached, complete] = [(); 2].map(|()| {
            let (groups, partitions) = (boards[1..].to_vec(), Arc::clone(&partitions));
            Watcher::open(
                folder.path(),
                1 << 20,
                move || groups.clone(),
                Arc::clone(&boards[0]),
            )
            .with_partitions(move || partitions.lock().unwrap().clone())
        });
        let (ids, mut at) = (
            [1, 1_023, 1_024, 1_025, 9_000, u32::MAX].map(QueueId),
            1_800_000_000,
        );
        for step in 0..3_000_u32 {
            let random = millrace_model::base::digest::of(&step.to_le_bytes())
                .0
                .map(usize::from);
            let (queue, writer) = (
                StatsKey::Queue(ids[random[0] % 6]),
                &mut writers[random[1] % 3],
            );
            match random[2] % 40 {
                0 => writer.clear(),
                1 => at -= 200,
                2 => at += 700,
                3 => drop(partitions.lock().unwrap().insert(ids[0], vec![ids[2]])),
                4 => partitions.lock().unwrap().clear(),
                5..15 => writer.remove(queue),
                _ => writer.write_values(queue, &vec![random[3] as u64 % 3; queue.count()]),
            }
            at += 10;
            complete.sampled.lock().unwrap().clear();
            complete.sample(at);
            cached.sample(at);
            assert_eq!(*cached.lock(), *complete.lock(), "step {step}");
        }
    }

    #[test]
    fn only_the_block_of_a_changed_queue_is_read_again() {
        let (board, folder) = (Arc::<Board>::default(), tempfile::tempdir().unwrap());
        let mut writer = BoardWriter::new(Arc::clone(&board));
        let watcher = Watcher::open(
            folder.path(),
            0,
            move || vec![Arc::clone(&board)],
            Arc::default(),
        );
        let mut cache = BlockSums::new();
        for (ids, value, expected) in [(0..3_000, 1, 3_000), (0..3_000, 1, 0), (7..8, 2, 1_024)] {
            for queue in ids.map(QueueId).map(StatsKey::Queue) {
                writer.write_values(queue, &vec![value; queue.count()]);
            }
            let mut visits = 0;
            watcher.scan(&mut cache, |_, _| visits += 1);
            assert_eq!(visits, expected);
        }
    }
}
