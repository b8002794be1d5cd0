//! Imports into a partitioned queue. Each partition skips the messages that it has, and the first
//! also keeps the position of the whole queue.

use millrace_model::catalog::Queue;
use millrace_model::log::command::{CopiedMessage, Import, ImportItem, ImportTarget};
use millrace_model::log::outcome::Imported;
use millrace_model::{Proposal, QueueKind, messaging::partition};

use super::Draft;
use crate::context::commit::GroupResult;
use crate::messaging::event::key_of;
use crate::{Messaging, ServiceError};

impl Messaging<'_> {
    pub(super) async fn import_partitioned(
        self,
        queue: &Queue,
        origin: [u8; 16],
        draft: &Draft<CopiedMessage>,
    ) -> GroupResult<Imported> {
        let kind = queue.settings.config.kind;
        if kind == QueueKind::Fifo
            && queue.partitioning.raised_from.is_some()
            && !draft.items.is_empty()
        {
            let detail = "the queue's partitions are being raised: import when that has ended";
            return Err(ServiceError::problem("", "conflicting_settings", detail));
        }
        let mark = async |reached: Option<u64>| {
            let item = |sequence| ImportItem {
                sequence,
                copy: None,
            };
            let command = Import {
                origin: key_of("import position", &origin).key,
                target: ImportTarget::Queue(queue.id, Vec::from_iter(reached.map(item))),
            };
            self.context.commit_bare(queue.group, command).await
        };
        let mut all = Imported::default();
        let before = match mark(None).await? {
            Ok(imported) => imported.position,
            refused => return Ok(refused),
        };
        let open = Vec::from_iter(draft.items.iter().filter(|it| it.sequence > before));
        all.position = open.last().map_or(before, |it| it.sequence);
        let place = |item: &ImportItem<CopiedMessage>| {
            let Some(copy) = &item.copy else {
                return queue.id;
            };
            let key = partition::routing_key(kind, copy.marks, None);
            let spread = item.sequence.wrapping_mul(0x9e37_79b9_7f4a_7c15);
            queue.partition_for(key.unwrap_or(spread)).id
        };
        for partition in queue.partitions() {
            let (mut items, mut payloads) = (Vec::new(), Vec::new());
            for item in open.iter().filter(|it| place(it) == partition.id) {
                let mut item = ImportItem::clone(item);
                if let Some(copy) = &mut item.copy {
                    payloads.push(draft.payloads[copy.payload as usize].clone());
                    copy.payload = payloads.len() as u32 - 1;
                }
                items.push(item);
            }
            let sequences = Vec::from_iter(items.iter().map(|it| it.sequence));
            let target = ImportTarget::Queue(partition.id, items);
            let command = Import { origin, target };
            let commit = self
                .context
                .commit(partition.group, Proposal { command, payloads });
            let own = match commit.await? {
                Ok(imported) => imported,
                refused => return Ok(refused),
            };
            all.stored += own.stored;
            all.refused += own.refused;
            if let Some(left) = sequences.into_iter().find(|it| *it > own.position) {
                (all.is_full, all.position) = (true, all.position.min(left - 1));
            }
        }
        Ok(mark(Some(all.position)).await?.map(|_| all))
    }
}
