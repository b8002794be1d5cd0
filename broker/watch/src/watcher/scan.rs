//! Reads the stats of all resources from the *registries*, the tables in memory in which groups and
//! nodes publish them. A registry keeps queues in versioned *blocks* of consecutive ids, and a
//! block whose versions have not changed since the last scan is skipped.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;

use millrace_model::observe::board::{Block, BlockVersion, StatsKey, StatsRegistry};
use millrace_model::{QueueId, Watch as _};

use super::{Watcher, merge};
use crate::sums::Sums;

/// The blocks as of the last scan.
pub(super) type BlockSums = BTreeMap<Block, CachedBlock>;

pub(super) struct CachedBlock {
    /// The block's version in each registry that has it.
    versions: Vec<BlockVersion>,
    sums: Sums,
}

impl Watcher {
    /// Visits each resource once. Skips unchanged blocks, and returns their cached sums.
    pub(super) fn scan(
        &self,
        cache: &mut BlockSums,
        mut visit: impl FnMut(StatsKey, &[u64]),
    ) -> Vec<(Block, Sums)> {
        // Two groups can have a queue or topic while it moves.
        let mut visited = ResourceSet::default();

        // A partitioned queue is visited as the sum of its partitions, so their blocks are not
        // cached.
        let mut partitioned_blocks = BTreeSet::new();
        for (id, partitions) in &(self.partitions)() {
            for partition in partitions.iter().chain([id]).copied().map(StatsKey::Queue) {
                visited.insert(partition);
                partitioned_blocks.extend(Block::of(partition));
            }
            if let Some(stats) = self.now(StatsKey::Queue(*id)) {
                visit(StatsKey::Queue(*id), &stats);
            }
        }

        let registries = (self.registries)();
        // Scan other resources first, because the queues can use up the history's memory.
        let other_resources = (
            Bound::Excluded(StatsKey::Queue(QueueId(u32::MAX))),
            Bound::Unbounded,
        );
        self.scan_range(&registries, other_resources, &mut visited, &mut visit);

        // A cached sum stays valid while its block has the same version on every registry.
        let mut blocks = BTreeMap::<Block, Vec<BlockVersion>>::new();
        let all_boards = registries.iter().chain([&self.reports]);
        for (block, version) in all_boards.flat_map(|registry| registry.blocks()) {
            blocks.entry(block).or_default().push(version);
        }
        cache.retain(|block, cached| {
            blocks.get(block) == Some(&cached.versions) && !partitioned_blocks.contains(block)
        });
        let skipped_blocks = cache
            .iter()
            .map(|(block, cached)| (*block, cached.sums))
            .collect();

        blocks.retain(|block, _| !cache.contains_key(block));
        for (block, versions) in blocks {
            let mut sums = Sums::default();
            self.scan_range(&registries, block.queues(), &mut visited, |queue, stats| {
                sums.add(queue, stats);
                visit(queue, stats);
            });
            if !partitioned_blocks.contains(&block) {
                cache.insert(block, CachedBlock { versions, sums });
            }
        }
        skipped_blocks
    }

    /// Visits the resources in `range` that are not yet `visited`, adding the nodes' reports to the
    /// groups' stats.
    fn scan_range(
        &self,
        registries: &[Arc<StatsRegistry>],
        range: impl RangeBounds<StatsKey> + Clone,
        visited: &mut ResourceSet,
        mut visit: impl FnMut(StatsKey, &[u64]),
    ) {
        let mut reported = BTreeMap::new();
        self.reports
            .each_in(range.clone(), |resource, stats| match resource {
                // A topic without events is in no group's registry.
                StatsKey::Topic(_) if self.group_stats(resource).is_none() => {
                    visit(resource, stats);
                }
                StatsKey::Queue(_) | StatsKey::Topic(_) => {
                    reported.insert(resource, stats.to_vec());
                }
                _ => visit(resource, stats),
            });

        for registry in registries {
            registry.each_in(range.clone(), |resource, stats| {
                if !visited.insert(resource) {
                    return;
                }
                match reported.get(&resource) {
                    Some(reported_stats) => visit(resource, &merge(stats, reported_stats)),
                    None => visit(resource, stats),
                }
            });
        }
    }
}

/// A set of resources. Queue ids are dense, so they are stored in a bitmap.
#[derive(Default)]
struct ResourceSet {
    /// Keyed by the upper 16 bits of the id. Each bitmap covers the lower 16 bits.
    queues: BTreeMap<u32, Box<[u64; 1 << 10]>>,
    other_resources: BTreeSet<StatsKey>,
}

impl ResourceSet {
    /// Returns whether the resource is new.
    fn insert(&mut self, resource: StatsKey) -> bool {
        let StatsKey::Queue(QueueId(id)) = resource else {
            return self.other_resources.insert(resource);
        };
        let words = self
            .queues
            .entry(id >> 16)
            .or_insert_with(|| Box::new([0; _]));
        let word = &mut words[usize::from(id as u16) / 64];
        let bit = 1 << (id % 64);
        let is_new = *word & bit == 0;
        *word |= bit;
        is_new
    }
}

#[cfg(test)]
mod tests {
    use millrace_model::observe::board::StatsWriter;
    use parking_lot::Mutex;

    use super::super::Partitions;
    use super::*;

    #[test]
    fn skipping_unchanged_blocks_records_the_same_history() {
        let registries: [Arc<StatsRegistry>; 3] = Default::default();
        let mut writers = registries.clone().map(StatsWriter::new);
        let partitions = Arc::new(Mutex::new(Partitions::new()));
        let folder = tempfile::tempdir().unwrap();
        let [cached, complete] = [(); 2].map(|()| {
            let (groups, partitions) = (registries[1..].to_vec(), Arc::clone(&partitions));
            Watcher::open(
                folder.path(),
                1 << 20,
                move || groups.clone(),
                Arc::clone(&registries[0]),
            )
            .with_partitions(move || partitions.lock().clone())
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
                3 => drop(partitions.lock().insert(ids[0], vec![ids[2]])),
                4 => partitions.lock().clear(),
                5..15 => writer.remove(queue),
                _ => writer.write_values(queue, &vec![random[3] as u64 % 3; queue.count()]),
            }
            at += 10;
            complete.sampled.lock().clear();
            complete.sample(at);
            cached.sample(at);
            assert_eq!(
                *cached.history.lock(),
                *complete.history.lock(),
                "step {step}"
            );
        }
    }

    #[test]
    fn only_the_block_of_a_changed_queue_is_read_again() {
        let (registry, folder) = (
            Arc::<StatsRegistry>::default(),
            tempfile::tempdir().unwrap(),
        );
        let mut writer = StatsWriter::new(Arc::clone(&registry));
        let watcher = Watcher::open(
            folder.path(),
            0,
            move || vec![Arc::clone(&registry)],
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
