//! The findings for subscriptions.

use std::cmp::Reverse;

use futures::future::join_all;
use millrace_model::jobs::cursor::Obstacle;
use millrace_model::observe::finding::{Cause, Evidence, Finding, Severity};
use millrace_model::observe::metric::Object;
use millrace_model::{Advice, CliCommand};

use super::NO_TIMERS;
use super::attention::{EXAMINED_MAX, ExaminedFindings, Scope, WAIT_MAX};
use super::findings::{counted, finding};
use crate::auth::access::Resource;
use crate::base::lookup;
use crate::observe::survey::SubscriptionRow;
use crate::{Observe, ParkedSelection, SubscriptionName};

/// Obstacles under which a subscription still makes progress.
const SLOWING: [&str; 3] = ["plugin_overloaded", "plugin_slow", "overloaded"];

impl Observe<'_> {
    pub(super) fn visible_subscriptions<'s>(self, scope: Scope<'s>) -> Vec<&'s SubscriptionRow> {
        let rows = scope.survey.subscriptions.iter().filter(|row| {
            let resource = Resource::Subscription(row.topic.as_str(), row.name.as_str());
            self.auth().may_get(scope.principal, resource)
        });
        rows.collect()
    }

    pub(super) async fn examine_subscriptions(self, scope: Scope<'_>) -> ExaminedFindings {
        let mut rows = self.visible_subscriptions(scope);
        rows.sort_by_key(|it| Reverse(it.parked + it.lag));
        let examined = rows.iter().take(EXAMINED_MAX).map(|row| async move {
            let found = tokio::time::timeout(WAIT_MAX, self.examine_subscription(scope, row));
            let name = format!("{}/{}", row.topic, row.name);
            let found = found.await.ok()?.into_iter();
            Some(Vec::from_iter(
                found.map(|it| it.about(Object::Subscription, &name)),
            ))
        });
        let examined = Vec::from_iter(
            join_all(Vec::from_iter(examined))
                .await
                .into_iter()
                .flatten(),
        );
        let left = rows.len() - examined.len();
        (examined.into_iter().flatten().collect(), left)
    }

    async fn examine_subscription(self, scope: Scope<'_>, row: &SubscriptionRow) -> Vec<Finding> {
        let (topic, name) = (row.topic.as_str(), row.name.as_str());
        let found = lookup::subscription(scope.catalog, topic, name).ok();
        let Some((route, own)) = found.filter(|it| !scope.leaderless.contains(&it.0.topic.group))
        else {
            return Vec::new();
        };
        let (mut all, path) = (Vec::new(), format!("{topic}/{name}"));
        // The findings of its link cover a pause or a block.
        let is_link = own.owner.is_some();
        let is_paused = own.settings.config.paused && !is_link;
        if is_paused {
            let resume = self.command("subscription resume", &[topic, name]);
            all.push(paused(row.parked + row.lag, resume));
        } else if row.lag > 0
            && !is_link
            && let Some((_, obstacle)) = self.obstacle(scope.principal, topic, &row.name).await
        {
            let cursor = self.command("subscription cursor", &[topic, name]);
            let fix = Advice::new("{} shows the backlog.", [cursor]);
            all.push(held_up(&obstacle, row.lag).with(fix));
        }
        if row.holds_timers
            && !is_paused
            && let Some(held) = self
                .held_timers(scope.principal, SubscriptionName::new(topic, name))
                .await
        {
            let reset = self.command("plugin state reset", &[&path]);
            all.push(timers_held(held.size.keys, reset));
        }
        if row.parked == 0 {
            return all;
        }
        let any = ParkedSelection::default();
        let first = self
            .messaging()
            .find_parked(route.topic.group, own.id, &any, 1)
            .await;
        // The detail can quote the event, and so needs `peek`.
        let (code, plugin) = match first.map(|mut it| it.found.pop()) {
            Ok(None) => return all,
            Ok(Some(first)) => (Some(first.code), first.plugin),
            Err(_) => (None, None),
        };
        // A pause parks events too. Failures from before it come first.
        if is_paused && code.as_deref().is_none_or(|it| it == "paused") {
            return all;
        }
        let why = code
            .as_ref()
            .map(|it| format!(" The first has the code {it}."));
        let text = format!("Parked events: {}.{}", row.parked, why.unwrap_or_default());
        let evidence = Evidence {
            cause: code,
            names: Vec::from_iter(plugin),
            ..counted(row.parked)
        };
        let list = self.command("parked list", &[&path]);
        let fix = Advice::new("{} shows why. Fix the cause, then redrive them.", [list]);
        all.push(finding(Cause::Parked, Severity::Warn, text, evidence).with(fix));
        all
    }

    /// Builds a command for resources of the request's account.
    pub(super) fn command(self, words: &str, operands: &[&str]) -> CliCommand {
        CliCommand::new(words)
            .account(self.context.account())
            .operands(operands)
    }
}

/// A pause is deliberate, so it is only a note.
fn paused(waiting: u64, resume: CliCommand) -> Finding {
    let text = format!("The subscription is paused. Events that wait: {waiting}.");
    let found = finding(
        Cause::SubscriptionPaused,
        Severity::Info,
        text,
        counted(waiting),
    );
    found.with(Advice::new("Run {}.", [resume]))
}

fn held_up(obstacle: &Obstacle, lag: u64) -> Finding {
    let Obstacle {
        code,
        detail,
        plugin,
    } = obstacle;
    let (cause, severity, state) = if SLOWING.contains(&code.as_str()) {
        (Cause::SubscriptionSlowed, Severity::Warn, "slowed")
    } else {
        (Cause::SubscriptionBlocked, Severity::Bad, "blocked")
    };
    let text = format!("The subscription is {state} ({code}): {detail}. Events that wait: {lag}.");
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
