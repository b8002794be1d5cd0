//! The findings for links.

use std::sync::Arc;

use millrace_model::catalog::{Link, Queue};
use millrace_model::config::link::{Direction, LinkCounters, LinkState};
use millrace_model::config::subscription::{Destination, DestinationRef};
use millrace_model::observe::board::StatsKey;
use millrace_model::observe::finding::{Cause, Evidence, Finding, Severity};
use millrace_model::observe::metric::{Figures, LinkFigures, Object};
use millrace_model::{Advice, Feature, Name};

use super::attention::{EXAMINED_MAX, ExaminedFindings, Scope, WAIT_MAX};
use super::filters::run_phrase;
use super::findings::{counted, finding};
use crate::auth::access::Resource;
use crate::{Observe, Principal};

impl Observe<'_> {
    pub(super) async fn examine_links(self, scope: Scope<'_>) -> ExaminedFindings {
        // Every link would repeat the outage, after waiting for it.
        if !scope.leaderless.is_empty() {
            return ExaminedFindings::default();
        }
        let is_suspect = |link: &Arc<Link>| {
            if link.settings.config.paused || has_dead_letters(scope, link) {
                return true;
            }
            let stats = self
                .state
                .watch
                .now(StatsKey::Link(link.id(self.context.account())));
            stats
                .and_then(|it| LinkFigures::read(&it))
                .is_some_and(|it| it.failing > 0)
        };
        let visible = |it: &&Arc<Link>| {
            self.auth()
                .may_get(scope.principal, Resource::Link(it.name.as_str()))
        };
        let mut links = Vec::from_iter(scope.catalog.links.values().filter(visible).cloned());
        let expires = |it: &Arc<Link>| it.settings.config.remote.credentials_expire_at;
        links.sort_by_cached_key(|it| (!is_suspect(it), expires(it).is_none(), expires(it)));
        let rest = links.split_off(links.len().min(EXAMINED_MAX));
        let left = rest.iter().filter(|it| is_suspect(it)).count();
        let Ok(counters) =
            tokio::time::timeout(WAIT_MAX, self.count_links(scope.principal, &links)).await
        else {
            return (Vec::new(), left + links.len());
        };
        let found = links.iter().zip(counters).flat_map(|(link, counters)| {
            let name = link.name.as_str();
            let found = [
                self.link_failure(link, &counters),
                self.link_expiry(link, &counters),
                self.link_rejections(scope, link, &counters),
                self.link_pause(name, &counters),
            ];
            found
                .into_iter()
                .flatten()
                .map(|it| it.about(Object::Link, name))
        });
        (found.collect(), left)
    }

    /// The failures of the inbound links that feed a queue, directly or through a topic.
    pub(super) async fn failing_inbound(self, principal: Principal, queue: &Queue) -> Vec<Finding> {
        let catalog = self.context.log().catalog();
        let delivers = |topic: &Name| {
            let all = catalog
                .topics
                .get(topic)
                .into_iter()
                .flat_map(|it| it.subscriptions.values());
            let mut to = all.flat_map(|it| it.settings.config.all_destinations());
            to.any(|it| matches!(it, DestinationRef::Queue(name) if *name == queue.name))
        };
        let feeds = |link: &&Arc<Link>| {
            let config = &link.settings.config;
            let is_local = match &config.local {
                Destination::Queue(name) => *name == queue.name,
                Destination::Topic(name) => delivers(name),
            };
            config.direction == Direction::Inbound
                && is_local
                && self
                    .auth()
                    .may_get(principal, Resource::Link(link.name.as_str()))
        };
        let links = Vec::from_iter(
            catalog
                .links
                .values()
                .filter(feeds)
                .take(EXAMINED_MAX)
                .cloned(),
        );
        if links.is_empty() {
            return Vec::new();
        }
        let counters = tokio::time::timeout(WAIT_MAX, self.count_links(principal, &links)).await;
        let all = links.iter().zip(counters.unwrap_or_default());
        all.filter_map(|(link, it)| self.link_failure(link, &it))
            .collect()
    }

    fn link_failure(self, link: &Link, counters: &LinkCounters) -> Option<Finding> {
        let name = link.name.as_str();
        let error = counters
            .error
            .as_ref()
            .filter(|_| counters.state == LinkState::Failing)?;
        // A quote in parentheses can contain an event, and findings go into bundles.
        let detail = error.detail.split(" (").next()?;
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
        let (catalog, config) = (self.context.log().catalog(), &link.settings.config);
        let Destination::Queue(name) = &config.local else {
            return false;
        };
        let queue = catalog.queues.get(name);
        !config.drops_oldest(catalog.version)
            && queue.is_some_and(|it| it.is_bounded() && !it.is_limited())
    }

    /// The last rejection, as long as dead letters wait.
    fn link_rejections(
        self,
        scope: Scope<'_>,
        link: &Link,
        counters: &LinkCounters,
    ) -> Option<Finding> {
        let last = counters
            .incidents
            .iter()
            .find(|it| it.code == "dead_lettered")?;
        let queue = link
            .settings
            .config
            .dead_letter
            .as_ref()
            .filter(|_| has_dead_letters(scope, link))?;
        let (name, detail) = (&link.name, last.detail.split(" (").next()?);
        let text = format!("link {name} has moved rejected events to {queue}: {detail}");
        let evidence = Evidence {
            cause: Some(detail.to_owned()),
            ..Evidence::default()
        };
        let fix = Advice::new("Run {}.", [self.command("link show", &[name.as_str()])]);
        Some(finding(Cause::LinkRejected, Severity::Warn, text, evidence).with(fix))
    }

    fn link_pause(self, name: &str, counters: &LinkCounters) -> Option<Finding> {
        let lag = (counters.state == LinkState::Paused).then(|| counters.lag.unwrap_or(0))?;
        // A pause is deliberate. The alarm `link-lags` reports one that lasts.
        let text = match lag {
            0 => format!("link {name} is paused"),
            _ => format!("link {name} is paused, and events wait: {lag}"),
        };
        let fix = Advice::new("Run {}.", [self.command("link resume", &[name])]);
        Some(finding(Cause::LinkPaused, Severity::Info, text, counted(lag)).with(fix))
    }

    fn link_expiry(self, link: &Link, counters: &LinkCounters) -> Option<Finding> {
        counters
            .incidents
            .iter()
            .find(|it| it.code == "credentials_expiring")?;
        let (name, at) = (
            &link.name,
            link.settings.config.remote.credentials_expire_at?,
        );
        let text = format!("the credentials of link {name} are valid until {at}");
        let update = self
            .command("link update", &[name.as_str()])
            .options("--credentials-from-env");
        let fix = Advice::new("Run {} with new ones.", [update]);
        Some(
            finding(
                Cause::LinkCredentialsExpiring,
                Severity::Warn,
                text,
                Evidence::default(),
            )
            .with(fix),
        )
    }
}

fn has_dead_letters(scope: Scope<'_>, link: &Link) -> bool {
    let name = link.settings.config.dead_letter.as_ref();
    let queue = name.and_then(|it| scope.catalog.queues.get(it));
    let row = queue.and_then(|it| scope.survey.queues.get(&it.id));
    row.is_some_and(|it| it.now.state.ready > 0)
}
