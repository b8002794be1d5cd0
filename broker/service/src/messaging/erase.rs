//! Erases selected events and all messages that were made from them, and lists what stays.
//!
//! An erasure is a series of requests, and the broker keeps nothing between them. It takes the
//! stages of `position` in order, at the places that `places` lists with the caller's rights.
//! `topics` erases the events first, so that no further message is made from them, and `fed` adds
//! those that pushes have published. `messages` then deletes by content and by origin, and `data`
//! searches what cannot be deleted by event.
//!
//! The erased positions of a topic are the record of what is left to do. So any later erasure
//! finishes an interrupted one, without knowing its selection.

mod data;
mod fed;
mod messages;
mod places;
mod position;
mod selection;
mod topics;

use std::collections::BTreeMap;
use std::sync::Arc;

use millrace_model::auth::audit::ErasureCounts;
use millrace_model::messaging::erasure::{ErasureRequest, ErasureStep};
use millrace_model::ports::Relay;
use millrace_model::{Catalog, Feature};
use tokio::time::Instant;

use super::scan::SCAN_TIME;
use crate::base::feature::check_feature;
use crate::{Messaging, Principal, ServiceError};
use places::Place;
use position::{Position, QueueStage, Stage};
use selection::Selection;

/// A request ends once it has listed this many leftovers.
const LEFTOVERS_MAX: usize = 1_000;

/// One request of an erasure.
struct Erasure<'a> {
    messaging: Messaging<'a>,
    principal: Principal,
    request: &'a ErasureRequest,
    /// The account's catalog, as of the start of the request.
    catalog: Arc<Catalog>,
    selection: Selection,
    position: Position,
    step: ErasureStep,
    until: Instant,
}

/// How far a request has got with a stage.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Progress {
    Done,
    /// The stage has more to do, or the position is at an earlier one again.
    Unfinished,
}

impl Messaging<'_> {
    /// Advances an erasure for the time of one request.
    ///
    /// # Errors
    /// `forbidden`, `topic_not_found`, `queue_not_found`, `invalid_value`, `invalid_filter`,
    /// `erasure_too_broad`, `upgrade_first`, `queue_moving`, or an availability error. The same
    /// request can be repeated after the last two.
    pub async fn erase(
        self,
        principal: Principal,
        request: ErasureRequest,
    ) -> Result<ErasureStep, ServiceError> {
        let catalog = self.context.fresh().await?;
        places::authorize(self, principal, &catalog, &request).await?;
        ServiceError::check(request.problems())?;
        check_feature(&catalog, Feature::Erasure, "an erasure")?;

        self.in_scan_lane(async move |messaging| {
            let erasure = Erasure {
                messaging,
                principal,
                catalog,
                selection: Selection::new(&request)?,
                position: Position::parse(&request)?,
                request: &request,
                step: ErasureStep::default(),
                until: Instant::now() + SCAN_TIME,
            };
            erasure.run().await
        })
        .await
    }
}

impl Erasure<'_> {
    async fn run(mut self) -> Result<ErasureStep, ServiceError> {
        let mut stages = self.stages();
        while let Some((stage, place)) = stages.range(&self.position.stage..).next() {
            self.position.go_to(stage.clone());
            match self.advance(stage, place.as_ref(), &stages).await {
                Ok(Progress::Done) => {
                    let finished = stage.clone();
                    let has_searched = matches!(finished, Stage::Search(_));
                    let has_followed = matches!(finished, Stage::Follow(_));

                    // A search can add states to look at, and places in other accounts.
                    let Position {
                        foreign, held_ids, ..
                    } = &self.position;
                    if has_followed || has_searched && !(foreign.is_empty() && held_ids.is_empty())
                    {
                        stages = self.stages();
                    }

                    let later = stages.range(finished..).nth(1);
                    self.position
                        .go_to(later.map_or(Stage::End, |(next, _)| next.clone()));
                }
                Ok(Progress::Unfinished) => {}
                // The counts so far must not be lost. The next request meets the error again.
                Err(_) if !self.step.erased.is_empty() => break,
                Err(error) => return Err(error),
            }

            if self.is_over() {
                break;
            }
        }

        if stages.range(&self.position.stage..).next().is_some() {
            self.step.next = Some(self.position.text());
        }
        Ok(self.step)
    }

    async fn advance(
        &mut self,
        stage: &Stage,
        place: Option<&Place>,
        stages: &BTreeMap<Stage, Option<Place>>,
    ) -> Result<Progress, ServiceError> {
        let Some(place) = place else {
            return match stage {
                Stage::EndFollow => Ok(self.end_follow(stages)),
                Stage::EndPass => Ok(self.end_pass(stages)),
                Stage::BeginRound => self.begin_round(stages).await,
                Stage::EndRound => self.end_round(stages).await,
                _ => self.await_deliveries().await,
            };
        };

        match stage {
            Stage::Search(_) => self.search_topic(place).await,
            Stage::Follow(_) => self.follow_pushes(place).await,
            Stage::EraseEvents(_) => self.erase_events(place).await,
            Stage::State(id) | Stage::Timers(id) => self.search_state(place, *id).await,
            Stage::Parked(holder) | Stage::Queues(_, QueueStage::Holder(_, holder)) => {
                self.erase_messages(place, *holder).await
            }
            Stage::Lookup(digest, ..) => self.search_lookup(place, digest).await,
            Stage::Schedule(_) => {
                self.search_schedule(place);
                Ok(Progress::Done)
            }
            _ => Err(ServiceError::bug("a stage of an erasure has no place")),
        }
    }

    /// Waits for the messages that are on their way between groups, where no search sees them.
    async fn await_deliveries(&self) -> Result<Progress, ServiceError> {
        let log = self.messaging.context.log();
        for group in log.data_groups() {
            log.relayed(group, Relay::All).await?;
        }
        Ok(Progress::Done)
    }

    /// Records a deletion before it happens.
    async fn audit(&self, place: &Place, count: usize) -> Result<(), ServiceError> {
        let counts = ErasureCounts {
            count: count as u64,
            reference: self.request.reference.clone(),
        };
        let auth = self.messaging.auth();
        auth.audit_erasure(self.principal, place.resource(), counts)
            .await
    }

    fn is_over(&self) -> bool {
        Instant::now() >= self.until || self.step.left.len() >= LEFTOVERS_MAX
    }
}
