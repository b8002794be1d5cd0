//! Queues as named resources, and their counters.

use std::sync::Arc;

use futures::future::try_join_all;
use millrace_model::catalog::{Movable, Queue};
use millrace_model::config::queue::QueueCounters;
use millrace_model::log::command::{CatalogCommand, Expect};
use millrace_model::log::query::{PeekedEntry, States};
use millrace_model::{
    Catalog, Feature, GroupId, Name, Push, Query, QueueConfig, Refusal, Versioned,
};

use crate::auth::access::{Action, Resource, Visibility};
use crate::base::feature::check_feature;
use crate::catalog::resource::{AuthorizedPut, NamedResource, Stored};
use crate::context::commit::GroupResult;
use crate::{CatalogApi, Principal, ServiceError, Span};

/// A queue with its counters.
#[derive(Debug)]
pub struct CountedQueue {
    /// The queue's name, configuration and placement.
    pub queue: Arc<Queue>,
    /// The number of entries in each state.
    pub counters: QueueCounters,
    /// The number of entries that have not reached the queue's new group; `None` if that is
    /// unknown, or the queue is not moving.
    pub entries_left: Option<u64>,
}

impl Stored for Queue {
    type Config = QueueConfig;
    const KIND: &'static str = "queue";
    const NOT_FOUND: fn(String) -> Refusal = |name| Refusal::QueueNotFound(name.into());

    fn resource(name: &str) -> Resource<'_> {
        Resource::Queue(name)
    }

    fn name(&self) -> &Name {
        &self.name
    }

    fn settings(&self) -> &Versioned<QueueConfig> {
        &self.settings
    }

    fn find(catalog: &Catalog, name: &str) -> Option<Arc<Self>> {
        catalog.queues.get(name).cloned()
    }

    fn page(catalog: &Catalog, span: Span<'_>, visible: Visibility<'_>) -> Vec<Arc<Self>> {
        visible.page(&catalog.queues, span, |queue| queue.owner.is_none())
    }

    fn put_command(
        change: AuthorizedPut<'_>,
        catalog: &Catalog,
        mut config: QueueConfig,
        expect: Expect,
    ) -> Result<CatalogCommand, ServiceError> {
        if config.partitions.or(config.max_partitions).is_some() {
            check_feature(catalog, Feature::Partitions, "`partitions`")?;
        }
        if let Some(pointer) = config.flow_control() {
            check_feature(
                catalog,
                Feature::FlowControl,
                &format!("`{}`", &pointer[1..]),
            )?;
        }
        if config.ignore_unknown_parameters {
            check_feature(
                catalog,
                Feature::LenientQueries,
                "`ignore_unknown_parameters`",
            )?;
        }
        if !config.history {
            check_feature(catalog, Feature::History, "`history: false`")?;
        }
        if let Some(setting) = config.pressure_setting() {
            check_feature(catalog, Feature::Pressure, setting)?;
        }
        if let Some(push) = &mut config.push {
            check_push(catalog, change.name, push)?;
        }

        Ok(CatalogCommand::PutQueue {
            group: GroupId::DATA,
            among: change.api.context.placement_groups(),
            name: change.name.clone(),
            config,
            expect,
        })
    }

    fn delete_command(name: Name, expect: Expect) -> CatalogCommand {
        CatalogCommand::DeleteQueue { name, expect }
    }
}

impl NamedResource for Queue {
    async fn validate(
        change: AuthorizedPut<'_>,
        config: &mut QueueConfig,
    ) -> Result<(), ServiceError> {
        if let Some(dead_letter) = &config.dead_letter {
            let queue = Resource::Queue(dead_letter.queue.as_str());
            change.authorize(Action::Send, queue).await?;
        }
        if config.push.is_some() {
            // A caller who chooses the push endpoint can read the messages there.
            let queue = Resource::Queue(change.name.as_str());
            change.authorize(Action::Receive, queue).await?;
        }
        ServiceError::check(config.problems())
    }

    async fn check(
        change: AuthorizedPut<'_>,
        catalog: &Catalog,
        config: &QueueConfig,
    ) -> Result<(), ServiceError> {
        let AuthorizedPut {
            api,
            principal,
            name,
        } = change;
        api.authorize_queue_effects(principal, catalog, name, config)
            .await
    }

    /// The catalog checks the groups of a queue and its dead-letter queue last, so a request that
    /// fails on them is otherwise valid.
    async fn resolve(
        change: AuthorizedPut<'_>,
        command: &CatalogCommand,
        refusal: &Refusal,
    ) -> Result<bool, ServiceError> {
        let CatalogCommand::PutQueue { name, config, .. } = command else {
            return Ok(false);
        };

        let catalog = change.api.context.log().catalog();
        let before = catalog.queues.get(name).map(|queue| &queue.settings.config);
        let is_about_placement = match refusal {
            Refusal::AlreadyExists(_) => before.is_some_and(|before| before.kind == config.kind),
            refusal => matches!(refusal, Refusal::MoveInProgress(_)),
        };
        let target = dead_letter_queue(config);
        if !is_about_placement || target == before.and_then(dead_letter_queue) {
            return Ok(false);
        }

        change
            .api
            .bring_together([name, target.unwrap_or(name)])
            .await
    }

    async fn take_effect(change: AuthorizedPut<'_>) {
        change
            .api
            .await_ties(Movable::Queue(change.name.clone()))
            .await;
    }
}

impl CatalogApi<'_> {
    /// Returns a queue with its counters.
    ///
    /// # Errors
    /// As [`Self::get`]; `queue_moving`, or an availability error.
    pub async fn counted_queue(
        self,
        principal: Principal,
        name: &str,
    ) -> Result<CountedQueue, ServiceError> {
        self.auth()
            .authorize(principal, Action::Get, Resource::Queue(name))
            .await?;
        let counted = self.context.locate(name, |_, queue| async move {
            let counters = self.count(&queue).await?;
            Ok(counters.map(|counters| (queue, counters)))
        });
        let (queue, counters) = counted.await?;
        Ok(CountedQueue {
            entries_left: match queue.moving {
                Some(_) => self.entries_left(&queue).await,
                None => None,
            },
            queue,
            counters,
        })
    }

    /// Counts the entries of all partitions of a queue.
    pub(crate) async fn count(self, queue: &Queue) -> GroupResult<QueueCounters> {
        let partitions =
            (0..queue.partition_count()).map(|index| self.count_partition(queue.partition(index)));

        let mut sum = QueueCounters::default();
        for result in try_join_all(partitions).await? {
            match result {
                Ok(counters) => sum.add(&counters),
                Err(refusal) => return Ok(Err(refusal)),
            }
        }
        Ok(Ok(sum))
    }

    /// Counts one partition. A leader of an earlier release gives the age as of its last batch,
    /// so the first ready entry is also measured by the clock of this node.
    pub(crate) async fn count_partition(self, queue: &Queue) -> GroupResult<QueueCounters> {
        let query = Query::Counters(queue.id);
        let counted = self.context.read::<QueueCounters>(queue.group, query);
        // From this format on no leader is that old, and a group's time may differ from the clock.
        let may_be_stale = !self.context.format().has(Feature::TimeSync);
        let mut counted = match counted.await? {
            Ok(counted) if may_be_stale && counted.oldest_ready_age_seconds.is_some() => counted,
            other => return Ok(other),
        };

        let query = Query::Peek {
            queue: queue.id,
            states: States {
                ready: true,
                delayed: false,
                leased: false,
            },
            after: None,
            limit: 1,
        };
        let entries = self.context.read::<Vec<PeekedEntry>>(queue.group, query);
        if let Ok([oldest, ..]) = entries.await?.as_deref() {
            let age = self.context.clock().now().since(oldest.ready_at()) / 1_000;
            counted.oldest_ready_age_seconds = counted.oldest_ready_age_seconds.max(Some(age));
        }
        Ok(Ok(counted))
    }
}

fn dead_letter_queue(config: &QueueConfig) -> Option<&Name> {
    config.dead_letter.as_ref().map(|rule| &rule.queue)
}

/// Refuses a push whose headers would lack a value, or that the cluster's format cannot store.
fn check_push(catalog: &Catalog, name: &Name, push: &mut Push) -> Result<(), ServiceError> {
    if !catalog.has(Feature::PushCredentials) {
        // There are none to remove, and older nodes do not know the field.
        push.headers.take_if(|headers| headers.is_empty());
        if push.headers.is_some() || push.ca.is_some() {
            let detail = format!(
                "`headers` and `ca` of a push require format {}, but the cluster is at format {}: \
                 finish its upgrade",
                Feature::PushCredentials.since(),
                catalog.version
            );
            return Err(ServiceError::problem("/push", "upgrade_first", detail));
        }
    }
    if push.fed_topic().is_some() {
        check_feature(catalog, Feature::Feeds, "`topic` or `reply` of a push")?;
    }
    if push.oauth.is_some() {
        check_feature(catalog, Feature::PushOAuth, "`oauth` of a push")?;
    }

    let before = catalog.queues.get(name);
    let before = before.and_then(|queue| queue.settings.config.push.as_deref());
    ServiceError::check(push.missing_credentials(before))
}
