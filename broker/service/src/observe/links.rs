//! The current state of links.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use millrace_model::auth::access::{AccessRequest, Action, Resource};
use millrace_model::catalog::Link;
use millrace_model::config::link::{
    Activity, Cause, Direction, LinkCounters, LinkState, Progress, RemoteKind, StoredLinkState,
    Tally,
};
use millrace_model::config::subscription::{Destination, DestinationRef};
use millrace_model::jobs::cursor::Cursor;
use millrace_model::observe::board::StatsKey;
use millrace_model::observe::metric::{LinkStats, Stats, SubscriptionStats};
use millrace_model::{Account, Advice, CliCommand, Feature, Timestamp};
use tokio::time::timeout;

use super::Observe;
use crate::auth::access::Principal;
use crate::base::error::ServiceError;
use crate::{CursorStatus, Span};

/// A group without a leader must not hold up the other counters.
const COUNT_WAIT: Duration = Duration::from_secs(1);

/// How long before its credentials expire a link warns.
const EXPIRY_WARNING_MS: u64 = 24 * 3_600_000;

impl Observe<'_> {
    /// The counters of a link.
    ///
    /// # Errors
    /// `forbidden`.
    pub async fn link_counters(
        self,
        principal: Principal,
        link: Arc<Link>,
    ) -> Result<Option<LinkCounters>, ServiceError> {
        self.auth()
            .authorize(principal, Action::Get, Resource::Link(link.name.as_str()))
            .await?;
        Ok(self.count_links(principal, &[link]).await.pop())
    }

    /// The counters of those `links` that the caller may read. They must come from the list of
    /// `span`.
    ///
    /// # Errors
    /// `forbidden`.
    pub async fn link_usage(
        self,
        principal: Principal,
        span: Span<'_>,
        links: &[Arc<Link>],
    ) -> Result<Vec<Option<LinkCounters>>, ServiceError> {
        let pattern = format!("{}*", span.prefix);
        let readable = self
            .auth()
            .authorize_span(principal, Action::Get, Resource::Link(&pattern), span)
            .await?;

        let counted = links.iter().zip(self.count_links(principal, links).await);
        Ok(counted
            .map(|(link, counters)| readable.shows(link.name.as_str()).then_some(counters))
            .collect())
    }

    /// The counters of `links`, in the same order. The caller has authorized them.
    pub(super) async fn count_links(
        self,
        principal: Principal,
        links: &[Arc<Link>],
    ) -> Vec<LinkCounters> {
        if links.is_empty() {
            return Vec::new();
        }

        // A link runs on one node. Ignore a node that still runs an older version of it.
        let nodes = self.state.reports.links().await;
        let counts = links.iter().map(|link| {
            let id = link.id(self.context.account());
            let activity = nodes
                .values()
                .flatten()
                .filter_map(|activities| activities.get(&id))
                .find(|activity| activity.running == Some(link.settings.version));
            self.count_link(principal, link, id, activity)
        });
        join_all(counts).await
    }

    /// Combines a link's stats, the `activity` of the node that runs it, and what the groups store.
    async fn count_link(
        self,
        principal: Principal,
        link: &Link,
        id: u64,
        activity: Option<&Activity>,
    ) -> LinkCounters {
        let config = &link.settings.config;
        let now = self.context.clock().now();
        let values = self.state.watch.now(StatsKey::Link(id));
        let stats = values
            .and_then(|values| LinkStats::read(&values))
            .unwrap_or_default();

        let mut counters = LinkCounters {
            transferred: stats.transferred,
            dead_lettered: stats.dead_lettered,
            lost: stats.lost,
            ..LinkCounters::default()
        };
        if let Some(activity) = activity {
            counters.lag = activity.backlog;
            counters.error.clone_from(&activity.error);
            counters.incidents.extend(activity.last_dead_letter.clone());
            counters.incidents.extend(activity.backlog_error.clone());
        }

        if let Err(error) = self.count_outbound(link, &mut counters).await {
            counters.error.get_or_insert_with(|| count_error(&error));
        }
        self.count_stored(link, id, &mut counters).await;

        counters
            .incidents
            .extend(expiry_warning(link, self.context.account(), now));
        if self.context.full_catalog().recovery.is_held() {
            let end_hold = CliCommand::new("cluster end-hold");
            let advice = Advice::new("the cluster is on hold: run {}", [end_hold]);
            counters
                .incidents
                .insert(0, Cause::with_advice("on_hold", advice));
        }

        if stats.oldest > 0 && counters.lag != Some(0) {
            counters.lag_seconds = (now.0 / 1_000).saturating_sub(stats.oldest);
        }
        counters.state = match activity {
            _ if config.paused => LinkState::Paused,
            _ if counters.error.is_some() => LinkState::Failing,
            Some(_) => LinkState::Running,
            None => LinkState::Starting,
        };

        // A cause can quote an event, which only those may see who may peek at the local end.
        let local = match &config.local {
            Destination::Queue(name) => Resource::Queue(name.as_str()),
            Destination::Topic(name) => Resource::Topic(name.as_str()),
        };
        let may_peek = self
            .auth()
            .may_do(principal, AccessRequest::new(Action::Peek, local));
        let causes = counters.error.iter_mut().chain(&mut counters.incidents);
        for cause in causes {
            cause.reveal(may_peek);
        }
        counters
    }

    /// Raises the counts of the nodes, which a crash cuts short, to those stored with the events.
    async fn count_stored(self, link: &Link, id: u64, counters: &mut LinkCounters) {
        let config = &link.settings.config;
        let inbound = (config.direction == Direction::Inbound).then(|| config.local.as_ref());
        let dead_letter_queue = config.dead_letter.as_ref().map(DestinationRef::Queue);

        for (to, count) in [
            (inbound, &mut counters.transferred),
            (dead_letter_queue, &mut counters.dead_lettered),
        ] {
            let Some(to) = to else { continue };
            if let Ok(Ok(stored)) = timeout(COUNT_WAIT, self.messaging().count_stored(id, to)).await
            {
                *count = stored.max(*count);
            }
        }
    }

    /// Adds what the groups store of an outbound link.
    async fn count_outbound(
        self,
        link: &Link,
        counters: &mut LinkCounters,
    ) -> Result<(), ServiceError> {
        let catalog = self.context.log().catalog();
        let Some((subscription, buffer)) = catalog.link_parts(link) else {
            return Ok(());
        };

        // In this order, an event that passes from the topic to the buffer cannot be missed.
        let group = catalog.placement.subscription(subscription.id);
        let CursorStatus { cursor, last } =
            self.messaging().cursor_of(group, subscription.id).await??;
        counters.lag = Some(cursor.lag(last) + self.catalog().count(buffer).await??.entries());

        let StoredLinkState { progress, tally } = self.messaging().link_progress(buffer).await?;
        let missed = cursor.missed;
        let lost = progress.lost;
        counters.transferred = counters.transferred.max(tally.transferred);
        counters.lost = missed + lost + tally.skipped;
        counters.error = counters.error.take().or_else(|| cursor_error(&cursor));

        let incidents = &mut counters.incidents;
        let values = self
            .state
            .watch
            .now(StatsKey::Subscription(subscription.id));
        let stats = values.and_then(|values| SubscriptionStats::read(&values));
        let parked = stats.map_or(0, |stats| stats.parked_events);
        if parked > 0 {
            let detail = format!(
                "subscription {} has {parked} parked events",
                subscription.name
            );
            incidents.push(incident("parked", 0, detail.into()));
        }

        if missed > 0 {
            let detail = format!(
                "the topic dropped {missed} events before the link read them: raise its retention"
            );
            incidents.push(incident("retention", 0, detail.into()));
        }

        if lost > 0
            && let Destination::Topic(local) = &link.settings.config.local
        {
            let mut advice = if self.context.format().has(Feature::AccountableLinks) {
                let topic = self.context.topic(local.as_str()).await?;
                let first = self.messaging().retained_range(&topic).await?.first;
                replay_advice(self.context.account(), link, &tally, lost, first)
            } else {
                format!(
                    "Replay subscription {} to send them again",
                    subscription.name
                )
                .into()
            };
            advice.text = format!(
                "the target lost {lost} events that it had: it was restored or replaced. {}",
                advice.text
            );
            incidents.push(incident("target_restored", progress.lost_at, advice));
        }

        add_skips_and_restore(&progress, &tally, incidents);
        Ok(())
    }
}

/// What stops the subscription of a link. A full buffer is only a symptom.
pub(super) fn cursor_error(cursor: &Cursor) -> Option<Cause> {
    let obstacle = cursor.obstacle.as_ref()?;
    if obstacle.code == "queue_full" || obstacle.is_advisory() {
        return None;
    }

    Some(match &obstacle.plugin {
        Some(plugin) => {
            let detail = format!("plugin {plugin} fails on an event");
            Cause::new(&obstacle.code, &detail).quoting(&obstacle.detail)
        }
        None => Cause::new(&obstacle.code, &obstacle.detail),
    })
}

/// Converts an error of counting. The text of `no_quorum` recommends a command.
fn count_error(error: &ServiceError) -> Cause {
    let mut cause = Cause::new(error.code(), &error.to_string());
    if cause.code == "no_quorum" {
        cause
            .commands
            .push(CliCommand::new("cluster status").to_string());
    }
    cause
}

/// Builds an incident that began at `since_ms`, or at an unknown time if that is 0.
fn incident(code: &'static str, since_ms: u64, advice: Advice) -> Cause {
    Cause {
        since: (since_ms > 0).then_some(Timestamp(since_ms)),
        ..Cause::with_advice(code, advice)
    }
}

/// Adds the incidents for events that had too many hops, and for a restore of this cluster.
fn add_skips_and_restore(progress: &Progress, tally: &Tally, incidents: &mut Vec<Cause>) {
    if tally.skipped > 0 {
        let detail = format!(
            "{} events had passed too many links to be sent, the last with sequence {}: set \
                 `dead_letter` to keep such events",
            tally.skipped, tally.last_skipped
        );
        incidents.push(incident("too_many_hops", 0, detail.into()));
    }
    if progress.restored_at > 0 {
        let detail = "this cluster was restored: events that were waiting at the time of the \
                          backup may have reached the target twice";
        incidents.push(incident(
            "source_restored",
            progress.restored_at,
            detail.into(),
        ));
    }
}

/// What to do about the events that a target has lost.
fn replay_advice(
    request_account: Account,
    link: &Link,
    tally: &Tally,
    lost: u64,
    first_retained: u64,
) -> Advice {
    let retained_missing = tally
        .missing()
        .filter(|range| *range.end() >= first_retained);
    let Some((range, parts)) = retained_missing.zip(link.parts()) else {
        return match tally.replayed_to {
            1.. if tally.missing().is_none() => "A replay has sent those that the topic retained",
            _ => "The topic no longer retains them",
        }
        .into();
    };

    let from = first_retained.max(*range.start());
    let to = range.end();
    let (account, topic) = Account::split(parts.topic.as_str());
    let replay = CliCommand::new("subscription replay")
        .operands(&[topic, parts.subscription.as_str()])
        .options(&format!("--from {from} --to {to}"))
        .account(account.unwrap_or(request_account));

    let warning = match tally.has_surplus {
        0 => "",
        _ => ". The range also has events that the target has or has rejected, which come twice",
    };
    let is_partial = first_retained > 1
        && tally.missing_from <= first_retained
        && (tally.missing_to + 1).saturating_sub(first_retained) < lost;
    let template = if is_partial {
        format!("The topic no longer retains those before event {from}. Send the others with {{}}")
    } else {
        "Send them again with {}".to_owned()
    };
    Advice::new(&template, [replay]).followed_by(warning)
}

/// Warns of credentials that have expired, or expire within [`EXPIRY_WARNING_MS`].
fn expiry_warning(link: &Link, request_account: Account, now: Timestamp) -> Option<Cause> {
    let at = link.settings.config.remote.credentials_expire_at?;
    if at.since(now) > EXPIRY_WARNING_MS {
        return None;
    }

    let (account, name) = Account::split(link.name.as_str());
    let source = match link.settings.config.remote.kind {
        RemoteKind::Millrace => "--remote-token-file FILE",
        RemoteKind::Sqs | RemoteKind::Cmq => "--credentials-from-env",
    };
    let update = CliCommand::new("link update")
        .operands(&[name])
        .options(source)
        .account(account.unwrap_or(request_account));

    let verb = if at > now { "expire" } else { "expired" };
    let template = format!("the credentials {verb} at {at}: set new ones with {{}}");
    let advice = Advice::new(&template, [update]);
    Some(Cause::with_advice("credentials_expiring", advice))
}
