//! [`Targets`]: the destinations of a subscription, resolved to ids.

use millrace_model::base::id::{QueueId, TopicId};
use millrace_model::base::name::Name;
use millrace_model::catalog::{Catalog, Queue};
use millrace_model::config::subscription::{DESTINATION_DEFAULT, DestinationRef, Destinations};
use millrace_model::{QueueKind, SubscriptionConfig, limit};

use crate::runtime::failure::{Failure, QUEUE_GONE};

/// The destination of a delivery.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Target {
    /// A queue.
    Queue {
        /// Its id.
        id: QueueId,
        /// Its name.
        name: Name,
        /// Its kind, which determines the lane of an event there.
        kind: QueueKind,
    },
    /// Another topic.
    Topic(TopicId, Name),
    /// A destination whose policy refuses the topic, or a missing queue of another account.
    Closed(Name),
    /// An optional queue that does not exist.
    Gone(Name),
    /// A queue or topic that is not in the catalog. This is not expected, since one that is in use
    /// cannot be deleted.
    Missing(Name),
}

/// The destinations of one subscription, in the order of their names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Targets(Vec<(String, Target)>);

/// The destinations of the stored version, and of the canary if it has its own.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct BothTargets {
    stored: Targets,
    canary: Option<Targets>,
}

impl BothTargets {
    /// The destinations of the canary, or else of the stored version.
    pub(crate) fn of_version(&self, is_canary: bool) -> &Targets {
        match &self.canary {
            Some(canary) if is_canary => canary,
            _ => &self.stored,
        }
    }
}

impl Targets {
    /// Resolves the destinations of both versions of a subscription of `topic` in `catalog`.
    pub(crate) fn of(config: &SubscriptionConfig, topic: &Name, catalog: &Catalog) -> BothTargets {
        let resolve = |to| Self::new(config, to, topic, catalog);
        let canary = config.canary.as_ref().and_then(|canary| canary.to.as_ref());
        BothTargets {
            stored: resolve(&config.to),
            canary: canary.map(resolve),
        }
    }

    /// Resolves the destinations `to` of one version.
    pub(crate) fn new(
        config: &SubscriptionConfig,
        to: &Destinations,
        topic: &Name,
        catalog: &Catalog,
    ) -> Self {
        // The dead-letter queue stands in for an optional queue that does not exist.
        let dead_letter_queue = config
            .dead_letter()
            .and_then(|name| catalog.queues.get(name))
            .filter(|queue| queue.takes_from(topic));

        let resolve = |destination| match destination {
            DestinationRef::Topic(name) => match catalog.topics.get(name) {
                Some(route) if route.topic.takes_from(topic) => {
                    Target::Topic(route.topic.id, name.clone())
                }
                Some(_) => Target::Closed(name.clone()),
                None => Target::Missing(name.clone()),
            },
            DestinationRef::Queue(name) => match catalog.queues.get(name) {
                Some(queue) if queue.takes_from(topic) => Target::of(queue),
                None if config.allows_missing_queues() => dead_letter_queue
                    .map_or_else(|| Target::Gone(name.clone()), |queue| Target::of(queue)),
                None if name.account() == topic.account() => Target::Missing(name.clone()),
                _ => Target::Closed(name.clone()),
            },
        };

        let named = to.iter().map(|(name, destination)| {
            (
                name.map_or_else(|| DESTINATION_DEFAULT.to_owned(), ToString::to_string),
                resolve(destination),
            )
        });
        let mut named: Vec<_> = named.collect();
        named.sort_by(|(one, _), (other, _)| one.cmp(other));
        Self(named)
    }

    /// Whether all of them are in the catalog.
    pub(crate) fn exist(&self) -> bool {
        !self
            .0
            .iter()
            .any(|(_, target)| matches!(target, Target::Missing(_)))
    }

    /// The names that a plugin may use.
    pub(crate) fn names(&self) -> Vec<String> {
        self.0.iter().map(|(name, _)| name.clone()).collect()
    }

    /// The destinations that a plugin named, each once; all of them if it named none.
    ///
    /// # Errors
    /// A [`Failure`]: `unknown_destination` when the subscription does not declare one of them,
    /// `destination_denied` when one of them does not accept the topic, or [`QUEUE_GONE`].
    pub(crate) fn chosen(&self, names: &[String]) -> Result<Vec<&Target>, Failure> {
        let chosen = match names {
            [] => self.0.iter().map(|(_, target)| target).collect(),
            names => self.named(names)?,
        };

        let failure = chosen.iter().find_map(|target| match target {
            Target::Closed(name) => Some(denied(name)),
            Target::Gone(name) => Some(gone(name)),
            _ => None,
        });
        failure.map_or(Ok(chosen), Err)
    }

    fn named(&self, names: &[String]) -> Result<Vec<&Target>, Failure> {
        let mut chosen: Vec<&Target> = Vec::new();
        // A plugin may repeat one name up to the size limit of its output.
        let mut is_chosen = vec![false; self.0.len()];
        for name in names {
            let index = self.0.binary_search_by(|(declared, _)| declared.cmp(name));
            let index = index.map_err(|_| unknown(name))?;
            if !std::mem::replace(&mut is_chosen[index], true) {
                chosen.push(&self.0[index].1);
            }
        }
        Ok(chosen)
    }
}

fn denied(queue: &Name) -> Failure {
    let detail = format!(
        "queue {queue} does not exist or denies access to the topic: its account can grant \
         access with `millrace queue policy set`"
    );
    Failure::new("destination_denied", detail)
}

fn gone(queue: &Name) -> Failure {
    Failure::new(QUEUE_GONE, format!("queue {queue} does not exist"))
}

/// The failure of an output that names an undeclared destination.
pub(crate) fn unknown(name: &str) -> Failure {
    let name: String = name.chars().take(limit::NAME_BYTES_MAX).collect();
    let detail = format!("the subscription declares no destination {name:?}");
    Failure::new("unknown_destination", detail)
}

impl Target {
    fn of(queue: &Queue) -> Self {
        Self::Queue {
            id: queue.id,
            name: queue.name.clone(),
            kind: queue.settings.config.kind,
        }
    }

    /// The name of the queue or topic.
    pub(crate) fn name(&self) -> &Name {
        match self {
            Self::Queue { name, .. }
            | Self::Topic(_, name)
            | Self::Closed(name)
            | Self::Gone(name)
            | Self::Missing(name) => name,
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    fn of(config: serde_json::Value) -> Targets {
        let config: SubscriptionConfig = serde_json::from_value(config).unwrap();
        let topic = Name::new("t").unwrap();
        Targets::new(&config, &config.to, &topic, &Catalog::default())
    }

    fn targets() -> Targets {
        of(serde_json::json!({"to": {"destinations": {
            "b": {"topic": "tb"}, "a": {"topic": "ta"}, "c": {"topic": "tc"}}}}))
    }

    fn found(names: &[&str]) -> Result<Vec<String>, Failure> {
        let names: Vec<String> = names.iter().map(|&name| name.to_owned()).collect();
        let targets = targets();
        let found = targets.named(&names)?;
        Ok(found.iter().map(|one| one.name().to_string()).collect())
    }

    #[test]
    fn destinations_come_in_the_order_in_which_they_are_named_first() {
        assert_eq!(found(&["c", "a", "c", "a"]).unwrap(), ["tc", "ta"]);
        assert_eq!(found(&["a", "x"]).unwrap_err().code, "unknown_destination");
    }

    #[test]
    fn a_queue_that_may_be_missing_is_no_surprise() {
        let arn = "arn:aws:sns:us-east-1:000000000000:t";
        let loose = serde_json::json!({"to": {"queue": "q"},
            "notification": {"topic_arn": arn, "loose": true, "dead_letter": "d"}});
        assert_eq!(of(loose).chosen(&[]).unwrap_err().code, QUEUE_GONE);
        let kept = of(serde_json::json!({"to": {"queue": "q"}}));
        let missing = Target::Missing(Name::new("q").unwrap());
        assert_eq!(kept.chosen(&[]).unwrap(), [&missing]);
    }

    #[test]
    fn a_destination_that_is_named_a_million_times_is_found_once() {
        // Searching the earlier names for each "a" would never end.
        let names = [vec!["b"; 500_000], vec!["a"; 500_000]].concat();
        assert_eq!(found(&names).unwrap(), ["tb", "ta"]);
    }
}
