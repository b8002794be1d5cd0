//! The facts about a change under review, on which its rules decide.

use std::collections::{BTreeMap, BTreeSet};

use millrace_model::base::unknown::UnknownReason;
use millrace_model::config::pipeline::label;
use millrace_model::config::routing::Routing;
use millrace_model::rollout::backtest::BacktestReport;
use millrace_model::rollout::change::{
    ChangeState, MemberConfig, MemberName, Rules, Side, is_accepted,
};
use millrace_model::rollout::lookup_change::LookupChange;
use millrace_model::rollout::review::{Remark, RemarkCode, ReviewRequest, ReviewedMember};
use millrace_model::{Account, Catalog, Name, Revision, SubscriptionConfig, SubscriptionId};

use crate::ServiceError;
use crate::rollout::rehearse::impact::tally::Tally;
use crate::rollout::rehearse::impact::{HOUR_MS, VisibleNames};
use crate::rollout::rehearse::rehearsal::sides::Sides;

pub(super) struct Subject<'s> {
    pub(super) request: &'s ReviewRequest,
    /// The whole catalog, with its trials.
    pub(super) current: &'s Catalog,
    pub(super) sides: &'s Sides,
    pub(super) members: Vec<Member<'s>>,
    pub(super) names: VisibleNames,
    pub(super) tally: &'s Tally,
    /// The events that reached the change in the last hour, or may have.
    pub(super) traffic: u64,
    /// The asynchronous subscriptions that are members, or lead to one.
    pub(super) cursors: BTreeMap<SubscriptionId, CursorFacts>,
}

pub(super) struct CursorFacts {
    pub(super) lag: u64,
    pub(super) timers: u64,
    pub(super) progress: Progress,
    /// Whether it has events from before the admission that is in force.
    pub(super) has_old_backlog: bool,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Progress {
    Running,
    /// It waits, as for a full queue.
    Blocked,
    Paused,
    /// Its plugin fails on the next event.
    Stopped,
}

pub(super) struct Member<'s> {
    /// Its position in the request.
    pub(super) index: usize,
    pub(super) id: SubscriptionId,
    pub(super) name: MemberName,
    pub(super) wish: &'s ReviewedMember,
    pub(super) old: Option<Rules>,
    pub(super) new: Option<Rules>,
    configs: [Option<MemberConfig>; 2],
    /// The topics whose subscriptions get its output.
    pub(super) below: BTreeSet<&'s Name>,
}

impl<'s> Member<'s> {
    pub(super) fn new(
        sides: &'s Sides,
        index: usize,
        name: MemberName,
        wish: &'s ReviewedMember,
    ) -> Result<Self, ServiceError> {
        let stored = sides
            .catalogs
            .each_ref()
            .map(|catalog| catalog.member(&name));
        let Some(id) = stored.iter().flatten().map(|stored| stored.id).next() else {
            let detail = format!("{} exists on neither side", name.short());
            return Err(ServiceError::problem(
                &format!("/review/members/{index}"),
                "invalid_value",
                detail,
            ));
        };

        let configs = stored.map(|stored| Some(stored?.config));
        let [old, new] = configs
            .each_ref()
            .map(|config| config.as_ref().map(MemberConfig::rules));
        Ok(Self {
            index,
            id,
            below: sides.below(&name),
            name,
            wish,
            old,
            new,
            configs,
        })
    }

    pub(super) fn subscription(&self, side: Side) -> Option<&SubscriptionConfig> {
        match self.configs[side as usize].as_ref()? {
            MemberConfig::Subscription(config) => Some(config),
            MemberConfig::Topic(_) => None,
        }
    }

    /// Returns the fields in which its sides differ; none if it is added or removed.
    pub(super) fn fields(&self) -> Vec<&'static str> {
        let both = self.old.as_ref().zip(self.new.as_ref());
        both.map(|(old, new)| old.differences(new))
            .unwrap_or_default()
    }

    pub(super) fn changes_version(&self) -> bool {
        self.fields().contains(&"version")
    }

    /// Returns the names of the lookups of which it gets another version.
    pub(super) fn replaced_lookups(&self) -> BTreeSet<String> {
        let Some((old, new)) = self.old.as_ref().zip(self.new.as_ref()) else {
            return BTreeSet::new();
        };
        let changes = LookupChange::between(old.version.stages.iter(), &new.version.stages);
        changes.into_iter().map(|change| change.lookup).collect()
    }

    pub(super) fn changes_filter(&self) -> bool {
        let filter = |side| self.subscription(side).map(|config| &config.filter);
        filter(Side::Old) != filter(Side::New)
    }

    pub(super) fn changes_run(&self) -> bool {
        let both = self
            .subscription(Side::Old)
            .zip(self.subscription(Side::New));
        both.is_some_and(|(old, new)| old.run != new.run)
    }

    pub(super) fn takes_over_state(&self) -> bool {
        self.wish.rollout.takes_over_state() && self.changes_version() && !self.changes_run()
    }

    /// Returns whether no rollback could undo its write. A switch can still start a cursor.
    pub(super) fn is_irreversible(&self, in_trial: bool) -> bool {
        let has_start = self
            .subscription(Side::New)
            .is_some_and(|config| config.start.is_some());
        let starts_cursor = self.changes_run() || (self.old.is_none() && has_start);
        self.takes_over_state() || (in_trial && starts_cursor)
    }

    /// Returns whether its output can reach `reader`. No admission gets events from other topics.
    pub(super) fn feeds(&self, reader: &MemberName) -> bool {
        reader.subscription.is_some() && self.below.contains(&reader.topic)
    }

    pub(super) fn short_versions(&self, account: Account) -> [Routing; 2] {
        [&self.old, &self.new].map(|rules| {
            let mut version = rules.clone().unwrap_or_default().version;
            account.shorten(&mut version);
            version
        })
    }

    pub(super) fn report(
        &self,
        subject: &Subject<'_>,
        quotes_events: bool,
    ) -> Option<BacktestReport> {
        let mut report = subject.tally.reports.get(&self.id)?.clone();
        let [old, new] = self.short_versions(subject.sides.account);
        report.from = (!old.stages.is_empty()).then(|| label(&old.stages));
        report.to = label(&new.stages);

        if !quotes_events {
            report.edited.examples.clear();
            for reason in report
                .newly_failing
                .reasons
                .iter_mut()
                .chain(&mut report.newly_passing.reasons)
            {
                reason.detail.clear();
            }
        }
        Some(report)
    }
}

impl Subject<'_> {
    /// Returns whether a member gets another version of a secret lookup.
    pub(super) fn replaces_secret(&self) -> bool {
        self.members.iter().any(|member| {
            let Some((old, new)) = member.old.as_ref().zip(member.new.as_ref()) else {
                return false;
            };
            self.current
                .replaced_secret(&old.version.stages, &new.version.stages)
                .is_some()
        })
    }

    /// Returns whether there are only additions, only removals or only settings.
    pub(super) fn is_simple(&self) -> bool {
        let effect = |member: &Member<'_>| (member.old.is_some(), member.new.is_some());
        self.members
            .iter()
            .all(|member| effect(member) == effect(&self.members[0]) && !member.changes_version())
    }

    /// Returns whether each member goes back to what it was before its last change.
    pub(super) fn is_revert(&self) -> bool {
        let members = self.members.iter();
        let sides = members.map(|member| (&member.name, member.old.as_ref(), member.new.as_ref()));
        self.current.is_revert(self.sides.account, sides)
    }

    /// Returns the revision at which a change of the account has last ended. Unlike that of the
    /// catalog, it is the same in two verdicts on the same routing.
    pub(super) fn latest_ending(&self) -> Revision {
        let changes = self.current.changes.of(self.sides.account);
        let ended = changes.filter(|change| change.state != ChangeState::Running);
        let revisions = ended.map(|change| change.latest.revision);
        revisions.max().unwrap_or(Revision(0))
    }

    /// Returns whether the comparison covers the recent traffic.
    pub(super) fn is_checked(&self) -> bool {
        let impact = &self.tally.impact;
        let may_have_dropped = impact.unknown.has(UnknownReason::NotRetained)
            || impact.unknown.has(UnknownReason::Hidden);
        let has_dropped_traffic = may_have_dropped && self.traffic > self.tally.recent;
        impact.reached > 0
            && !has_dropped_traffic
            && self.tally.recent_unchecked == 0
            && !impact.unknown.has(UnknownReason::LimitReached)
    }

    /// Estimates how many events reach the change in so many seconds.
    pub(super) fn events_within(&self, seconds: u32) -> u64 {
        let tally = self.tally;
        let sampled_ms = tally.impact.since.map_or(HOUR_MS, |since| {
            HOUR_MS.saturating_sub(since.since(tally.hour_ago))
        });
        let hourly = self.traffic.max(tally.recent * HOUR_MS / sampled_ms.max(1));
        hourly * u64::from(seconds) / 3_600
    }

    pub(super) fn can_redo(&self) -> bool {
        let is_stateful = self
            .members
            .iter()
            .all(|member| self.sides.is_stateful(member.id));
        // Nobody expects a mere addition or removal to apply to the past, unless it undoes a
        // removal.
        let restores = self.members[0].old.is_none() && self.is_revert();

        // The redo of an outage would extend it into the past.
        let starves_queue =
            self.tally.hazards.starved_queues().next().is_some() && !self.is_revert();

        self.tally.impact.changed > 0
            && !starves_queue
            && !is_stateful
            && (restores || !self.is_simple())
    }

    pub(super) fn member(&self, id: SubscriptionId) -> Option<&Member<'_>> {
        self.members.iter().find(|member| member.id == id)
    }

    /// Names a resource for the caller.
    pub(super) fn describe(&self, id: SubscriptionId) -> String {
        match self.names.resource(id) {
            Some(name) if name.subscription.is_some() => format!("subscription {}", name.path()),
            Some(name) => format!("topic {}", name.topic),
            None => "a subscription that you may not read".to_owned(),
        }
    }

    pub(super) fn accepts(&self, member: &Member<'_>, consent: &str) -> bool {
        is_accepted(&self.request.accept, consent)
            || is_accepted(&member.wish.rollout.accept, consent)
    }
}

#[derive(Default)]
pub(super) struct Remarks {
    pub(super) objections: Vec<Remark>,
    pub(super) warnings: Vec<Remark>,
}

impl Remarks {
    pub(super) fn warn(&mut self, member: &Member<'_>, code: RemarkCode, detail: String) {
        self.warnings.push(Remark {
            code,
            member: member.index,
            detail,
            accept: Vec::new(),
        });
    }

    /// Adds an objection, or a warning if `consent` was given.
    pub(super) fn object(
        &mut self,
        subject: &Subject<'_>,
        member: &Member<'_>,
        code: RemarkCode,
        consent: String,
        detail: String,
    ) {
        let list = if subject.accepts(member, &consent) {
            &mut self.warnings
        } else {
            &mut self.objections
        };
        list.push(Remark {
            code,
            member: member.index,
            detail,
            accept: vec![consent],
        });
    }
}

/// Formats a count with its noun, as in "1 event" or "2 events".
pub(super) fn count(number: u64, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}
