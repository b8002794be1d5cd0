//! Redos: correct the deliveries that a subscription made of past events, step by step.

use millrace_model::command::{Delivery, Difference, Park, Redo, Replanned, StartRedo, StopRedo};
use millrace_model::cursor::Obstacle;
use millrace_model::decision::{Edited, Made};
use millrace_model::job::JobState;
use millrace_model::query::MadeWanted;
use millrace_model::redo::{Found, RedoTask};
use millrace_model::{
    Decision, Decisions, Fault, Outcome, PayloadRef, QueueId, Refusal, SubscriptionId, Tables,
    TopicId, limit,
};

use super::across::Parted;
use super::payloads::take_payloads;
use crate::keys;
use crate::machine::Machine;
use crate::redos::LastRedo;

/// What became of a wrong delivery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fate {
    /// It waits: it can be taken back.
    Waits,
    /// A consumer has it now.
    Leased,
    /// It is not in its queue any more.
    Gone,
    /// It is in another group, where the node that runs the redo looks for it.
    Away,
}

/// The result of one event.
#[derive(Default)]
struct Done {
    /// What the topic keeps of it from now on, if that is something new.
    decisions: Option<Decisions>,
    /// Whether the redo has to come back for messages in other groups.
    is_left: bool,
}

/// The result of comparing the deliveries of an event with those wanted now.
enum Judged<'r> {
    /// Everything is as it should be, or nobody knows of the event any more.
    Right,
    /// The plugin fails on it.
    Fails(&'r Park),
    /// Nobody can tell what belongs to it.
    PassedOver,
    Wrong(Box<Corrected<'r>>),
    /// It waits for a move of a queue.
    Waits(Refusal),
}

/// An event whose deliveries are put right.
struct Corrected<'r> {
    redo: &'r Redo,
    event: &'r Replanned,
    /// The event as the topic keeps it.
    payload: PayloadRef,
    /// The deliveries that were made of the event.
    made: Made,
    /// Its place in the parked list, and its payload there, if it still waits in the list.
    parked: Option<(u64, PayloadRef)>,
    difference: Difference,
    /// What became of the wrong deliveries.
    fates: Vec<Fate>,
}

impl Corrected<'_> {
    /// The deliveries that are missing.
    fn missing(&self) -> Vec<Delivery> {
        let places = self.difference.missing.iter();
        places.map(|at| self.event.deliveries[*at]).collect()
    }

    /// The missing deliveries that need room: the others take the place of a message that is taken
    /// back.
    fn needs_room(&self) -> Vec<Delivery> {
        let mut freed: Vec<QueueId> = self.with(Fate::Waits).map(|(queue, _)| queue).collect();
        let mut missing = self.missing();
        missing.retain(|delivery| {
            let place = freed.iter().position(|queue| *queue == delivery.queue);
            place.map(|at| freed.swap_remove(at)).is_none()
        });
        missing
    }

    /// The wrong deliveries that have this fate.
    fn with(&self, fate: Fate) -> impl Iterator<Item = (QueueId, u64)> {
        let wrong = self.difference.wrong.iter().zip(&self.fates);
        let wrong = wrong.filter(move |(_, own)| **own == fate);
        wrong.map(|(at, _)| self.made.entries[*at])
    }

    /// Whether there are wrong messages in other groups.
    fn takes_two_steps(&self) -> bool {
        self.fates.contains(&Fate::Away)
    }

    /// Whether the redo has to come back for the wrong messages in other groups.
    fn is_left(&self) -> bool {
        self.takes_two_steps() && !self.redo.settled.contains(&self.event.sequence)
    }

    /// Counts what changes. The event itself, and what a consumer had of it, count once nothing is
    /// left to do.
    fn count(&self, found: &mut Found) {
        let is_left = self.is_left();
        if !is_left {
            found.change(self.event.sequence);
        }
        found.unparked += u64::from(self.parked.is_some());
        for (at, fate) in self.difference.wrong.iter().zip(&self.fates) {
            let (queue, _) = self.made.entries[*at];
            let counts = found.queue(queue);
            match fate {
                Fate::Waits => counts.recalled += 1,
                Fate::Leased | Fate::Gone if !is_left => counts.consumed += 1,
                _ => {}
            }
        }
        for delivery in self.missing() {
            found.queue(delivery.queue).sent += 1;
        }
    }

    /// The decisions that the topic keeps for the event from now on. Wrong deliveries that are
    /// leased stay listed, for the next redo. While the redo has to come back, so do all that were
    /// not taken back. `sent` has the deliveries that were missing.
    fn decisions(&self, plugin: String, sent: Decisions) -> Decisions {
        let Made {
            decision, entries, ..
        } = &self.made;
        let is_left = self.is_left();
        let is_kept = |at: &usize| {
            let wrong = self.difference.wrong.iter().position(|wrong| wrong == at);
            wrong.is_none_or(|place| match self.fates[place] {
                Fate::Leased => true,
                Fate::Away | Fate::Gone => is_left,
                Fate::Waits => false,
            })
        };
        let kept: Vec<usize> = (0..entries.len()).filter(is_kept).collect();
        let now = &self.event.decisions[0];
        let forms = kept.iter().map(|at| decision.form(*at));
        let missing = self.difference.missing.iter();
        let forms: Vec<u64> = forms.chain(missing.map(|at| now.form(*at))).collect();
        let bytes = now.edited.as_ref().map_or(0, |edited| edited.bytes);
        let is_edited = bytes > 0 || forms.iter().any(|form| *form > 0);
        let entries = kept.iter().map(|at| entries[*at]);
        let mut entries: Vec<_> = entries.chain(sent.entries).collect();
        let deliveries = super::publish::count(entries.len());
        entries.truncate(limit::DECISIONS_KEPT_MAX);
        let made = Decision {
            deliveries,
            edited: is_edited.then_some(Edited { bytes, forms }),
            ..now.clone()
        };
        Decisions {
            made: vec![made],
            entries,
            parked: Vec::new(),
            redone_by: Some(plugin),
            times: self.made.times.clone(),
            ..sent
        }
    }
}

impl Judged<'_> {
    /// Counts an event that stays as it is.
    fn count(&self, found: &mut Found) {
        match self {
            Self::Fails(park) => found.fail(Obstacle {
                code: park.code.clone(),
                detail: park.detail.clone(),
                plugin: park.plugin.clone(),
            }),
            Self::PassedOver => found.passed_over += 1,
            Self::Right | Self::Wrong(_) | Self::Waits(_) => {}
        }
    }
}

impl Machine<dyn Tables> {
    /// Begins a redo, unless one of the subscription runs.
    pub(crate) fn start_redo(&mut self, start: StartRedo) -> Result<Outcome, Fault> {
        let id = start.subscription;
        let gone = keys::numbered(keys::GONE, id.0);
        if self.tables.get(&gone)?.is_some() {
            let refusal = Refusal::SubscriptionNotFound(id.to_string());
            return Ok(Outcome::Refused(refusal));
        }
        let last = self.redos.get(id).and_then(|last| last.0.as_ref());
        if let Some(running) = last.filter(|last| last.is_running()) {
            return Ok(Outcome::Refused(Refusal::RedoRunning(running.id)));
        }
        let task = RedoTask {
            id: last.map_or(1, |last| last.id + 1),
            topic: start.topic,
            pipeline: start.pipeline,
            is_dry: start.is_dry,
            from: start.from.max(1),
            to: start.to.max(start.from),
            next: start.from.max(1),
            found: Found::default(),
            obstacle: None,
            started_at: self.state.at,
            ended_at: None,
            state: JobState::Running,
        };
        Ok(self.keep_redo(id, task))
    }

    /// Ends a redo.
    pub(crate) fn stop_redo(&mut self, stop: StopRedo) -> Outcome {
        let last = self.redos.get(stop.subscription);
        let task = last.and_then(|last| last.0.clone());
        let Some(mut task) = task.filter(|task| stop.id.is_none_or(|id| id == task.id)) else {
            return Outcome::Refused(Refusal::RedoNotFound);
        };
        if task.is_running() {
            let is_cancelled = stop.failure.is_none();
            task.obstacle = stop.failure;
            task.end(
                self.state.at,
                match is_cancelled {
                    true => JobState::Cancelled,
                    false => JobState::Failed,
                },
            );
        }
        self.keep_redo(stop.subscription, task)
    }

    /// The last redo of a subscription, or all redos that run.
    pub(crate) fn last_redos(&self, of: Option<SubscriptionId>) -> Vec<(SubscriptionId, RedoTask)> {
        let all = self.redos.iter();
        let wanted = all.filter_map(|(id, last)| match of {
            Some(of) => last.0.clone().filter(|_| of == id).map(|task| (id, task)),
            None => last.running().map(|task| (id, task.clone())),
        });
        wanted.collect()
    }

    fn keep_redo(&mut self, id: SubscriptionId, task: RedoTask) -> Outcome {
        *self.redos.touch(id) = LastRedo(Some(task.clone()));
        Outcome::Redo(Box::new(task))
    }

    /// Corrects the deliveries of the next events, up to the first event that has no room. Later
    /// events are handled only if they have messages in other groups. A step that was planned for
    /// another position of the redo is refused, so nothing happens twice after a change of leader.
    pub(crate) fn redo(&mut self, redo: &Redo, places: &[PayloadRef]) -> Result<Outcome, Fault> {
        let deliveries = redo.events.iter().flat_map(|event| &event.deliveries);
        let stale = self.stale(redo.since..=redo.revision, deliveries, &redo.elsewhere);
        let running = self
            .redos
            .get(redo.subscription)
            .and_then(LastRedo::running);
        let task = running.filter(|task| (task.id, task.next) == (redo.id, redo.next));
        let Some(mut task) = task.filter(|_| stale.is_none()).cloned() else {
            return Ok(Outcome::Refused(Refusal::StalePlan(self.state.revision)));
        };
        self.topics.write_fresh(&mut self.tables);
        let first = self.topics.first(task.topic);
        let before = (task.next, task.found.clone());
        task.next = redo.upto.clamp(redo.next - 1, task.to) + 1;
        task.found.gone += first.min(task.next).saturating_sub(redo.next);
        task.obstacle.clone_from(&redo.obstacle);
        for (queue, corrected) in &redo.away {
            task.found.add(*queue, corrected);
        }
        let (mut rest, mut decided, mut left) = (places, Vec::new(), None);
        for event in &redo.events {
            let own = take_payloads(&mut rest, event.payloads)?;
            if !(redo.next..=task.to).contains(&event.sequence) {
                continue;
            }
            match self.redo_event((redo, event), own, (&mut task, left.is_some()))? {
                Ok(Done { decisions, is_left }) => {
                    decided.extend(decisions.map(|it| (event.sequence, it)));
                    left = left.or(is_left.then_some(event.sequence));
                }
                Err(refusal) if left.is_none() => {
                    left = Some(event.sequence);
                    task.obstacle = Some(Obstacle {
                        code: refusal.code().to_owned(),
                        detail: refusal.to_string(),
                        plugin: None,
                    });
                }
                Err(_) => {}
            }
        }
        task.next = left.unwrap_or(task.next);
        if task.is_dry && left.is_some() {
            // Nothing has changed: all that was counted is counted when the step comes again.
            (task.next, task.found) = before;
        }
        let place = (task.topic, self.state.at);
        self.topics.redrive(&mut self.tables, place, decided)?;
        self.parked.advance(&self.tables, redo.subscription)?;
        if task.next > task.to {
            task.end(self.state.at, JobState::Done);
        }
        Ok(self.keep_redo(redo.subscription, task))
    }

    /// Corrects the deliveries of one event, or says why it has to wait. If the redo will come back
    /// to the event anyway, it is handled now only if it has wrong messages in other groups, so
    /// that those are not searched for twice.
    fn redo_event(
        &mut self,
        (redo, event): (&Redo, &Replanned),
        own: &[PayloadRef],
        (task, comes_back): (&mut RedoTask, bool),
    ) -> Result<Result<Done, Refusal>, Fault> {
        let corrected = match self.judge((redo, event), task.topic)? {
            Judged::Wrong(corrected) if corrected.takes_two_steps() || !comes_back => corrected,
            Judged::Waits(refusal) if !comes_back => return Ok(Err(refusal)),
            judged => {
                if !comes_back {
                    judged.count(&mut task.found);
                }
                return Ok(Ok(Done::default()));
            }
        };
        let is_left = corrected.is_left();
        if task.is_dry {
            if !is_left {
                corrected.count(&mut task.found);
            }
            let decisions = None;
            return Ok(Ok(Done { decisions, is_left }));
        }
        let room = corrected.needs_room();
        let room = Parted::new((&room, &[]), None, &redo.elsewhere, None);
        if let Err(refusal) = self.fits(&room) {
            return Ok(Err(refusal));
        }
        corrected.count(&mut task.found);
        self.take_back(&corrected)?;
        let places = [&[corrected.payload], own].concat();
        let sent = self.send_missing(&corrected, &places)?;
        let plugin = task.pipeline.to_string();
        let decisions = Some(corrected.decisions(plugin, sent));
        Ok(Ok(Done { decisions, is_left }))
    }

    /// Compares what was made of an event with what is wanted now.
    fn judge<'r>(
        &self,
        (redo, event): (&'r Redo, &'r Replanned),
        topic: TopicId,
    ) -> Result<Judged<'r>, Fault> {
        let mut parks = event.parked.iter();
        let failed = parks.find(|park| park.subscription == redo.subscription);
        if let Some(park) = failed {
            return Ok(Judged::Fails(park));
        }
        let wanted = MadeWanted {
            topic,
            subscription: redo.subscription,
            from: event.sequence,
            limit: 1,
        };
        let kept = self.topics.made(&self.tables, &wanted)?.events.pop();
        let kept = kept.filter(|(kept, _)| kept.sequence == event.sequence);
        let Some(((kept, made), now)) = kept.zip(event.decisions.first()) else {
            return Ok(Judged::Right);
        };
        let Some(difference) = Difference::of(&made, (now, &event.deliveries)) else {
            return Ok(Judged::PassedOver);
        };
        let parked = self.parked_place(redo.subscription, made.parked)?;
        if difference.is_none() && parked.is_none() {
            return Ok(Judged::Right);
        }
        Ok(match self.fates(&made, &difference)? {
            Err(refusal) => Judged::Waits(refusal),
            Ok(fates) => Judged::Wrong(Box::new(Corrected {
                redo,
                event,
                payload: kept.payload,
                made,
                parked,
                difference,
                fates,
            })),
        })
    }

    /// The place of an event in the parked list of its subscription, if it still waits there, with
    /// its payload.
    fn parked_place(
        &self,
        subscription: SubscriptionId,
        sequence: Option<u64>,
    ) -> Result<Option<(u64, PayloadRef)>, Fault> {
        let Some(sequence) = sequence else {
            return Ok(None);
        };
        let parked = self.parked.event(&self.tables, subscription, sequence)?;
        Ok(parked.map(|parked| (sequence, parked.payload)))
    }

    /// What became of the wrong deliveries of an event; refused while a queue moves here.
    fn fates(
        &self,
        made: &Made,
        difference: &Difference,
    ) -> Result<Result<Vec<Fate>, Refusal>, Fault> {
        let moves = &self.moves;
        let has_moved = |id| moves.onward(id).is_some() || moves.is_elsewhere(id);
        let mut fates = Vec::with_capacity(difference.wrong.len());
        for at in &difference.wrong {
            let (id, sequence) = made.entries[*at];
            let fate = match self.queues.get(id) {
                Some(queue) if sequence > 0 => match queue.find(&self.tables, sequence)? {
                    Err(refusal) => return Ok(Err(refusal)),
                    Ok(None) => Fate::Gone,
                    Ok(Some(entry)) if entry.lease.is_some() => Fate::Leased,
                    Ok(Some(_)) => Fate::Waits,
                },
                // It was deleted: one that has moved is remembered.
                None if sequence > 0 && !has_moved(id) => Fate::Gone,
                _ => Fate::Away,
            };
            fates.push(fate);
        }
        Ok(Ok(fates))
    }

    /// Deletes the wrong deliveries of an event that still wait in their queues, and takes the
    /// event out of the parked list.
    fn take_back(&mut self, corrected: &Corrected<'_>) -> Result<(), Fault> {
        for (id, sequence) in corrected.with(Fate::Waits) {
            let queue = self.queues.touch(id).expect("it was found");
            let taken = queue.cancel(&mut self.tables, sequence, false)?;
            assert_eq!(taken, Ok(true), "entry {sequence} of queue {id} waits");
        }
        if let Some((sequence, payload)) = corrected.parked {
            let list = corrected.redo.subscription;
            self.parked.take_out(&mut self.tables, list, sequence);
            self.tables.release(payload, 1);
        }
        Ok(())
    }

    /// Delivers what is missing of an event, and says where that went.
    fn send_missing(
        &mut self,
        corrected: &Corrected<'_>,
        places: &[PayloadRef],
    ) -> Result<Decisions, Fault> {
        let (redo, missing) = (corrected.redo, corrected.missing());
        let parks: &[Park] = &[];
        let both = (&missing[..], parks);
        let plan = Parted::new(both, None, &redo.elsewhere, None);
        let placed = self.carry_out(&plan, both, redo.revision, places)?;
        let force = (self.state.revision, &redo.elsewhere);
        Ok(placed.decisions(&corrected.event.decisions, both, force))
    }
}
