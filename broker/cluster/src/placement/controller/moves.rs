//! Starts moves of topics and queues, and adds them to the plan.

use futures::future::join_all;
use millrace_model::admin::layout::{ClusterPlan, Layout, PlacementStep, PlannedGroup, StepAction};
use millrace_model::catalog::{Movable, MoveCause, MoveRequest};
use millrace_model::log::command::CatalogCommand;
use millrace_model::ports::ChangeError;
use millrace_model::{Command, Feature, GroupId, Outcome, Proposal, Unavailable, limit};

use super::disks::Disks;
use super::state::State;
use super::{Controller, admission, inventory, obstacles, report, spread, unavailable};
use crate::admin::change;

/// Smaller moves need no survey of the disks: no move begins on a full one.
const TRIVIAL_BYTES: u64 = 1 << 20;

impl Controller {
    /// See [`millrace_model::ClusterAdmin::admit_move`].
    pub(crate) async fn admit_move(
        &self,
        request: MoveRequest,
    ) -> Result<(Vec<Movable>, GroupId), ChangeError> {
        let catalog = self.node.catalog();
        let footprints = admission::measure(&self.node, &catalog, &request).await;
        let footprints = footprints.map_err(unavailable)?;

        let disks = if footprints
            .values()
            .map(|footprint| footprint.bytes)
            .sum::<u64>()
            < TRIVIAL_BYTES
        {
            Disks::default()
        } else if catalog.has(Feature::Layout) {
            Disks::of_plan(self.plan(None).await?)
        } else {
            Disks::of_node(&self.node)
        };

        let disks = disks.sparing_retention(&self.node);
        let (resources, to) = admission::decide(&catalog, &request, &footprints, disks)?;
        match self.time_obstacle(&resources, to) {
            Some(obstacle) => Err(ChangeError::Conflict(obstacle)),
            None => Ok((resources, to)),
        }
    }

    /// Why the time of group `to` would make messages of `resources` expire early.
    fn time_obstacle(&self, resources: &[Movable], to: GroupId) -> Option<String> {
        let catalog = self.node.catalog();
        let health = self.node.health(&self.node.statuses());
        resources.iter().find_map(|resource| {
            let (from, _) = resource.place(&catalog).ok()?;
            health.move_obstacle(from, to)
        })
    }

    pub(super) async fn report(&self, layout: &Layout, state: State) -> ClusterPlan {
        let mut inventory = self.inventory.lock().await;
        let resources = inventory.resources(&self.node, &state).await;
        let next = spread::next_step(&state, resources);
        let mut warnings = obstacles::warnings(&state, resources);
        let is_stuck = obstacles::retirement(&state, resources).is_some();
        let catalog = self.node.catalog();
        warnings.extend(obstacles::full_target(&state, &catalog));

        // Resources move before their group is dissolved. If they cannot, the plan ends there.
        let mut plan = report::plan(layout, state);
        let mut steps = plan.steps.iter();
        let dissolution = steps.position(|step| step.action == StepAction::DissolveGroup);
        let dissolution = dissolution.unwrap_or(plan.steps.len());
        if is_stuck {
            plan.steps.truncate(dissolution);
        }
        plan.steps
            .splice(dissolution..dissolution, next.map(|(step, _)| step));
        plan.warnings.extend(warnings);
        plan.moves = report::moves(&catalog);

        join_all(
            plan.groups
                .iter_mut()
                .map(|group| self.note_snapshots(group)),
        )
        .await;
        plan
    }

    /// A voter that awaits a snapshot is no copy of its group.
    async fn note_snapshots(&self, group: &mut PlannedGroup) {
        let route = &self.node.possible_routes()[group.group as usize];
        if group.leader.is_none() || group.nodes.len() == 1 {
            return;
        }
        let status = change::status(&self.node, route).await;
        let waiting = status.awaiting_snapshot();
        group
            .joining
            .extend(waiting.filter(|node| group.nodes.contains(node)));
        group.joining.sort_unstable();
        group.joining.dedup();
    }

    /// Moves topics and queues, or adds partitions.
    pub(super) async fn spread(&self, state: &State) -> Result<Option<PlacementStep>, Unavailable> {
        let mut inventory = self.inventory.lock().await;
        let resources = inventory.resources(&self.node, state).await;
        let Some((mut step, mut command)) = spread::next_step(state, resources) else {
            return Ok(None);
        };

        if let CatalogCommand::Move { resources, to } = &command {
            let catalog = self.node.catalog();
            let is_stray = step.reason.ends_with(spread::TIES);
            // For strays, admission chooses the target anew, from the sizes of the whole tied set.
            let request = MoveRequest {
                resources: match is_stray {
                    true => Vec::from_iter(catalog.colocation_set(resources[0].clone())),
                    false => resources.clone(),
                },
                to: (!is_stray).then_some(*to),
                cause: if is_stray {
                    MoveCause::Ties
                } else {
                    MoveCause::Placement
                },
            };

            let footprints = admission::measure(&self.node, &catalog, &request).await?;
            let disks = Disks::of_state(state).sparing_retention(&self.node);
            let mut decided = admission::decide(&catalog, &request, &footprints, disks.clone());
            if is_stray && decided.is_err() {
                // A queue that cannot move now must not keep the others apart.
                let mut request = request;
                request.resources.retain(|resource| {
                    let is_at_target = resource
                        .place(&catalog)
                        .is_ok_and(|(group, _)| group == *to);
                    is_at_target || !inventory::is_stuck(&catalog, resource)
                });
                if let Ok((others, to)) = admission::decide(&catalog, &request, &footprints, disks)
                    && !others.is_empty()
                {
                    decided = Ok((others, to));
                }
            }

            match decided {
                Ok((resources, _)) if resources.is_empty() => return Ok(None),
                Ok((mut resources, to)) if is_stray => {
                    resources.truncate(limit::MOVE_QUEUES_MAX);
                    (step, command) = spread::move_to(to, resources, spread::TIES);
                }
                Ok(_) if inventory.note_sizes(footprints.clone()) => return Ok(None),
                Ok(_) => {}
                Err(objection) => {
                    // With the measured sizes, the policy may find another step.
                    if is_stray || !inventory.note_sizes(footprints) {
                        inventory.note(command, Some(&objection.to_string()));
                    }
                    return Ok(None);
                }
            }
        }

        let refusal = self.try_commit(&command).await?;
        let refusal = refusal.map(|refusal| format!("{}, but {refusal}", step.reason));
        if let Some(reason) = &refusal {
            tracing::warn!(reason, "placement step refused");
        }
        inventory.note(command, refusal.as_deref());
        Ok(refusal.is_none().then_some(step))
    }

    /// Commits the command of a step, or returns why it is refused.
    async fn try_commit(&self, command: &CatalogCommand) -> Result<Option<String>, Unavailable> {
        if let CatalogCommand::Move { resources, to } = command
            && let Some(obstacle) = self.time_obstacle(resources, *to)
        {
            return Ok(Some(obstacle));
        }

        let proposal = Proposal::bare(Command::from(command.clone()));
        Ok(match self.node.meta().propose(proposal).await? {
            Outcome::Refused(refusal) => Some(refusal.to_string()),
            _ => None,
        })
    }
}
