//! Keeps the behaviour of existing resources when a new format changes a default.
//!
//! This runs in the log entry that raises the version, so its effect is part of the new format.
//! The resources keep their versions: their behaviour is the same, and clients hold their ETags.

use std::sync::Arc;

use millrace_model::base::row;
use millrace_model::catalog::{Link, Subscription};
use millrace_model::config::link::Direction;
use millrace_model::config::subscription::Destination;
use millrace_model::filter::{Absence, FilterConfig};
use millrace_model::{Feature, FormatVersion};

use super::CatalogEdit;
use crate::storage::keys;

impl CatalogEdit<'_> {
    /// Adapts the resources that were stored at format `from` to the catalog's new format.
    pub(super) fn upgrade_from(&mut self, from: FormatVersion) {
        if self.catalog.has(Feature::AbsenceSetting) && !from.has(Feature::AbsenceSetting) {
            self.upgrade_subscriptions(from);
        }
        if self.catalog.has(Feature::Versions) && !from.has(Feature::Versions) {
            self.store_all_versions();
        }
        if self.catalog.has(Feature::DroppingLinks) && !from.has(Feature::AccountableLinks) {
            self.upgrade_links();
        }
    }

    /// Keeps how the filters of current and archived subscriptions treat absent attributes.
    fn upgrade_subscriptions(&mut self, from: FormatVersion) {
        let before = Arc::clone(self.catalog);
        for (topic, route) in &before.topics {
            let subscriptions = route.subscriptions.values();
            for subscription in subscriptions.filter_map(|stored| upgrade_filter(stored, from)) {
                let key = keys::subscription(route.topic.id, subscription.id);
                self.tables.put(&key, row::encode_json(&subscription));
                self.change_route(topic, |subscriptions| {
                    subscriptions.insert(subscription.name.clone(), Arc::new(subscription));
                });
            }
        }

        // The explanation of a past event uses the archived filter of that time.
        for (number, former) in &before.archived_subscriptions {
            let Some(subscription) = upgrade_filter(&former.subscription, from) else {
                continue;
            };
            let mut former = Arc::unwrap_or_clone(Arc::clone(former));
            former.subscription = subscription;
            let key = keys::former(*number);
            self.tables.put(&key, row::encode_json(&former));
            let archive = &mut Arc::make_mut(self.catalog).archived_subscriptions;
            archive.insert(*number, Arc::new(former));
        }
    }

    /// Keeps two behaviours that links had before format 3: pulled messages may displace the oldest
    /// ones of a full queue, and filters are lenient about absent attributes.
    fn upgrade_links(&mut self) {
        let before = Arc::clone(self.catalog);
        for link in before.links.values() {
            let mut link = Link::clone(link);
            let config = &mut link.settings.config;
            if config.direction == Direction::Inbound
                && matches!(config.local, Destination::Queue(_))
            {
                config.drop_oldest = Some(true);
            }
            if let Some(filter) = &mut config.filter
                && filter.depends_on_absence()
            {
                filter.absence = Some(Absence::Lenient);
            }
            self.store_named(Arc::new(link));
        }
    }
}

/// Returns the subscription with the filter behaviour of format `from` made explicit, or `None` if
/// its filter is not affected.
fn upgrade_filter(subscription: &Subscription, from: FormatVersion) -> Option<Subscription> {
    let filter = subscription.settings.config.filter.as_ref();
    let filter = filter.filter(|filter| filter.depends_on_absence())?;

    let mut upgraded = subscription.clone();
    if from.has(Feature::StrictAbsence) {
        upgraded.has_filter_of_format_3 = true;
    } else {
        upgraded.settings.config.filter = Some(FilterConfig {
            absence: Some(Absence::Lenient),
            ..filter.clone()
        });
    }
    Some(upgraded)
}
