//! Imports into a partitioned queue. Each partition skips the messages that it has, and the first
//! also keeps the position of the whole queue.

use millrace_model::catalog::Queue;
use millrace_model::log::command::{CopiedMessage, Import, ImportItem, ImportTarget};
use millrace_model::log::outcome::Imported;
use millrace_model::{Proposal, QueueId, QueueKind, messaging::partition};

use super::Draft;
use crate::context::commit::GroupResult;
use crate::messaging::event::key_of;
use crate::{Messaging, ServiceError};

impl Messaging<'_> {
    /// Imports the items of `draft` that follow the queue's position, each into its partition.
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

        let old_position = match self.advance_import(queue, origin, None).await? {
            Ok(imported) => imported.position,
            refused => return Ok(refused),
        };
        let new_items = Vec::from_iter(
            draft
                .items
                .iter()
                .filter(|item| item.sequence > old_position),
        );
        let mut total = Imported {
            position: new_items.last().map_or(old_position, |last| last.sequence),
            ..Imported::default()
        };

        for partition in queue.partitions() {
            // Each command has payloads of its own, so the items get new ordinals.
            let mut items = Vec::new();
            let mut payloads = Vec::new();
            for item in new_items
                .iter()
                .filter(|item| partition_of(queue, item) == partition.id)
            {
                let mut item = ImportItem::clone(item);
                if let Some(copy) = &mut item.copy {
                    payloads.push(draft.payloads[copy.payload as usize].clone());
                    copy.payload = payloads.len() as u32 - 1;
                }
                items.push(item);
            }

            let sequences = Vec::from_iter(items.iter().map(|item| item.sequence));
            let target = ImportTarget::Queue(partition.id, items);
            let command = Import { origin, target };
            let commit = self
                .context
                .commit(partition.group, Proposal { command, payloads });
            let imported = match commit.await? {
                Ok(imported) => imported,
                refused => return Ok(refused),
            };
            total.stored += imported.stored;
            total.refused += imported.refused;

            // If the partition is full, the queue's position stays before the first item it lacks.
            if let Some(missing) = sequences
                .into_iter()
                .find(|sequence| *sequence > imported.position)
            {
                total.is_full = true;
                total.position = total.position.min(missing - 1);
            }
        }

        let advanced = self
            .advance_import(queue, origin, Some(total.position))
            .await?;
        Ok(advanced.map(|_| total))
    }

    /// Advances the position of the whole queue to `reached`, if given, and returns the position.
    /// It is kept as that of an import without messages, under an origin of its own.
    async fn advance_import(
        &self,
        queue: &Queue,
        origin: [u8; 16],
        reached: Option<u64>,
    ) -> GroupResult<Imported> {
        let item = reached.map(|sequence| ImportItem {
            sequence,
            copy: None,
        });
        let command = Import {
            origin: key_of("import position", &origin).key,
            target: ImportTarget::Queue(queue.id, Vec::from_iter(item)),
        };
        self.context.commit_bare(queue.group, command).await
    }
}

/// Chooses the partition of an item: the same one each time, so that a retry is recognized.
fn partition_of(queue: &Queue, item: &ImportItem<CopiedMessage>) -> QueueId {
    let Some(copy) = &item.copy else {
        return queue.id;
    };
    let key = partition::routing_key(queue.settings.config.kind, copy.marks, None);
    let sequence_hash = item.sequence.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    queue.partition_for(key.unwrap_or(sequence_hash)).id
}
