//! Redos: correct the deliveries that a subscription made of past events, step by step.

mod correction;
pub(crate) mod record;

use millrace_model::jobs::cursor::Obstacle;
use millrace_model::jobs::job::JobState;
use millrace_model::log::command::{Located, Park, Redo, Replanned, StartRedo, StopRedo};
use millrace_model::log::delivered::{Difference, Message};
use millrace_model::log::query::MadeWanted;
use millrace_model::messaging::decision::Status;
use millrace_model::rollout::redo::{RedoCounts, RedoTask};
use millrace_model::{
    Decisions, Fault, Feature, Outcome, PayloadRef, QueueId, Refusal, SubscriptionId, Tables, limit,
};

use crate::Machine;
use crate::messaging::payloads::take_payloads;
use crate::messaging::plan::Parted;
use crate::storage::keys;
use correction::{Correction, Fate};
use record::LastRedo;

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
    Wrong(Box<Correction<'r>>),
    /// A consumer has had a wrong message, and the redo leaves such events unchanged.
    Consumed(Box<Correction<'r>>),
    /// It waits for a move of a queue.
    Waits(Refusal),
}

impl Judged<'_> {
    /// Counts an event that stays as it is.
    fn count(&self, found: &mut RedoCounts) {
        match self {
            Self::Fails(park) => found.fail(Obstacle {
                code: park.code.clone(),
                detail: park.detail.clone(),
                plugin: park.plugin.clone(),
            }),
            Self::PassedOver => found.passed_over += 1,
            Self::Consumed(correction) => correction.count_left_out(found),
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
            mode: start.mode,
            from: start.from.max(1),
            to: start.to.max(start.from),
            next: start.from.max(1),
            found: RedoCounts::default(),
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
        let all = self
            .redos
            .iter()
            .filter(|(id, _)| self.topic_moves.phase_of(*id).is_none());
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
        if task.mode.is_dry() && left.is_some() {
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
        let corrected = match self.judge((redo, event), task)? {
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
        if task.mode.is_dry() {
            if !is_left {
                corrected.count(&mut task.found);
            }
            let decisions = None;
            return Ok(Ok(Done { decisions, is_left }));
        }
        let room = corrected.needs_room();
        let places = [&[corrected.payload], own].concat();
        let room = Parted::new(
            (&room, &[]),
            (self.repair(&places), None),
            &redo.elsewhere,
            None,
        );
        if let Err(refusal) = self.fits(&room) {
            return Ok(Err(refusal));
        }
        corrected.count(&mut task.found);
        self.take_back(&corrected)?;
        let sent = self.send_missing(&corrected, &places)?;
        let plugin = task.pipeline.to_string();
        let digest = redo
            .details
            .as_ref()
            .and_then(|it| it.config_digest.as_ref());
        let plugin = digest.map_or_else(|| plugin.clone(), |digest| format!("{plugin}#{digest}"));
        let decisions = Some(corrected.decisions(plugin, &sent));
        Ok(Ok(Done { decisions, is_left }))
    }

    /// Compares what was made of an event with what is wanted now.
    fn judge<'r>(
        &self,
        (redo, event): (&'r Redo, &'r Replanned),
        task: &RedoTask,
    ) -> Result<Judged<'r>, Fault> {
        let mut parks = event.parked.iter();
        let failed = parks.find(|park| park.subscription == redo.subscription);
        if let Some(park) = failed {
            return Ok(Judged::Fails(park));
        }
        let wanted = MadeWanted {
            topic: task.topic,
            subscription: redo.subscription,
            from: event.sequence,
            limit: 1,
        };
        let kept = self.topics.made(&self.tables, &wanted)?.events.pop();
        let kept = kept.filter(|(kept, _)| kept.sequence == event.sequence);
        let Some(((kept, made), now)) = kept.zip(event.decisions.first()) else {
            return Ok(Judged::Right);
        };
        let is_too_many = event.deliveries.len() > limit::DECISIONS_KEPT_MAX;
        if !made.is_complete() || !now.topics.is_empty() || is_too_many {
            return Ok(Judged::PassedOver);
        }
        let (record, wanted) = (made.messages(), now.planned(&event.deliveries));
        let difference = Difference::between(&record, &wanted);
        let wrong = difference.wrong.iter().map(|at| &record[*at]);
        let fates = match self.fates(wrong, located(redo, event.sequence), task.mode.is_dry())? {
            Ok(fates) => fates,
            Err(refusal) => return Ok(Judged::Waits(refusal)),
        };
        let correction = Correction {
            redo,
            event,
            payload: kept.payload,
            parked: self.parked_place(redo.subscription, made.parked)?,
            made,
            record,
            wanted,
            difference,
            fates,
            keeps_record: self.format.has(Feature::DeliveryRecord),
            mode: task.mode,
        };
        Ok(if !correction.is_needed() {
            Judged::Right
        } else if task.mode.options().is_waiting_only && correction.is_consumed() {
            Judged::Consumed(Box::new(correction))
        } else {
            Judged::Wrong(Box::new(correction))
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

    /// What became of the wrong messages of an event; refused while a queue moves here.
    fn fates<'m>(
        &self,
        wrong: impl Iterator<Item = &'m Message>,
        mut located: Vec<Located>,
        is_dry: bool,
    ) -> Result<Result<Vec<Fate>, Refusal>, Fault> {
        let mut fates = Vec::new();
        for message in wrong {
            let mut fate = if message.detail.status == Status::Retracting && !is_dry {
                Ok(Fate::Away)
            } else if self.format.has(Feature::DeliveryRecord) {
                let recorded = (message.queue, message.sequence, message.form);
                let at = located.iter().position(|it| it.recorded == recorded);
                self.located_fate(message, at.map(|at| located.remove(at)))?
            } else {
                self.fate_at(message.queue, message.sequence)?
            };
            // Equal messages may have been taken for each other.
            if matches!(fate, Ok(fate @ Fate::Waits(..)) if fates.contains(&fate)) {
                fate = Ok(Fate::Gone);
            }
            match fate {
                Ok(fate) => fates.push(fate),
                Err(refusal) => return Ok(Err(refusal)),
            }
        }
        Ok(Ok(fates))
    }

    /// The fate of a message at its recorded place, or else where it was located.
    fn located_fate(
        &self,
        message: &Message,
        located: Option<Located>,
    ) -> Result<Result<Fate, Refusal>, Fault> {
        let recorded = self.fate_at(message.queue, message.sequence)?;
        if !matches!(recorded, Ok(Fate::Gone | Fate::Away)) {
            return Ok(recorded);
        }
        let Some(located) = located else {
            return Ok(Ok(Fate::Gone));
        };
        let (queue, sequence) = (located.queue, located.sequence);
        if self.queues.get(queue).is_none() {
            return Ok(Ok(Fate::WaitsAway(queue, sequence)));
        }
        self.fate_at(queue, sequence)
    }

    fn fate_at(&self, id: QueueId, sequence: u64) -> Result<Result<Fate, Refusal>, Fault> {
        let has_moved = || self.moves.onward(id).is_some() || self.moves.is_elsewhere(id);
        Ok(match self.queues.get(id) {
            Some(queue) if sequence > 0 => {
                let found = queue.find(&self.tables, sequence)?;
                found.map(|entry| match entry {
                    None => Fate::Gone,
                    Some(entry) if entry.lease.is_some() => Fate::Leased,
                    Some(_) => Fate::Waits(id, sequence),
                })
            }
            // It was deleted: one that has moved is remembered.
            None if sequence > 0 && !has_moved() => Ok(Fate::Gone),
            _ => Ok(Fate::Away),
        })
    }

    /// Deletes the wrong deliveries of an event that still wait in their queues, and takes the
    /// event out of the parked list.
    fn take_back(&mut self, corrected: &Correction<'_>) -> Result<(), Fault> {
        for (id, sequence) in corrected.waiting() {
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
        corrected: &Correction<'_>,
        places: &[PayloadRef],
    ) -> Result<Decisions, Fault> {
        let (redo, missing) = (corrected.redo, corrected.missing());
        let parks: &[Park] = &[];
        let both = (&missing[..], parks);
        let plan = Parted::new(both, (self.repair(places), None), &redo.elsewhere, None);
        let placed = self.carry_out(&plan, both, redo.revision, places)?;
        let force = (self.state.revision, &redo.elsewhere);
        Ok(placed.decisions(&corrected.event.decisions, both, force))
    }
}

/// Where the wrong messages of an event were found waiting.
fn located(redo: &Redo, event: u64) -> Vec<Located> {
    let all = redo.details.as_ref().map_or(&[][..], |it| &it.located);
    let own = all[all.partition_point(|it| it.event < event)..].iter();
    own.take_while(|it| it.event == event).copied().collect()
}
