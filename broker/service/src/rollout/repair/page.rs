//! Finds what is wrong with the next events of one topic.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use millrace_model::base::unknown::UnknownReason;
use millrace_model::catalog::{ChangeMember, TopicRoute};
use millrace_model::log::delivered::RecordedDelivery;
use millrace_model::log::query::EventRecord;
use millrace_model::messaging::output::UNTOUCHED;
use millrace_model::rollout::change::ChangeRedoStep;
use millrace_model::{Event, SubscriptionId, TopicId, limit};
use tokio::time::Instant;

use super::access::Rights;
use super::commit::{Examined, Pass, Stop, Writer};
use super::difference::{Comparer, Difference};
use super::effect::{Case, Effect, Left, Selector};
use super::history::{Published, Role};
use super::outputs::Input;
use super::page_time::PageTime;
use super::record::{self, Entry};
use super::scope::Scope;
use super::today::Today;
use crate::limits::memory::truncate_to_response_limit;
use crate::rollout::rehearse::rehearsal::reach::Reach;
use crate::{Rollout, ServiceError};

/// An asynchronous subscription of the topic on which a result can depend.
struct Asynchronous {
    index: usize,
    id: SubscriptionId,
    /// The filters of its versions.
    reach: Reach,
    is_stateful: bool,
}

pub(super) struct TopicRedo<'r> {
    rollout: Rollout<'r>,
    scope: &'r Scope,
    rights: &'r Rights,
    route: &'r Arc<TopicRoute>,
    /// Earlier events are compared only if something has decided on them after their publish.
    first: u64,
    /// The filters of the topic through which events can reach a member.
    reach: Reach,
    /// Whether the change has altered the topic's schema or another of its checks.
    edits_checks: bool,
    selector: Selector<'r>,
    today: Today<'r>,
    asynchronous: Vec<Asynchronous>,
    /// The next event of each cursor.
    cursors: BTreeMap<SubscriptionId, u64>,
}

impl<'r> TopicRedo<'r> {
    pub(super) fn new(
        rollout: Rollout<'r>,
        (scope, rights): (&'r Scope, &'r Rights),
        route: &'r Arc<TopicRoute>,
        first: u64,
    ) -> Self {
        let selector = Selector::new(rollout.context, scope, route);
        let reach_of = |indexes: &[usize]| {
            let runnables = &selector.routings.runnables;
            let versions = indexes.iter().flat_map(|index| &runnables[*index]);
            Reach::of_all(
                &scope.catalog,
                versions.map(|version| &*version.subscription),
            )
        };

        let mut own = Vec::new();
        let mut asynchronous = Vec::new();
        for (index, timeline) in scope.history.timelines.iter().enumerate() {
            if timeline.name.topic != route.topic.name || timeline.role == Role::Sibling {
                continue;
            }
            own.push(index);

            let mut versions = selector.routings.runnables[index].iter();
            let is_stateful = versions.any(|version| version.is_stateful);
            if is_stateful || timeline.template.is_asynchronous() {
                asynchronous.push(Asynchronous {
                    index,
                    id: timeline.template.id,
                    reach: reach_of(&[index]),
                    is_stateful,
                });
            }
        }

        let id = route.topic.admission_id();
        let topic = scope.change().and_then(|change| change.members.get(&id));
        let edited_fields = topic.map(ChangeMember::fields).unwrap_or_default();
        Self {
            edits_checks: edited_fields.iter().any(|field| *field != "version"),
            rollout,
            scope,
            rights,
            route,
            first,
            reach: reach_of(&own),
            today: Today::new(rollout, scope, route),
            selector,
            asynchronous,
            cursors: BTreeMap::new(),
        }
    }

    /// Corrects the first events of `unread`, and removes those that are done. Returns why the next
    /// one has to wait, if it has to.
    pub(super) async fn advance(
        &mut self,
        unread: &mut Range<u64>,
        pass: &mut Pass<'_>,
        step: &mut ChangeRedoStep,
    ) -> Result<Option<Stop>, ServiceError> {
        // Read first, so that the records have all that the cursors did up to these positions.
        self.read_cursors().await?;

        let writer = Writer {
            rollout: self.rollout,
            scope: self.scope,
            topic: &self.route.topic,
        };
        let mut records = writer.records(unread.start).await?;
        records.retain(|record| record.event.sequence < unread.end);
        truncate_to_response_limit(&mut records, |record| record.event.payload);

        let retained_from = records
            .first()
            .map_or(unread.end, |record| record.event.sequence);
        step.unknown.add(
            UnknownReason::NotRetained,
            retained_from.saturating_sub(unread.start.max(self.first)),
        );
        step.processed += retained_from - unread.start;
        unread.start = retained_from;

        let mut end = records
            .last()
            .map_or(unread.end, |record| record.event.sequence + 1);
        records.retain(|record| record.event.sequence >= self.first || was_continued(record));
        let erased = records.extract_if(.., |record| record.event.is_erased());
        let erased = Vec::from_iter(erased.map(|record| record.event.sequence));
        let mut examined = self.examine_all(records, &mut end).await?;
        self.forget_discarded(&mut examined).await?;

        let stop = writer.correct(examined, pass, step).await;
        end = stop.as_ref().map_or(end, |(sequence, _)| *sequence);
        let passed = erased.partition_point(|sequence| *sequence < end);
        step.unknown.add(UnknownReason::Erased, passed as u64);
        step.processed += end - unread.start;
        unread.start = end;
        Ok(stop.map(|(_, why)| why))
    }

    /// Drops the parts that would only end parks which are gone from their lists, and notes the
    /// others, so that only real ones are counted.
    async fn forget_discarded(&self, examined: &mut [Examined]) -> Result<(), ServiceError> {
        let messaging = self.rollout.messaging();
        let group = self.route.topic.group;
        for Examined { difference, .. } in examined {
            let parts = difference.parts.iter();
            let open = parts.filter(|part| part.held.is_none());
            for index in Vec::from_iter(open.flat_map(|part| part.unparked.iter().copied())) {
                let entry = &difference.entries[index];
                let sequence = entry.parked.expect("it is parked");
                let mut next = Vec::new();
                if self.scope.is_stored(entry.author()) {
                    let after = Some(sequence - 1);
                    next = messaging
                        .parked_page(group, entry.author(), after, 1)
                        .await?;
                }
                if next
                    .first()
                    .is_none_or(|parked| parked.sequence != sequence)
                {
                    difference.discarded.insert(index);
                }
            }

            let discarded = &difference.discarded;
            difference.parts.retain(|part| {
                let has_parked = part.unparked.iter().any(|index| !discarded.contains(index));
                has_parked || part.subscriptions().next().is_some()
            });
        }
        Ok(())
    }

    async fn read_cursors(&mut self) -> Result<(), ServiceError> {
        let group = self.route.topic.group;
        // A dormant subscription takes no further event once its change has closed.
        for subscription in self
            .route
            .asynchronous_subscriptions()
            .filter(|subscription| {
                !subscription.is_dormant() || subscription.open_change().is_some()
            })
        {
            let messaging = self.rollout.messaging();
            let status = messaging.cursor_of(group, subscription.id).await??;
            self.cursors.insert(subscription.id, status.cursor.next);
        }
        Ok(())
    }

    /// Compares events until the page has taken long or is large. It then lowers `end`.
    async fn examine_all(
        &mut self,
        records: Vec<EventRecord>,
        end: &mut u64,
    ) -> Result<Vec<Examined>, ServiceError> {
        let places = records.iter().map(|record| record.event.payload).collect();
        let log = self.rollout.context.log();
        let texts = log.payloads(self.route.topic.group, places).await?;
        let mut time = PageTime::new(Instant::now());

        let mut examined = Vec::new();
        let mut bytes = 0;
        for (record, text) in records.into_iter().zip(texts) {
            let is_over = time.is_over(Instant::now());
            if !examined.is_empty() && (bytes >= limit::REQUEST_BYTES_MAX || is_over) {
                *end = record.event.sequence;
                break;
            }

            let event = Event::from_stored(text)
                .map_err(|_| ServiceError::bug("a stored event cannot be read"))?;
            let stored = Input::new(event);
            let Some(difference) = self.examine(&record, &stored).await? else {
                continue;
            };

            let missing = difference.parts.iter().flat_map(|part| &part.missing);
            let bodies = missing.filter_map(|missing| missing.wanted.body.as_ref());
            bytes += bodies.map(Bytes::len).sum::<usize>();
            bytes += difference.entries.len() * limit::ROW_BYTES;
            examined.push(Examined {
                record,
                event: stored.event,
                difference,
            });
        }
        Ok(examined)
    }

    /// Returns `None` if the redo does not concern the event.
    async fn examine(
        &mut self,
        record: &EventRecord,
        stored: &Input,
    ) -> Result<Option<Difference>, ServiceError> {
        let entries = record::read(&record.decisions);
        let mut case = Case {
            published: Published {
                event: &stored.event,
                acceptance: record.acceptance,
                at: record.event.accepted_at,
            },
            stored,
            entries: entries.as_deref().unwrap_or_default(),
            redone_at_format_6: record::redone_at_format_6(&record.decisions),
            stateful: Vec::new(),
            has_stateful_member: false,
        };
        if !case.is_in_scope(self.scope) {
            return Ok(None);
        }
        if self.is_refused_after_edit(&case).await? {
            return Ok(Some(Difference {
                left: [Left::Fails].into(),
                ..Difference::default()
            }));
        }

        let history = &self.scope.history;
        let mut decisions = record.decisions.iter().flat_map(|part| &part.decisions);
        let may_be_wrong = decisions
            .any(|made| history.affected_index(made.subscription).is_some())
            || self.selector.admissions.is_edited()
            || self.reach.may_take(&stored.event);
        if !may_be_wrong {
            return Ok(Some(Difference::default()));
        }

        let mut effect = Effect::default();
        if entries.is_none() || self.lacks_contents(case.entries) {
            effect.leave(UnknownReason::IncompleteRecord);
        } else if self.note_asynchronous(&mut case) {
            effect.leave(UnknownReason::Lagging);
        } else {
            effect = self.selector.effect(&case).await?;
            if self.is_behind_state(&case, &effect) {
                effect.leave(UnknownReason::Stateful);
            }
        }

        let mut difference = Difference::default();
        if !effect.altered.is_empty() {
            match self.compare(&case, &effect).await? {
                Ok(compared) => difference = compared,
                Err(why) => effect.left.extend([why]),
            }
        }
        difference.left.extend(effect.left);
        Ok(Some(difference))
    }

    /// Returns whether the edited topic would now refuse an event. The current admission runs
    /// first, because it may add a field that the schema requires.
    async fn is_refused_after_edit(&mut self, case: &Case<'_>) -> Result<bool, ServiceError> {
        let admissions = &mut self.selector.admissions;
        let edits_admission = admissions.is_edited();
        if !self.edits_checks && !edits_admission {
            return Ok(false);
        }

        let readmitted = admissions.readmit(case.published, case.stored).await?;
        let checked = match &readmitted.altered {
            // The replaced admission may have removed what the schema requires. The selector counts
            // such an event under that cause.
            _ if readmitted.is_undecided && edits_admission => return Ok(false),
            Some(altered) if !readmitted.is_undecided => altered,
            _ if self.edits_checks => case.stored,
            _ => return Ok(false),
        };
        Ok(self.today.refuses(checked).await)
    }

    async fn compare(
        &mut self,
        case: &Case<'_>,
        effect: &Effect,
    ) -> Result<Result<Difference, Left>, ServiceError> {
        let readmitted = effect.readmitted.as_ref();
        let input = match readmitted.and_then(|form| form.altered.as_ref()) {
            Some(altered) => (altered, false),
            None => (case.stored, true),
        };
        let sequence = case.published.acceptance.sequence;
        let cursors = &self.cursors;
        let lags = |id| cursors.get(&id).is_some_and(|next| *next <= sequence);
        let planned = self.today.plan(input, case.published.at, lags).await?;

        let comparer = Comparer {
            reader: self.selector.reader(case.stored),
            rights: self.rights,
            home: self.route.topic.group,
            paused: &self.today.paused,
            altered: &effect.altered,
        };
        Ok(planned.and_then(|planned| comparer.compare(case.entries.to_vec(), planned)))
    }

    /// Notes the stateful subscriptions that may take an event. Returns whether another one has yet
    /// to process it.
    fn note_asynchronous(&self, case: &mut Case<'_>) -> bool {
        let sequence = case.published.acceptance.sequence;
        for subscription in &self.asynchronous {
            let next = self.cursors.get(&subscription.id);
            let lags = next.is_some_and(|next| *next <= sequence);
            let matters = subscription.is_stateful || lags;
            if !matters || !subscription.reach.may_take(&case.stored.event) {
                continue;
            }
            if !subscription.is_stateful {
                return true;
            }

            let mut members = self.scope.present.iter();
            case.has_stateful_member |= members.any(|(member, _)| *member == subscription.index);
            case.stateful.push(subscription.index);
        }
        false
    }

    /// Returns whether the mistake may have altered what a stateful subscription does with an event,
    /// or what becomes of its output.
    fn is_behind_state(&self, case: &Case<'_>, effect: &Effect) -> bool {
        let history = &self.scope.history;
        let readmitted = effect.readmitted.as_ref();
        let has_other_input = self.selector.admissions.is_edited()
            && readmitted.is_some_and(|form| form.altered.is_some());

        case.stateful.iter().any(|stateful| {
            let mut members = self.scope.present.iter();
            has_other_input || members.any(|(member, _)| history.leads_to(*stateful, *member))
        })
    }

    /// Returns whether a record lacks the contents of its messages. Before format 6, it did not show
    /// the edits of earlier topics.
    fn lacks_contents(&self, entries: &[Entry]) -> bool {
        let history = &self.scope.history;
        let mut edited_topics = BTreeSet::<TopicId>::new();
        for entry in entries {
            let index = history.index_of(entry.author());
            let is_after_edit = !edited_topics.is_empty()
                && index.is_some_and(|index| {
                    let route = self
                        .scope
                        .catalog
                        .topics
                        .get(&history.timelines[index].name.topic);
                    route.is_none_or(|route| edited_topics.contains(&route.topic.id))
                });

            let is_unknown = |message: &RecordedDelivery| {
                message.detail.is_format_1
                    || (is_after_edit && message.content_hash == UNTOUCHED && message.is_current())
            };
            let is_affected = index.is_some_and(|index| history.is_affected(index));
            if is_affected && entry.messages.iter().any(is_unknown) {
                return true;
            }

            let edited = entry.decision.edited.as_ref();
            if is_after_edit || edited.is_some_and(|edited| edited.bytes > 0) {
                edited_topics.extend(&entry.decision.topics);
            }
        }
        false
    }
}

/// Returns whether a cursor, a redrive, a redo or a resend has decided on an event.
fn was_continued(record: &EventRecord) -> bool {
    let first = &record.decisions[0];
    let mut decisions = first.decisions.iter();
    record.decisions.len() > 1
        || first.corrected_at().is_some()
        || decisions.any(|decision| decision.provenance().is_some())
}
