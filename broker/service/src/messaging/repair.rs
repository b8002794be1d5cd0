//! Counts, redrives and deletes the dead letters that match a search.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use futures::future::join_all;
use millrace_model::auth::access::{Action, Resource};
use millrace_model::log::command::{Purge, RedriveSelected};
use millrace_model::log::query::PeekedEntry;
use millrace_model::messaging::dead_letter::DeadLetterReason;
use millrace_model::{Feature, Name, QueueId, QueueKind, Refusal, limit};

use super::Messaging;
use super::dead_letters::{self, RedriveRequest};
use super::scan::ScanProgress;
use super::search::{LetterSelection, Search, stop_if};
use crate::context::locate::Binding;
use crate::{Principal, ServiceError};

/// The properties by which dead letters are grouped for counting.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LetterCause {
    /// The name of the source queue.
    pub source: String,
    /// Why the messages became dead letters.
    pub reason: DeadLetterReason,
    /// The text of the rejection; empty without one.
    pub detail: String,
}

/// The dead letters that one request has counted.
#[derive(Debug, Default)]
pub struct LetterCount {
    /// At most [`limit::PAGE_ITEMS_MAX`] causes: the request ends there.
    pub causes: BTreeMap<LetterCause, u64>,
    /// The highest sequence that was counted.
    pub last_sequence: Option<u64>,
}

/// What to do with selected dead letters.
#[derive(Clone, Debug)]
pub enum Repair {
    /// Move them to this queue, or back to their sources.
    Redrive(Option<Name>),
    /// Delete them.
    Purge,
}

/// The result of one request of a [`Repair`].
#[derive(Clone, Copy, Debug)]
pub struct Repaired {
    /// The number of dead letters that were moved or deleted.
    pub processed: u64,
    /// The number of matching dead letters that stayed.
    pub skipped: u64,
}

impl Messaging<'_> {
    /// Counts matching dead letters for the time of one request.
    ///
    /// # Errors
    /// As [`Self::search_queue`].
    pub async fn count_dead_letters(
        self,
        principal: Principal,
        queue: &str,
        search: Search,
        letters: LetterSelection,
    ) -> Result<(LetterCount, ScanProgress), ServiceError> {
        self.auth()
            .authorize(principal, Action::Peek, Resource::Queue(queue))
            .await?;
        let queue = queue.to_owned();
        self.in_scan_lane(async move |messaging| {
            let mut count = LetterCount::default();
            let progress = messaging
                .each_match(&queue, &search, Some(&letters), false, &mut |entry, _| {
                    count.add(entry)
                })
                .await?;
            Ok((count, progress))
        })
        .await
    }

    /// Redrives or deletes up to [`limit::REDRIVE_MESSAGES_MAX`] matching dead letters.
    ///
    /// # Errors
    /// `upgrade_first`, or as [`Self::search_queue`] and [`Self::redrive`].
    pub async fn repair_dead_letters(
        self,
        principal: Principal,
        name: &str,
        search: Search,
        letters: LetterSelection,
        repair: Repair,
    ) -> Result<(Repaired, ScanProgress), ServiceError> {
        self.authorize_repair(principal, name, &repair).await?;
        self.context.fresh().await?;
        let queue = self.context.queue(name).await?;
        let (sequences, mut progress) = self.select_letters(name, search, letters).await?;

        let keeps_order =
            matches!(repair, Repair::Redrive(_)) && queue.settings.config.kind == QueueKind::Fifo;
        let processed = match repair {
            Repair::Redrive(to) => {
                let goes_back = to.is_none() && !sequences.is_empty();
                let mut moved = self
                    .redrive_selected(name, queue.id, &sequences, to)
                    .await?;
                if goes_back {
                    let left = sequences.len() as u64 - moved;
                    let rest = self.redrive_to_links(principal, name, Some(&sequences), left);
                    moved += Box::pin(rest).await?;
                }
                moved
            }
            Repair::Purge => {
                let deletions = sequences
                    .iter()
                    .map(|sequence| self.delete_letter(name, queue.id, *sequence));
                let counts = join_all(deletions).await;
                counts.into_iter().sum::<Result<u64, _>>()?
            }
        };

        let skipped = sequences.len() as u64 - processed;
        if keeps_order && skipped > 0 {
            // Stop here, or the dead letters of a later request could overtake the skipped ones.
            progress.next = None;
        }
        Ok((Repaired { processed, skipped }, progress))
    }

    /// Returns the sequences of up to [`limit::REDRIVE_MESSAGES_MAX`] matching dead letters.
    async fn select_letters(
        self,
        queue: &str,
        search: Search,
        letters: LetterSelection,
    ) -> Result<(Vec<u64>, ScanProgress), ServiceError> {
        let queue = queue.to_owned();
        self.in_scan_lane(async move |messaging| {
            let mut sequences = Vec::new();
            let mut visit = |entry: PeekedEntry, _: &[u8]| {
                sequences.push(entry.sequence);
                stop_if(sequences.len() >= limit::REDRIVE_MESSAGES_MAX as usize)
            };
            let progress = messaging
                .each_match(&queue, &search, Some(&letters), false, &mut visit)
                .await?;
            Ok((sequences, progress))
        })
        .await
    }

    async fn authorize_repair(
        self,
        principal: Principal,
        queue: &str,
        repair: &Repair,
    ) -> Result<(), ServiceError> {
        let action = if matches!(repair, Repair::Purge) {
            Action::Purge
        } else {
            Action::Redrive
        };

        // The number of matches of a filter reveals what the messages contain.
        for action in [action, Action::Peek] {
            self.auth()
                .authorize(principal, action, Resource::Queue(queue))
                .await?;
        }
        if let Repair::Redrive(Some(to)) = repair {
            self.authorize_moving(principal, queue, to).await?;
        }

        if action == Action::Redrive && !self.context.format().has(Feature::SelectiveRedrive) {
            let detail = format!(
                "redriving a selection requires format {}: upgrade all nodes, or \
                     redrive the whole queue",
                Feature::SelectiveRedrive.since()
            );
            return Err(ServiceError::problem("", "upgrade_first", detail));
        }
        self.auth()
            .audit(principal, action, Resource::Queue(queue))
            .await
    }

    async fn redrive_selected(
        self,
        name: &str,
        id: QueueId,
        sequences: &[u64],
        to: Option<Name>,
    ) -> Result<u64, ServiceError> {
        let request = &RedriveRequest {
            to,
            max: limit::REDRIVE_MESSAGES_MAX,
        };
        self.context
            .locate_as(name, Binding::Id(id), |catalog, queue| async move {
                let command = RedriveSelected {
                    redrive: dead_letters::command(&catalog, &queue, request)?,
                    sequences: sequences.to_vec(),
                };
                self.context.commit_bare(queue.group, command).await
            })
            .await
    }

    /// Returns 0 for a dead letter that is leased or gone. Concurrent calls share a log entry.
    async fn delete_letter(
        self,
        name: &str,
        id: QueueId,
        sequence: u64,
    ) -> Result<u64, ServiceError> {
        self.context
            .locate_as(name, Binding::Id(id), |_, queue| async move {
                let partition = queue.partition_with(sequence);
                let purge = Purge {
                    queue: partition.id,
                    sequence: Some(sequence),
                };
                match self.context.commit_bare(partition.group, purge).await? {
                    Err(Refusal::MessageLeased(_)) => Ok(Ok(0)),
                    deleted => Ok(deleted),
                }
            })
            .await
    }
}

impl LetterCount {
    fn add(&mut self, entry: PeekedEntry) -> ControlFlow<()> {
        if let Some(letter) = entry.dead_letter {
            let cause = LetterCause {
                source: letter.name,
                reason: letter.cause,
                detail: letter.reason.unwrap_or_default(),
            };
            *self.causes.entry(cause).or_default() += 1;
            self.last_sequence = Some(entry.sequence);
        }
        stop_if(self.causes.len() >= limit::PAGE_ITEMS_MAX as usize)
    }
}
