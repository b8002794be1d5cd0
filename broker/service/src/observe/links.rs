//! The current state of links.

use std::sync::Arc;

use futures::future::join_all;
use millrace_model::Timestamp;
use millrace_model::access::{Action, Resource};
use millrace_model::board::Thing;
use millrace_model::catalog::Link;
use millrace_model::cursor::Cursor;
use millrace_model::link::{Activity, Cause, LinkCounters, LinkState};
use millrace_model::metric::{Figures, LinkFigures, SubscriptionFigures};

use super::Observe;
use crate::auth::access::Principal;
use crate::base::error::ServiceError;
use crate::jobs::cursor::is_advisory;

impl Observe<'_> {
    /// The counters of `links`, whose names match `pattern`.
    ///
    /// # Errors
    /// `forbidden`.
    pub async fn link_counters(
        self,
        principal: Principal,
        pattern: &str,
        links: &[Arc<Link>],
    ) -> Result<Vec<LinkCounters>, ServiceError> {
        self.auth()
            .authorize(principal, Action::Get, Resource::Link(pattern))
            .await?;
        if links.is_empty() {
            return Ok(Vec::new());
        }
        let nodes = self.state.reports.links().await;
        Ok(join_all(links.iter().map(|link| {
            let id = link.id(self.context.account());
            let mut activities = nodes.values().flatten().filter_map(|it| it.get(&id));
            self.count_link(
                link,
                id,
                activities.find(|it| it.running == Some(link.settings.version)),
            )
        }))
        .await)
    }

    async fn count_link(self, link: &Link, id: u64, activity: Option<&Activity>) -> LinkCounters {
        let figures = self
            .state
            .watch
            .now(Thing::Link(id))
            .and_then(|it| LinkFigures::read(&it))
            .unwrap_or_default();
        let mut counters = LinkCounters {
            lag: activity.and_then(|it| it.backlog),
            transferred: figures.transferred,
            dead_lettered: figures.dead_lettered,
            lost: figures.lost,
            incidents: Vec::from_iter(activity.and_then(|it| it.last_dead_letter.clone())),
            error: activity.and_then(|it| it.error.clone()),
            ..LinkCounters::default()
        };
        if let Err(error) = self.count_outbound(link, &mut counters).await {
            counters
                .error
                .get_or_insert_with(|| Cause::new(error.code(), &error.to_string()));
        }
        if figures.oldest > 0 && counters.lag != Some(0) {
            counters.lag_seconds =
                (self.context.clock().now().0 / 1_000).saturating_sub(figures.oldest);
        }
        counters.state = match activity {
            _ if link.settings.config.paused => LinkState::Paused,
            _ if counters.error.is_some() => LinkState::Failing,
            Some(_) => LinkState::Running,
            None => LinkState::Starting,
        };
        counters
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
        let (cursor, last) = self
            .messaging()
            .cursor_of(
                catalog.placement.subscription(subscription.id),
                subscription.id,
            )
            .await??;
        counters.lag = Some(cursor.lag(last) + self.catalog().count(buffer).await??.entries());
        let progress = self.messaging().link_progress(buffer).await?;
        let (missed, lost) = (cursor.missed, progress.lost);
        counters.lost = missed + lost;
        counters.error = counters.error.take().or_else(|| cursor_error(&cursor));
        let mut add = |code, at, detail: &str| {
            counters.incidents.push(Cause {
                since: (at > 0).then_some(Timestamp(at)),
                ..Cause::new(code, detail)
            });
        };
        let figures = self.state.watch.now(Thing::Subscription(subscription.id));
        if let Some(parked @ 1..) = figures
            .and_then(|it| SubscriptionFigures::read(&it))
            .map(|it| it.parked_events)
        {
            add(
                "parked",
                0,
                &format!(
                    "subscription {} has {parked} parked events",
                    subscription.name
                ),
            );
        }
        if missed > 0 {
            add(
                "retention",
                0,
                &format!(
                    "the topic dropped {missed} events before the link read them: raise its retention"
                ),
            );
        }
        if lost > 0 {
            let detail = format!(
                "the target lacks {lost} events that it had confirmed: it was restored or replaced. \
                 Replay subscription {} to send them again",
                subscription.name
            );
            add("target_restored", progress.lost_at, &detail);
        }
        if progress.restored_at > 0 {
            let detail = "this cluster was restored: events that were waiting at the time of the \
                          backup may have reached the target twice";
            add("source_restored", progress.restored_at, detail);
        }
        Ok(())
    }
}

/// What stops the subscription of a link. A full buffer is only a symptom.
pub(super) fn cursor_error(cursor: &Cursor) -> Option<Cause> {
    let obstacle = cursor
        .obstacle
        .as_ref()
        .filter(|it| it.code != "queue_full" && !is_advisory(it))?;
    Some(Cause::new(&obstacle.code, &obstacle.detail))
}
