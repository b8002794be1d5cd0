//! Notifiers as named resources, test notifications, and the calls that `broker/push` makes to send
//! notifications.

use std::sync::Arc;
use std::time::Duration;

use millrace_model::catalog::Notifier;
use millrace_model::config::subscription::Destination;
use millrace_model::log::command::CatalogCommand;
use millrace_model::observe::alarm::{self, AlarmLogEntry, NotifierConfig};
use millrace_model::{
    Catalog, Command, Event, Feature, GroupId, Name, Outcome, Proposal, Refusal, Timestamp,
};

use crate::auth::access::{Action, Resource};
use crate::base::feature::check_feature;
use crate::base::lookup;
use crate::catalog::resource::{AuthorizedPut, NamedResource};
use crate::messaging::event::key_of;
use crate::{Leadership, Observe, Options, Principal, ServiceError};

/// Timeout of a test notification.
const TRIAL_MAX: Duration = Duration::from_secs(25);

/// How long a topic or queue remembers a notification, in milliseconds: longer than a change of
/// leader takes.
const ONCE_MS: u64 = 3_600_000;

/// How often a trial checks whether the notifier has answered.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

impl NamedResource for Notifier {
    async fn validate(
        change: AuthorizedPut<'_>,
        config: &mut NotifierConfig,
    ) -> Result<(), ServiceError> {
        if let Some(to) = config.inside() {
            let auth = change.api.auth();
            auth.authorize_for(change.principal, to.as_ref()).await?;
        }
        if config.built_in_alarms {
            authorize_built_in_alarms(change).await?;
        }
        Ok(())
    }

    /// Secrets that the configuration omits keep their stored values.
    async fn check(
        change: AuthorizedPut<'_>,
        catalog: &Catalog,
        config: &NotifierConfig,
    ) -> Result<(), ServiceError> {
        let before = catalog.notifiers.get(change.name);
        let before = before.map(|before| &before.settings.config);
        ServiceError::check(config.clone().with_secrets_of(before).problems())
    }
}

/// Requires what it takes to add the notifier to each built-in alarm.
async fn authorize_built_in_alarms(change: AuthorizedPut<'_>) -> Result<(), ServiceError> {
    let context = change.api.context;
    let catalog = context.full_catalog();
    check_feature(&catalog, Feature::BuiltInNotifiers, "`built_in_alarms`")?;

    for (name, config) in alarm::shipped(catalog.version) {
        if context.account().is_default() || !config.is_on_broker() {
            let alarm = Resource::Alarm(name.as_str());
            change.authorize(Action::Put, alarm).await?;
            change
                .authorize(Action::Get, super::view::of(&config))
                .await?;
        }
    }
    Ok(())
}

impl Leadership {
    /// The notifications that this node has to send, oldest first: none unless it leads the
    /// catalog.
    pub fn pending_notifications(&self) -> impl Iterator<Item = (&Name, &Arc<AlarmLogEntry>)> {
        let records = self.catalog.alarm_log.values();
        let records = records.filter(|record| record.waits() && self.leads_catalog());
        records.flat_map(|record| {
            let waiting = record
                .notifications
                .iter()
                .filter(|notifications| notifications.waits());
            waiting.map(move |notifications| (&notifications.notifier, record))
        })
    }
}

impl Observe<'_> {
    /// Sends a test notification, and waits for the result: `None` if it took the notification, or
    /// else the reason, in words.
    ///
    /// # Errors
    /// `forbidden`, `notifier_not_found`, `invalid_name`, or an availability error.
    pub async fn test_notifier(
        self,
        principal: Principal,
        name: &str,
    ) -> Result<Option<String>, ServiceError> {
        self.auth()
            .authorize(principal, Action::Check, Resource::Notifier(name))
            .await?;
        let missing = || lookup::missing("notifier", name, Refusal::NotifierNotFound);
        let name = Name::new(name).map_err(|_| missing())?;
        let number = self.commit_notifier_progress(CatalogCommand::TestNotifier { name });
        let number = number.await?;
        let ended = async {
            loop {
                let catalog = self.context.log().catalog();
                let record = catalog.alarm_log.get(&number);
                let notifications = record.and_then(|record| record.notifications.first());
                if let Some(ended) = notifications.filter(|notifications| !notifications.waits()) {
                    return ended.failure.clone();
                }
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        let late =
            || Some("no node sent the test notification in time: see the broker's log".to_owned());
        let ended = tokio::time::timeout(TRIAL_MAX, ended).await;
        Ok(ended.unwrap_or_else(|_| late()))
    }

    /// If this node reaches no majority, returns the number of the last catalog entry that it has
    /// applied. Nodes that lost the majority together have the same number.
    #[must_use]
    pub fn without_majority(self) -> Option<u64> {
        let status = self.context.log().status();
        let group = status
            .groups
            .iter()
            .find(|group| group.id == GroupId::CATALOG)?;
        (group.leader.is_none() && !status.is_removed).then_some(group.applied)
    }

    /// The names of the notifiers with `emergency`, from this node's catalog.
    #[must_use]
    pub fn emergency_notifiers(self) -> Vec<Name> {
        let catalog = self.context.log().catalog();
        catalog
            .notifiers
            .values()
            .filter(|notifier| notifier.settings.config.emergency)
            .map(|notifier| notifier.name.clone())
            .collect()
    }

    /// The notifiers whose heartbeat is due, each with the number of the beat. Empty unless this
    /// node leads the catalog. `before` is the time of the previous call.
    #[must_use]
    pub fn heartbeats(self, before: Timestamp, now: Timestamp) -> Vec<(Name, u64)> {
        let catalog = self.context.log().catalog();
        let due = catalog.notifiers.values().filter_map(|notifier| {
            let every = notifier.settings.config.heartbeat_seconds? * 1_000;
            let beat = now.0 / every;
            (beat > before.0 / every).then(|| (notifier.name.clone(), beat))
        });
        let due: Vec<_> = due.collect();
        if due.is_empty() || self.context.leadership().leads_catalog() {
            due
        } else {
            Vec::new()
        }
    }

    /// The notifier of this name, as this node knows it.
    #[must_use]
    pub fn known_notifier(self, name: &Name) -> Option<Arc<Notifier>> {
        self.context.log().catalog().notifiers.get(name).cloned()
    }

    /// Publishes a notification to a topic or queue, which takes an event of this id once.
    ///
    /// # Errors
    /// Why the event is not accepted.
    pub async fn announce_alarm(self, to: &Destination, event: Event) -> Result<(), ServiceError> {
        let options = Options {
            deduplication: Some(key_of("alarm", event.id.as_bytes())),
            window_ms: Some(ONCE_MS),
            ..Options::default()
        };
        self.jobs().announce(to, event, options).await
    }

    /// Records that a notification has reached a notifier, or the `failure` that ends its retries.
    ///
    /// # Errors
    /// An availability error: then the notification is sent again.
    pub async fn end_notification(
        self,
        record: u64,
        notifier: &Name,
        failure: Option<String>,
    ) -> Result<(), ServiceError> {
        let command = CatalogCommand::EndTelling {
            record,
            notifier: notifier.clone(),
            failure,
        };
        self.commit_notifier_progress(command).await.map(|_| ())
    }

    async fn commit_notifier_progress(self, command: CatalogCommand) -> Result<u64, ServiceError> {
        let proposal = Proposal::bare(Command::from(command));
        let read = |outcome| match outcome {
            Outcome::AlarmNoted(number) => Some(number),
            _ => None,
        };
        Ok(self
            .context
            .commit_any(GroupId::CATALOG, proposal, read)
            .await??)
    }
}
