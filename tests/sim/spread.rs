//! Moves topics and partitions, and raises partition counts, under load.

use millrace_model::catalog::Movable;
use millrace_model::log::command::{CatalogCommand, Expect};
use millrace_model::{Command, Feature, GroupId, Outcome, Proposal, ReplicatedLog};

use crate::client::{Client, below, name, pause};
use crate::planted_faults::Plant;
use crate::resources::{CORRECTED, FOUR, HOOK, ONE, PAST, THREE, TIMES, TOPIC};
use crate::scene::Phase;

const PARTITIONED: [&str; 7] = [ONE, THREE, THREE, FOUR, HOOK, TIMES, CORRECTED];

impl Client {
    pub(crate) async fn spread(self) {
        while self.phase() != Phase::Done && self.scene.spreads.get() {
            pause(5_000).await;
            if self.phase() != Phase::Load
                || !self.catalog().is_some_and(|it| it.has(Feature::Partitions))
            {
                continue;
            }
            let queue = PARTITIONED[below(PARTITIONED.len() as u64) as usize];
            match below(6) {
                0 => self.relocate(Movable::Topic(name(TOPIC))).await,
                1 => self.relocate(Movable::Topic(name(PAST))).await,
                2 | 3 => {
                    self.relocate(Movable::Partition(name(queue), 1 + below(2) as u32))
                        .await
                }
                _ => self.raise(queue).await,
            }
        }
    }

    /// Returns whether the command is known to have taken effect.
    async fn try_change(&self, command: CatalogCommand) -> bool {
        let outcome = self
            .cluster
            .commit(GroupId::CATALOG, Proposal::bare(Command::from(command)))
            .await;
        let is_done = outcome.is_ok_and(|it| !matches!(it, Outcome::Refused(_)));
        self.scene.move_began.set(is_done);
        is_done
    }

    async fn relocate(&self, resource: Movable) {
        let to = self.any_group();
        let is_done = self
            .try_change(CatalogCommand::Move {
                resources: vec![resource.clone()],
                to,
            })
            .await;
        self.scene
            .log(format!("{resource} to group {to}: {is_done}"));
        if let (Movable::Topic(_), Ok((_, Some(moving)))) =
            (&resource, resource.place(&self.cluster.catalog()))
            && self.scene.is_planted(Plant::Topic)
        {
            self.end_at_once(moving).await;
        }
    }

    async fn raise(&self, queue: &str) {
        let found = self.cluster.catalog().queues[queue].clone();
        let (mut config, count) = (
            found.settings.config.clone(),
            (found.partition_count() + 1 + below(2) as u32).min(6),
        );
        config.partitions = Some(count);
        let put = CatalogCommand::PutQueue {
            name: name(queue),
            config,
            group: found.group,
            among: self.cluster.data_groups(),
            expect: Expect::Version(found.settings.version),
        };
        let is_done = self.try_change(put).await;
        self.scene
            .log(format!("{queue} to {count} partitions: {is_done}"));
        if is_done && queue == THREE && self.scene.is_planted(Plant::Raise) {
            self.try_change(CatalogCommand::EndRaise {
                queue: found.id,
                count,
            })
            .await;
        }
    }
}
