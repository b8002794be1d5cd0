//! The findings for subscriptions.

use std::cmp::Reverse;

use futures::future::join_all;
use millrace_model::jobs::cursor::BlockReason;
use millrace_model::observe::finding::{Cause, Evidence, Finding, Severity};
use millrace_model::observe::metric::Object;
use millrace_model::{Advice, CliCommand, GroupId, SubscriptionId};

use super::NO_TIMERS;
use super::attention::{DiagnosisContext, EXAMINED_MAX, ExaminedFindings, WAIT_MAX};
use super::findings::{counted, finding};
use crate::auth::access::Resource;
use crate::base::lookup;
use crate::observe::survey::SubscriptionRow;
use crate::{Observe, ParkedSelection, SubscriptionName};

/// The codes of the block reasons under which a subscription still makes progress.
const SLOWING: [&str; 3] = ["plugin_overloaded", "plugin_slow", "overloaded"];

impl Observe<'_> {
    /// The survey's rows of the subscriptions that the caller may see.
    pub(super) fn visible_subscriptions<'s>(
        self,
        scope: DiagnosisContext<'s>,
    ) -> Vec<&'s SubscriptionRow> {
        let rows = scope.survey.subscriptions.iter().filter(|row| {
            let resource = Resource::Subscription(row.topic.as_str(), row.name.as_str());
            self.auth().may_get(scope.principal, resource)
        });
        rows.collect()
    }

    /// Examines the subscriptions with the most waiting events, concurrently.
    pub(super) async fn examine_subscriptions(
        self,
        scope: DiagnosisContext<'_>,
    ) -> ExaminedFindings {
        let mut rows = self.visible_subscriptions(scope);
        rows.sort_by_key(|row| Reverse(row.parked + row.lag));

        let mut examinations = Vec::new();
        for row in rows.iter().take(EXAMINED_MAX) {
            examinations.push(async move {
                tokio::time::timeout(WAIT_MAX, self.examine_subscription(scope, row)).await
            });
        }
        let results = join_all(examinations).await;

        // A subscription that timed out counts as not examined.
        let mut findings = Vec::new();
        let mut unexamined = rows.len();
        for (row, result) in rows.iter().zip(results) {
            let Ok(subscription_findings) = result else {
                continue;
            };
            unexamined -= 1;

            let path = format!("{}/{}", row.topic, row.name);
            for finding in subscription_findings {
                findings.push(finding.about(Object::Subscription, &path));
            }
        }
        (findings, unexamined)
    }

    /// Reports a subscription's pause or block, its held timers, and its parked events.
    async fn examine_subscription(
        self,
        scope: DiagnosisContext<'_>,
        row: &SubscriptionRow,
    ) -> Vec<Finding> {
        let topic = row.topic.as_str();
        let name = row.name.as_str();
        let Ok((route, subscription)) = lookup::subscription(scope.catalog, topic, name) else {
            return Vec::new();
        };
        let group = route.topic.group;
        if scope.leaderless.contains(&group) {
            return Vec::new();
        }

        let names = SubscriptionName::new(topic, name);
        let mut findings = Vec::new();

        // If a link owns the subscription, the link's findings cover a pause or a block.
        let is_link = subscription.owner.is_some();
        let is_paused = subscription.settings.config.paused && !is_link;
        if is_paused {
            let resume = self.command("subscription resume", &[topic, name]);
            findings.push(paused(row.parked + row.lag, resume));
        } else if row.lag > 0
            && !is_link
            && let Some(reason) = self.block_reason(scope.principal, names).await
        {
            let cursor = self.command("subscription cursor", &[topic, name]);
            let fix = Advice::new("{} shows the backlog.", [cursor]);
            findings.push(slowed_or_blocked(&reason, row.lag).with(fix));
        }

        if row.holds_timers
            && !is_paused
            && let Some(held) = self.held_timers(scope.principal, names).await
        {
            let reset = self.command("plugin state reset", &[&format!("{topic}/{name}")]);
            findings.push(timers_held(held.size.keys, reset));
        }

        if row.parked > 0 {
            let parked = self.examine_parked(row, group, subscription.id, is_paused);
            findings.extend(parked.await);
        }
        findings
    }

    /// Reports the parked events of a subscription, with the error code of the first one.
    async fn examine_parked(
        self,
        row: &SubscriptionRow,
        group: GroupId,
        subscription: SubscriptionId,
        is_paused: bool,
    ) -> Option<Finding> {
        let any_event = ParkedSelection::default();
        let page = self
            .messaging()
            .find_parked(group, subscription, &any_event, 1)
            .await;

        // The detail is left out: it can quote the event, and so needs `peek`.
        let (code, plugin) = match page {
            Ok(mut page) => {
                let first = page.found.pop()?;
                (Some(first.code), first.plugin)
            }
            Err(_) => (None, None),
        };

        // A pause parks events too. Failures from before it come first in the list.
        if is_paused && code.as_deref().is_none_or(|code| code == "paused") {
            return None;
        }

        let reason = match &code {
            Some(code) => format!(" The first has the code {code}."),
            None => String::new(),
        };
        let text = format!("Parked events: {}.{reason}", row.parked);
        let evidence = Evidence {
            cause: code,
            names: Vec::from_iter(plugin),
            ..counted(row.parked)
        };
        let name = format!("{}/{}", row.topic, row.name);
        let commands = ["parked list", "retry"].map(|words| self.command(words, &[&name]));
        let fix = Advice::new("{} shows why. Fix the cause, then run {}.", commands);
        Some(finding(Cause::Parked, Severity::Warn, text, evidence).with(fix))
    }

    /// Builds a command for resources of the request's account.
    pub(super) fn command(self, words: &str, operands: &[&str]) -> CliCommand {
        CliCommand::new(words)
            .account(self.context.account())
            .operands(operands)
    }
}

fn waiting_events(count: u64) -> String {
    match count {
        1 => "1 event is waiting.".to_owned(),
        _ => format!("{count} events are waiting."),
    }
}

/// A pause is deliberate, so it is only a note.
fn paused(waiting: u64, resume: CliCommand) -> Finding {
    let text = format!("The subscription is paused. {}", waiting_events(waiting));
    let note = finding(
        Cause::SubscriptionPaused,
        Severity::Info,
        text,
        counted(waiting),
    );
    note.with(Advice::new("Run {}.", [resume]))
}

fn slowed_or_blocked(reason: &BlockReason, lag: u64) -> Finding {
    let BlockReason {
        code,
        detail,
        plugin,
    } = reason;
    let (cause, severity, state) = if SLOWING.contains(&code.as_str()) {
        (Cause::SubscriptionSlowed, Severity::Warn, "slowed")
    } else {
        (Cause::SubscriptionBlocked, Severity::Bad, "blocked")
    };

    let backlog = waiting_events(lag);
    let text = format!("The subscription is {state} ({code}): {detail}. {backlog}");
    let evidence = Evidence {
        cause: Some(detail.clone()),
        names: Vec::from_iter(plugin.clone()),
        ..counted(lag)
    };
    finding(cause, severity, text, evidence)
}

fn timers_held(held: u64, reset: CliCommand) -> Finding {
    let text = format!("Timers are held: {NO_TIMERS}. Timers that wait: {held}.");
    let evidence = Evidence {
        cause: Some(NO_TIMERS.into()),
        ..counted(held)
    };
    finding(Cause::SubscriptionBlocked, Severity::Warn, text, evidence).with(Advice::new(
        "Deploy a version with timers to fire them. {} deletes them, and the state.",
        [reset],
    ))
}
