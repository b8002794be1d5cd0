//! [`SideBySide`]: a stateful plugin, and the version that is tried beside it.
//!
//! Both handle each event, or their states would diverge. The state of the version that is tried is
//! a copy, and is thrown away. So the real state reflects all events, whichever version wins.

use std::sync::Arc;

use millrace_model::event::Event;
use millrace_model::memory::Memory;
use millrace_model::router::PlanError;
use millrace_model::time::Timestamp;

use crate::binding::Verdict;
use crate::chain::Chain;
use crate::comparison::Comparison;
use crate::instance::Decision;
use crate::outputs::OutputCheck;
use crate::ready_route::Ready;
use crate::room::Room;

/// Both versions, each with its state.
pub(crate) struct SideBySide<'r> {
    ready: &'r Ready,
    /// The version whose state counts.
    pub(crate) present: &'r Chain,
    new: &'r Chain,
    comparison: &'r Comparison,
    memory: &'r Arc<dyn Memory>,
    copy: Arc<dyn Memory>,
    /// `None` if the events do not count in the score.
    check: Option<OutputCheck>,
}

impl<'r> SideBySide<'r> {
    /// The versions of a subscription, if its plugin remembers and another one is tried.
    pub(crate) fn of(
        ready: &'r Ready,
        memory: Option<&'r Arc<dyn Memory>>,
        check: impl FnOnce() -> Option<OutputCheck>,
    ) -> Option<Self> {
        let memory = memory?;
        Some(Self {
            ready,
            present: ready.chain.as_ref().filter(|it| it.is_stateful())?,
            new: ready.canary.as_ref()?,
            comparison: ready.comparison.as_ref()?,
            memory,
            copy: memory.beside()?,
            check: check(),
        })
    }

    /// Handles events up to the first one on which the deciding version fails. Later events get
    /// [`Decision::NoRoom`].
    ///
    /// # Errors
    /// As [`Chain::handle`].
    pub(crate) async fn handle(
        &self,
        events: &[&Event],
        accepted_at: Timestamp,
        room: &Room<'_>,
    ) -> Result<Vec<Verdict>, PlanError> {
        let mut verdicts = Vec::with_capacity(events.len());
        for event in events {
            let verdict = self.handle_one(event, accepted_at, room).await?;
            let goes_on = matches!(verdict.said, Ok(Decision::Handled(..)));
            verdicts.push(verdict);
            if !goes_on {
                break;
            }
        }
        verdicts.resize_with(events.len(), Verdict::no_room);
        Ok(verdicts)
    }

    async fn handle_one(
        &self,
        event: &Event,
        accepted_at: Timestamp,
        room: &Room<'_>,
    ) -> Result<Verdict, PlanError> {
        let (decides, event) = (self.ready.is_for_canary(event), [event]);
        let present = self.present.handle(&event, accepted_at, self.memory, room);
        let present = present.await?.swap_remove(0);
        let new = self.new.handle(&event, accepted_at, &self.copy, room);
        let new = match new.await {
            Ok(mut new) => Some(new.swap_remove(0)),
            Err(error) if decides => return Err(error),
            // A version that decides nothing holds up nobody.
            Err(_) => None,
        };
        if let Some(check) = &self.check {
            let verdicts = (&present, new.as_ref());
            self.comparison.count_both(event[0], verdicts, check);
        }
        Ok(match new.filter(|_| decides) {
            Some(new) => with_state(new, present),
            None => present,
        })
    }
}

/// The verdict of the new version, with the state writes of the present version.
fn with_state(new: Verdict, present: Verdict) -> Verdict {
    let writes = match present.said {
        Ok(Decision::Handled(_, writes)) => writes,
        Err(_) => Vec::new(),
        // There was no room for the state writes: the event comes again.
        Ok(_) => return present,
    };
    let said = new.said.map(|decision| match decision {
        Decision::Handled(outputs, _) => Decision::Handled(outputs, writes),
        other => other,
    });
    Verdict { said, ..new }
}
