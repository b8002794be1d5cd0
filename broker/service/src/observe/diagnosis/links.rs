//! The findings for links.

use std::sync::Arc;

use millrace_model::catalog::{Link, Queue};
use millrace_model::config::link::{Direction, LinkCounters, LinkState};
use millrace_model::config::subscription::{Destination, DestinationRef};
use millrace_model::observe::board::StatsKey;
use millrace_model::observe::finding::{Cause, Evidence, Finding, Severity};
use millrace_model::observe::metric::{LinkStats, Object, Stats};
use millrace_model::{Advice, Catalog, Feature};

use super::attention::{DiagnosisContext, EXAMINED_MAX, ExaminedFindings, WAIT_MAX};
use super::filters::run_phrase;
use super::findings::{counted, finding};
use crate::auth::access::Resource;
use crate::{Observe, Principal};

impl Observe<'_> {
    /// Examines the links that the caller may see, beginning with those most likely in trouble.
    pub(super) async fn examine_links(self, scope: DiagnosisContext<'_>) -> ExaminedFindings {
        // Every link would repeat the outage, after waiting for it.
        if !scope.leaderless.is_empty() {
            return ExaminedFindings::default();
        }

        // Suspects come first, and then the links whose credentials expire soonest.
        let all_links = scope.catalog.links.values();
        let mut links: Vec<Arc<Link>> = all_links
            .filter(|link| self.may_see_link(scope.principal, link))
            .cloned()
            .collect();
        links.sort_by_cached_key(|link| {
            let expiry = link.settings.config.remote.credentials_expire_at;
            (!self.is_suspect_link(scope, link), expiry.is_none(), expiry)
        });

        let skipped = links.split_off(links.len().min(EXAMINED_MAX));
        let skipped_suspects = skipped
            .iter()
            .filter(|link| self.is_suspect_link(scope, link))
            .count();

        let Ok(counters) =
            tokio::time::timeout(WAIT_MAX, self.count_links(scope.principal, &links)).await
        else {
            return (Vec::new(), skipped_suspects + links.len());
        };

        let mut findings = Vec::new();
        for (link, counters) in links.iter().zip(counters) {
            let name = link.name.as_str();
            let checks = [
                self.link_failure(link, &counters),
                self.link_expiry(link, &counters),
                self.link_rejections(scope, link, &counters),
                self.link_pause(name, &counters),
            ];
            for finding in checks.into_iter().flatten() {
                findings.push(finding.about(Object::Link, name));
            }
        }
        (findings, skipped_suspects)
    }

    fn may_see_link(self, principal: Principal, link: &Link) -> bool {
        self.auth()
            .may_get(principal, Resource::Link(link.name.as_str()))
    }

    /// Whether a link is paused, has dead letters, or is failing according to its latest stats.
    fn is_suspect_link(self, scope: DiagnosisContext<'_>, link: &Link) -> bool {
        if link.settings.config.paused || has_dead_letters(scope, link) {
            return true;
        }

        let key = StatsKey::Link(link.id(self.context.account()));
        let values = self.state.watch.now(key);
        let stats = values.and_then(|values| LinkStats::read(&values));
        stats.is_some_and(|stats| stats.failing > 0)
    }

    /// The failures of the inbound links that feed a queue, directly or through a topic.
    pub(super) async fn failing_inbound(self, principal: Principal, queue: &Queue) -> Vec<Finding> {
        let catalog = self.context.log().catalog();
        let links: Vec<Arc<Link>> = catalog
            .links
            .values()
            .filter(|link| feeds_queue(&catalog, link, queue) && self.may_see_link(principal, link))
            .take(EXAMINED_MAX)
            .cloned()
            .collect();
        if links.is_empty() {
            return Vec::new();
        }

        let counters = tokio::time::timeout(WAIT_MAX, self.count_links(principal, &links)).await;
        links
            .iter()
            .zip(counters.unwrap_or_default())
            .filter_map(|(link, counters)| self.link_failure(link, &counters))
            .collect()
    }

    /// Reports the error of a failing link.
    fn link_failure(self, link: &Link, counters: &LinkCounters) -> Option<Finding> {
        if counters.state != LinkState::Failing {
            return None;
        }

        let name = link.name.as_str();
        let error = counters.error.as_ref()?;
        let detail = without_quote(&error.detail);
        let text = format!("link {name} fails with {}: {detail}", error.code);
        let evidence = Evidence {
            cause: Some(format!("{}: {detail}", error.code)),
            ..Evidence::default()
        };

        let fix = if error.code == "queue_full" && self.could_drop_oldest(link) {
            let template = format!(
                "The link waits for space. To drop the oldest messages instead, {} {{}}.",
                run_phrase(&self.context.log().catalog(), Feature::DroppingLinks)
            );
            let update = self.command("link update --drop-oldest=true", &[name]);
            Advice::new(&template, [update])
        } else {
            let show = self.command("link show", &[name]);
            Advice::new("Run {}. The link retries by itself.", [show])
        };
        Some(finding(Cause::LinkFails, Severity::Warn, text, evidence).with(fix))
    }

    /// Whether the link waits for a queue that drops its oldest messages for other senders.
    fn could_drop_oldest(self, link: &Link) -> bool {
        let catalog = self.context.log().catalog();
        let config = &link.settings.config;
        let Destination::Queue(name) = &config.local else {
            return false;
        };

        let queue = catalog.queues.get(name);
        !config.drops_oldest(catalog.version)
            && queue.is_some_and(|queue| queue.is_bounded() && !queue.rejects_when_full())
    }

    /// Reports the last rejection of an event, as long as the link's dead letters wait.
    fn link_rejections(
        self,
        scope: DiagnosisContext<'_>,
        link: &Link,
        counters: &LinkCounters,
    ) -> Option<Finding> {
        let rejection = counters
            .incidents
            .iter()
            .find(|incident| incident.code == "dead_lettered")?;
        let queue = link.settings.config.dead_letter.as_ref()?;
        if !has_dead_letters(scope, link) {
            return None;
        }

        let name = &link.name;
        let detail = without_quote(&rejection.detail);
        let text = format!("link {name} has moved rejected events to {queue}: {detail}");
        let evidence = Evidence {
            cause: Some(detail.to_owned()),
            ..Evidence::default()
        };
        let fix = Advice::new("Run {}.", [self.command("link show", &[name.as_str()])]);
        Some(finding(Cause::LinkRejected, Severity::Warn, text, evidence).with(fix))
    }

    /// Notes a pause. It is deliberate, so only the alarm `link-lags` warns of one that lasts.
    fn link_pause(self, name: &str, counters: &LinkCounters) -> Option<Finding> {
        if counters.state != LinkState::Paused {
            return None;
        }

        let lag = counters.lag.unwrap_or(0);
        let text = match lag {
            0 => format!("link {name} is paused"),
            _ => format!("link {name} is paused, and events wait: {lag}"),
        };
        let fix = Advice::new("Run {}.", [self.command("link resume", &[name])]);
        Some(finding(Cause::LinkPaused, Severity::Info, text, counted(lag)).with(fix))
    }

    /// Warns if the link has reported that its credentials expire soon.
    fn link_expiry(self, link: &Link, counters: &LinkCounters) -> Option<Finding> {
        let is_expiring = counters
            .incidents
            .iter()
            .any(|incident| incident.code == "credentials_expiring");
        if !is_expiring {
            return None;
        }

        let name = &link.name;
        let expiry = link.settings.config.remote.credentials_expire_at?;
        let text = format!("the credentials of link {name} are valid until {expiry}");
        let update = self
            .command("link update", &[name.as_str()])
            .options("--credentials-from-env");
        let fix = Advice::new("Run {} with new ones.", [update]);
        let cause = Cause::LinkCredentialsExpiring;
        Some(finding(cause, Severity::Warn, text, Evidence::default()).with(fix))
    }
}

/// Whether a link is inbound, and delivers to a queue or to a topic with a subscription to it.
fn feeds_queue(catalog: &Catalog, link: &Link, queue: &Queue) -> bool {
    let config = &link.settings.config;
    if config.direction != Direction::Inbound {
        return false;
    }

    let topic = match &config.local {
        Destination::Queue(name) => return *name == queue.name,
        Destination::Topic(name) => name,
    };
    let Some(route) = catalog.topics.get(topic) else {
        return false;
    };
    route
        .subscriptions
        .values()
        .flat_map(|subscription| subscription.settings.config.all_destinations())
        .any(|to| matches!(to, DestinationRef::Queue(name) if *name == queue.name))
}

/// Whether the link's dead-letter queue has ready messages, according to the survey.
fn has_dead_letters(scope: DiagnosisContext<'_>, link: &Link) -> bool {
    let name = link.settings.config.dead_letter.as_ref();
    let queue = name.and_then(|name| scope.catalog.queues.get(name));
    let row = queue.and_then(|queue| scope.survey.queues.get(&queue.id));
    row.is_some_and(|row| row.now.state.ready > 0)
}

/// Cuts off a quote in parentheses. It can contain an event, and findings go into bundles.
fn without_quote(detail: &str) -> &str {
    detail.split_once(" (").map_or(detail, |(text, _)| text)
}
