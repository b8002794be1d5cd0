//! [`CompiledSubscription`]: a subscription, prepared for routing.

use std::sync::Arc;

use millrace_model::catalog::{Catalog, Subscription};
use millrace_model::config::pipeline::PluginBinding;
use millrace_model::config::subscription::Canary;
use millrace_model::filter::{Absence, Filter, FilterConfig};
use millrace_model::observe::printout::Printouts;
use millrace_model::rollout::deployment::Deployment;
use millrace_model::rollout::version::Version;
use millrace_model::router::PlanError;
use millrace_model::{Event, Name, Notification};

use crate::call::shared::Shared;
use crate::observe::fuel_account::FuelAccount;
use crate::observe::owner::{Owner, Purpose};
use crate::observe::tally::DecisionCounters;
use crate::output::targets::{BothTargets, Targets};
use crate::pipeline::chain::{Chain, SubscriptionContext};
use crate::pipeline::comparison::Comparison;
use crate::pipeline::versions::PerVersion;

/// The role of the version that handles an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Slot {
    /// The current version.
    Present,
    /// The version on trial.
    Trial,
    /// The version with this number, which only finishes its timers.
    Earlier(u64),
}

/// A subscription with its filter compiled, its destinations resolved and its plugin bound.
pub(crate) struct CompiledSubscription {
    pub(crate) subscription: Arc<Subscription>,
    pub(crate) filter: Option<Arc<Filter>>,
    /// Whether the canary has another filter. Each chain then applies its own.
    pub(crate) has_two_filters: bool,
    pub(crate) targets: BothTargets,
    /// The current version; `None` if it has no plugin and there is no canary.
    pub(crate) chain: Option<Arc<Chain>>,
    /// The version that handles a share of the events, or none as a shadow.
    pub(crate) canary: Option<Arc<Chain>>,
    /// During a canary, the stages before the stateful one. They give an event the `partitionkey`
    /// that decides to which version's share it belongs.
    pub(crate) keying: Option<Arc<Chain>>,
    earlier: Vec<Earlier>,
    /// The plugin and its canary, side by side.
    pub(crate) comparison: Option<Arc<Comparison>>,
    /// The fuel of the versions that decide.
    pub(crate) account: Arc<FuelAccount>,
    /// Counts the decisions about published events.
    pub(crate) tally: Arc<DecisionCounters>,
}

/// A version in which timers may have to finish.
struct Earlier {
    number: u64,
    chain: Arc<Chain>,
    targets: Targets,
}

/// Binds the versions of one subscription.
struct Binder<'b> {
    shared: &'b Arc<Shared>,
    topic: &'b Name,
    /// Set in an isolated router, where plugins only look at events.
    isolation: Option<&'b Printouts>,
    subscription: &'b Subscription,
    catalog: &'b Catalog,
}

impl Binder<'_> {
    /// Binds the plugins of one version. Their fuel is charged to `account`.
    fn chain(
        &self,
        stages: &[PluginBinding],
        targets: &Targets,
        account: &Arc<FuelAccount>,
    ) -> Result<Chain, PlanError> {
        let purpose = match self.isolation {
            Some(printouts) => Purpose::looking_at(self.subscription.id, printouts),
            None => Purpose::Live(Owner {
                topic: self.topic.to_string(),
                subscription: self.subscription.name.to_string(),
                account: Arc::clone(account),
            }),
        };
        let site = SubscriptionContext {
            topic: self.topic.clone(),
            subscription: self.subscription.name.clone(),
            destinations: targets.names(),
        };
        Chain::new(self.shared, self.catalog, stages, site, &purpose)
    }

    /// Compiles a filter. `absence` applies unless the filter has a setting of its own.
    fn filter(
        &self,
        config: Option<&FilterConfig>,
        absence: Absence,
    ) -> Result<Option<Arc<Filter>>, PlanError> {
        let Some(config) = config else {
            return Ok(None);
        };

        // The filter was validated before it was stored.
        let filter = Filter::compile(config).map_err(|_| {
            let name = &self.subscription.name;
            PlanError::Unavailable(format!("the filter of subscription {name} is invalid"))
        })?;
        let absence = config.absence.unwrap_or(absence);
        Ok(Some(Arc::new(filter.with_absence(absence))))
    }

    /// Binds the held versions, apart from the current one and the one on trial.
    fn earlier_versions(&self, account: &Arc<FuelAccount>, reusable: &[Earlier]) -> Vec<Earlier> {
        self.subscription
            .versions
            .held()
            .filter(|version| {
                matches!(slot_of(self.subscription, version.number), Slot::Earlier(_))
            })
            .filter_map(|version| self.earlier_version(version, account, reusable))
            .collect()
    }

    /// Binds one earlier version, or takes its plugins from `reusable`. Returns `None` if it can no
    /// longer run, because a plugin or a destination is gone.
    fn earlier_version(
        &self,
        version: &Version,
        account: &Arc<FuelAccount>,
        reusable: &[Earlier],
    ) -> Option<Earlier> {
        let Version {
            number, routing, ..
        } = version;
        let config = &self.subscription.settings.config;
        let targets = Targets::new(config, routing.to.as_ref()?, self.topic, self.catalog);

        let chain = match reusable.iter().find(|earlier| earlier.number == *number) {
            Some(earlier) => Arc::clone(&earlier.chain),
            None => {
                let filter = self.filter(routing.filter.as_ref(), Absence::Strict).ok()?;
                let chain = self.chain(&routing.stages, &targets, account).ok()?;
                Arc::new(chain.behind(filter))
            }
        };

        targets.exist().then_some(Earlier {
            number: *number,
            chain,
            targets,
        })
    }

    /// Binds the version on trial, behind its own filter if it has one.
    fn canary(
        &self,
        canary: &Canary,
        targets: &BothTargets,
        account: &Arc<FuelAccount>,
    ) -> Result<Arc<Chain>, PlanError> {
        // A shadow has its own account, so that its fuel does not throttle publishes.
        let account = if canary.share_percent == 0 {
            Arc::new(FuelAccount::new(None))
        } else {
            Arc::clone(account)
        };
        let chain = self.chain(canary.stages(), targets.of_version(true), &account)?;

        let filter_config = canary.filter.as_ref().and_then(|filter| filter.0.as_ref());
        let filter = self.filter(filter_config, Absence::Strict)?;
        Ok(Arc::new(chain.behind(filter)))
    }

    /// Compiles and binds all parts of a subscription, reusing nothing.
    fn bind_all(
        &self,
        subscription: &Arc<Subscription>,
        targets: BothTargets,
    ) -> Result<CompiledSubscription, PlanError> {
        let config = &subscription.settings.config;
        let mut account = FuelAccount::new(config.fuel_per_second);
        account.has_cursor = subscription.is_asynchronous();
        let account = Arc::new(account);

        let absence = subscription.absence(self.catalog.version);
        let filter = self.filter(config.filter.as_ref(), absence)?;
        let has_two_filters = config
            .canary
            .as_ref()
            .is_some_and(|canary| canary.filter.is_some());

        // During a trial the current version needs a chain even without plugins, to be compared.
        let chain = if config.canary.is_some() || !config.stages().is_empty() {
            let chain = self.chain(config.stages(), targets.of_version(false), &account)?;
            let chain_filter = if has_two_filters {
                filter.clone()
            } else {
                None
            };
            Some(Arc::new(chain.behind(chain_filter)))
        } else {
            None
        };
        let canary = match &config.canary {
            Some(canary) => Some(self.canary(canary, &targets, &account)?),
            None => None,
        };
        let comparison = comparison(subscription, chain.as_ref(), canary.as_ref());

        // An event's key matters only while both versions decide some of the events.
        let is_split = |canary: &Canary| (1..100).contains(&canary.share_percent);
        let keying = if config.canary.as_ref().is_some_and(is_split) {
            let stateful = chain
                .iter()
                .chain(&canary)
                .find(|version| version.is_stateful());
            stateful.and_then(|version| version.before_state())
        } else {
            None
        };

        Ok(CompiledSubscription {
            subscription: Arc::clone(subscription),
            filter,
            has_two_filters,
            comparison,
            keying: keying.map(Arc::new),
            earlier: self.earlier_versions(&account, &[]),
            chain,
            canary,
            account,
            targets,
            tally: Arc::default(),
        })
    }
}

impl CompiledSubscription {
    /// Prepares a subscription. With `isolation`, its plugins appear in no log or metric.
    /// `before` is the same subscription as compiled at an older revision, if its configuration did
    /// not change. Its plugins are reused, so that their instances keep running.
    ///
    /// # Errors
    /// [`PlanError::Unavailable`] when its plugin is not in the catalog, or its filter is invalid.
    pub(super) fn new(
        shared: &Arc<Shared>,
        topic: &Name,
        isolation: Option<&Printouts>,
        subscription: &Arc<Subscription>,
        catalog: &Catalog,
        before: Option<&Self>,
    ) -> Result<Self, PlanError> {
        let binder = Binder {
            shared,
            topic,
            isolation,
            subscription,
            catalog,
        };
        let config = &subscription.settings.config;
        let targets = Targets::of(config, topic, catalog);
        let Some(before) = before else {
            return binder.bind_all(subscription, targets);
        };

        // The format of the catalog can change how a filter treats absent values.
        let absence = subscription.absence(catalog.version);
        let filter = match &before.filter {
            Some(filter) if filter.absence() != absence => {
                binder.filter(config.filter.as_ref(), absence)?
            }
            unchanged => unchanged.clone(),
        };

        Ok(Self {
            subscription: Arc::clone(subscription),
            filter,
            has_two_filters: before.has_two_filters,
            targets,
            chain: before.chain.clone(),
            canary: before.canary.clone(),
            keying: before.keying.clone(),
            earlier: binder.earlier_versions(&before.account, &before.earlier),
            comparison: before.comparison.clone(),
            account: Arc::clone(&before.account),
            tally: Arc::default(),
        })
    }

    /// The canary's filter, if the subscription [has two](Self::has_two_filters).
    pub(crate) fn trial_filter(&self) -> Option<&Filter> {
        self.canary.as_ref()?.filter()
    }

    /// The filters that run on published events.
    pub(crate) fn filters(&self) -> impl Iterator<Item = &Filter> {
        self.filter
            .as_deref()
            .into_iter()
            .chain(self.trial_filter())
    }

    /// The filter that every event of the subscription matches; `None` if it has none, or two.
    pub(crate) fn only_filter(&self) -> Option<&Filter> {
        if self.has_two_filters {
            None
        } else {
            self.filter.as_deref()
        }
    }

    /// The version to whose share an event belongs: the one on trial, or the current one.
    pub(crate) fn draw(&self, event: &Event) -> Slot {
        match &self.subscription.settings.config.canary {
            Some(canary) if canary.takes(event) => Slot::Trial,
            _ => Slot::Present,
        }
    }

    /// The number of a version; `None` if the subscription stores no versions.
    pub(crate) fn number(&self, slot: Slot) -> Option<u64> {
        let versions = &self.subscription.versions;
        match slot {
            Slot::Present => (!versions.is_empty()).then_some(versions.baseline),
            Slot::Trial => versions.trial.map(|trial| trial.version),
            Slot::Earlier(number) => Some(number),
        }
    }

    /// The role of a version.
    pub(crate) fn slot(&self, number: u64) -> Slot {
        slot_of(&self.subscription, number)
    }

    fn earlier(&self, number: u64) -> Option<&Earlier> {
        self.earlier.iter().find(|earlier| earlier.number == number)
    }

    /// The destinations of a version.
    pub(crate) fn targets_in(&self, slot: Slot) -> &Targets {
        match slot {
            Slot::Earlier(number) if let Some(earlier) = self.earlier(number) => &earlier.targets,
            _ => self.targets.of_version(slot == Slot::Trial),
        }
    }

    /// The plugins of a version, bound.
    pub(crate) fn chain_in(&self, slot: Slot) -> Option<&Arc<Chain>> {
        match slot {
            Slot::Present => self.chain.as_ref(),
            Slot::Trial => self.canary.as_ref(),
            Slot::Earlier(number) => self.earlier(number).map(|earlier| &earlier.chain),
        }
    }

    /// The plugins of a version, as configured.
    pub(crate) fn stages_in(&self, slot: Slot) -> &[PluginBinding] {
        let config = &self.subscription.settings.config;
        match slot {
            Slot::Present => config.stages(),
            Slot::Trial => config.canary.as_ref().map_or(&[], Canary::stages),
            Slot::Earlier(number) => {
                let version = self.subscription.versions.get(number);
                version.map_or(&[], |version| &version.routing.stages)
            }
        }
    }

    /// The envelope in which the subscription wraps the events that it delivers, if any.
    pub(crate) fn notification(&self) -> Option<&Notification> {
        self.subscription.settings.config.notification.as_deref()
    }

    /// Whether the consumer has yet to confirm the subscription.
    pub(crate) fn is_pending(&self) -> bool {
        self.subscription.settings.config.is_pending()
    }

    /// Whether the subscription takes only events that no other one takes.
    pub(crate) fn is_for_unmatched(&self) -> bool {
        self.subscription.settings.config.unmatched
    }

    /// Whether a chain decides for the subscription.
    pub(crate) fn runs_plugin(&self) -> bool {
        self.chain.is_some() && !self.subscription.settings.config.paused
    }
}

/// The role that the version with this number has in a subscription.
fn slot_of(subscription: &Subscription, number: u64) -> Slot {
    let versions = &subscription.versions;
    if number == versions.baseline {
        Slot::Present
    } else if versions.trial.is_some_and(|trial| trial.version == number) {
        Slot::Trial
    } else {
        Slot::Earlier(number)
    }
}

/// The comparison of a subscription's plugin with its canary, for the open deployment.
fn comparison(
    subscription: &Subscription,
    chain: Option<&Arc<Chain>>,
    canary: Option<&Arc<Chain>>,
) -> Option<Arc<Comparison>> {
    let config = subscription.settings.config.canary.as_ref()?;
    let deployment = Deployment::on_trial(subscription.id, &subscription.deployments)?;
    let versions = PerVersion {
        current: chain?,
        new: canary?,
    };
    let comparison = Comparison::new(deployment, versions, config.is_shadow(), &config.guard);
    Some(Arc::new(comparison))
}
