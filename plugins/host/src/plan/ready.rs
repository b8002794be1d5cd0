//! [`Ready`]: a subscription, prepared for routing.

use std::sync::Arc;

use millrace_model::catalog::{Catalog, Subscription, TopicRoute};
use millrace_model::config::pipeline::PluginBinding;
use millrace_model::config::subscription::Canary;
use millrace_model::filter::{Absence, Filter, FilterConfig};
use millrace_model::rollout::deployment::Deployment;
use millrace_model::rollout::version::Version;
use millrace_model::router::PlanError;
use millrace_model::{Event, Name, Notification};

use crate::call::shared::Shared;
use crate::observe::fuel_account::FuelAccount;
use crate::observe::owner::Owner;
use crate::observe::tally::Tally;
use crate::output::targets::{BothTargets, Targets};
use crate::pipeline::chain::{Chain, Site};
use crate::pipeline::comparison::Comparison;
use crate::pipeline::versions::Versions;

/// The role of the version that handles an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Slot {
    /// The version in force.
    Present,
    /// The version on trial.
    Trial,
    /// The version with this number, which only finishes its timers.
    Earlier(u64),
}

/// A subscription with its filter compiled, its destinations resolved and its plugin bound.
pub(crate) struct Ready {
    pub(crate) subscription: Arc<Subscription>,
    pub(crate) filter: Option<Arc<Filter>>,
    /// Whether the canary has another filter. Each chain then applies its own.
    pub(crate) has_two_filters: bool,
    pub(crate) targets: BothTargets,
    /// The current version; `None` if it has no plugin and there is no canary.
    pub(crate) chain: Option<Arc<Chain>>,
    /// The version that handles a share of the events, or none as a shadow.
    pub(crate) canary: Option<Arc<Chain>>,
    /// During a canary, the stages that give the stateful one its `partitionkey`.
    pub(crate) keying: Option<Arc<Chain>>,
    earlier: Vec<Earlier>,
    /// The plugin and its canary, side by side.
    pub(crate) comparison: Option<Arc<Comparison>>,
    /// The fuel of the versions that decide.
    pub(crate) account: Arc<FuelAccount>,
    /// Counts the decisions about published events.
    pub(crate) tally: Arc<Tally>,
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
    /// Whether logs and metrics name the subscription.
    is_live: bool,
    subscription: &'b Subscription,
    catalog: &'b Catalog,
}

impl Binder<'_> {
    fn chain(
        &self,
        stages: &[PluginBinding],
        targets: &Targets,
        account: &Arc<FuelAccount>,
    ) -> Result<Chain, PlanError> {
        let owner = self.is_live.then(|| Owner {
            topic: self.topic.to_string(),
            subscription: self.subscription.name.to_string(),
            account: Arc::clone(account),
        });
        let site = Site {
            topic: self.topic.clone(),
            subscription: self.subscription.name.clone(),
            destinations: targets.names(),
        };
        Chain::new(self.shared, self.catalog, stages, site, owner.as_ref())
    }

    fn filter(
        &self,
        config: Option<&FilterConfig>,
        absence: Absence,
    ) -> Result<Option<Arc<Filter>>, PlanError> {
        // The filter was validated before it was stored.
        let bad = |_| {
            let name = &self.subscription.name;
            PlanError::Unavailable(format!("the filter of subscription {name} is invalid"))
        };
        let compile = |it: &FilterConfig| {
            let filter = Filter::compile(it).map_err(bad)?;
            Ok(Arc::new(filter.with_absence(it.absence.unwrap_or(absence))))
        };
        config.map(compile).transpose()
    }

    /// The held versions, apart from those in force and on trial. One that has lost a plugin is
    /// left out.
    fn earlier(&self, account: &Arc<FuelAccount>, before: &[Earlier]) -> Vec<Earlier> {
        let (versions, config) = (
            &self.subscription.versions,
            &self.subscription.settings.config,
        );
        let bind = |Version {
                        number, routing, ..
                    }: &Version| {
            let targets = Targets::new(config, routing.to.as_ref()?, self.topic, self.catalog);
            let chain = match before.iter().find(|it| it.number == *number) {
                Some(known) => Arc::clone(&known.chain),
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
        };
        let is_earlier =
            |it: &&Version| matches!(slot_of(self.subscription, it.number), Slot::Earlier(_));
        versions
            .held()
            .filter(is_earlier)
            .filter_map(bind)
            .collect()
    }

    fn fresh(
        &self,
        subscription: &Arc<Subscription>,
        targets: BothTargets,
    ) -> Result<Ready, PlanError> {
        let config = &subscription.settings.config;
        let mut account = FuelAccount::new(config.fuel_per_second);
        account.has_cursor = subscription.is_follower();
        let account = Arc::new(account);
        let absence = subscription.absence(self.catalog.version);
        let filter = self.filter(config.filter.as_ref(), absence)?;
        let own_filter = config.canary.as_ref().and_then(|it| it.filter.as_ref());
        let has_chain = config.canary.is_some() || !config.stages().is_empty();
        let chain = has_chain.then(|| {
            let chain = self.chain(config.stages(), targets.of(|| false), &account)?;
            Ok::<_, PlanError>(Arc::new(chain.behind(own_filter.and(filter.clone()))))
        });
        let canary = config.canary.as_ref().map(|canary| {
            // A shadow has its own account, so that its fuel does not throttle publishes.
            let own = (canary.share_percent == 0).then(|| Arc::new(FuelAccount::new(None)));
            let account = own.as_ref().unwrap_or(&account);
            let chain = self.chain(canary.stages(), targets.of(|| true), account)?;
            let filter = self.filter(own_filter.and_then(|it| it.0.as_ref()), Absence::Strict)?;
            Ok::<_, PlanError>(Arc::new(chain.behind(filter)))
        });
        let (chain, canary) = (chain.transpose()?, canary.transpose()?);
        let is_split = |it: &Canary| (1..100).contains(&it.share_percent);
        let stateful = chain.iter().chain(&canary).find(|it| it.is_stateful());
        let stateful = stateful.filter(|_| config.canary.as_ref().is_some_and(is_split));
        Ok(Ready {
            subscription: Arc::clone(subscription),
            filter,
            has_two_filters: own_filter.is_some(),
            comparison: comparison(subscription, chain.as_ref(), canary.as_ref()),
            keying: stateful.and_then(|it| it.before_state()).map(Arc::new),
            earlier: self.earlier(&account, &[]),
            chain,
            canary,
            account,
            targets,
            tally: Arc::default(),
        })
    }
}

impl Ready {
    /// Prepares a subscription. With `route`, the plugin's log and metrics name the subscription.
    /// `before` is its ready form at an older revision, if its configuration did not change.
    ///
    /// # Errors
    /// [`PlanError::Unavailable`] when its plugin is not in the catalog, or its filter is invalid.
    pub(super) fn new(
        shared: &Arc<Shared>,
        topic: &Name,
        route: Option<&TopicRoute>,
        subscription: &Arc<Subscription>,
        catalog: &Catalog,
        before: Option<&Self>,
    ) -> Result<Self, PlanError> {
        let binder = Binder {
            shared,
            topic,
            is_live: route.is_some(),
            subscription,
            catalog,
        };
        let config = &subscription.settings.config;
        let targets = Targets::of(config, topic, catalog);
        let Some(before) = before else {
            return binder.fresh(subscription, targets);
        };
        let absence = subscription.absence(catalog.version);
        let filter = match &before.filter {
            Some(it) if it.absence() != absence => {
                binder.filter(config.filter.as_ref(), absence)?
            }
            same => same.clone(),
        };
        Ok(Self {
            subscription: Arc::clone(subscription),
            filter,
            has_two_filters: before.has_two_filters,
            targets,
            chain: before.chain.clone(),
            canary: before.canary.clone(),
            keying: before.keying.clone(),
            earlier: binder.earlier(&before.account, &before.earlier),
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

    /// The filter that every event of the subscription matches.
    pub(crate) fn only_filter(&self) -> Option<&Filter> {
        self.filter.as_deref().filter(|_| !self.has_two_filters)
    }

    /// The version whose share has an event.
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
            Slot::Present => (!versions.is_empty()).then_some(versions.in_force),
            Slot::Trial => versions.trial.map(|it| it.version),
            Slot::Earlier(number) => Some(number),
        }
    }

    /// The role of a version.
    pub(crate) fn slot(&self, number: u64) -> Slot {
        slot_of(&self.subscription, number)
    }

    fn earlier(&self, number: u64) -> Option<&Earlier> {
        self.earlier.iter().find(|it| it.number == number)
    }

    /// The destinations of a version.
    pub(crate) fn targets_in(&self, slot: Slot) -> &Targets {
        match slot {
            Slot::Earlier(number) if let Some(it) = self.earlier(number) => &it.targets,
            _ => self.targets.of(|| slot == Slot::Trial),
        }
    }

    /// The plugins of a version, bound.
    pub(crate) fn chain_in(&self, slot: Slot) -> Option<&Arc<Chain>> {
        match slot {
            Slot::Present => self.chain.as_ref(),
            Slot::Trial => self.canary.as_ref(),
            Slot::Earlier(number) => self.earlier(number).map(|it| &it.chain),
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
                version.map_or(&[], |it| &it.routing.stages)
            }
        }
    }

    /// The form in which the subscription delivers events, if it has one of its own.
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

fn slot_of(subscription: &Subscription, number: u64) -> Slot {
    let versions = &subscription.versions;
    match versions.trial {
        _ if number == versions.in_force => Slot::Present,
        Some(trial) if number == trial.version => Slot::Trial,
        _ => Slot::Earlier(number),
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
    let versions = Versions {
        present: chain?,
        new: canary?,
    };
    let comparison = Comparison::new(deployment, versions, config.is_shadow(), &config.guard);
    Some(Arc::new(comparison))
}
