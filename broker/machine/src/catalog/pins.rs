//! Checks the lookups that a write of a subscription or an admission pins.

use std::collections::BTreeSet;

use millrace_model::catalog::{Subscription, Topic};
use millrace_model::config::subscription::{Canary, PluginBinding};
use millrace_model::rollout::version::Versions;
use millrace_model::{Refusal, limit};

use super::CatalogEdit;

/// The stages of a subscription or an admission before a write.
#[derive(Clone, Copy)]
pub(super) struct OldStages<'c> {
    current: &'c [PluginBinding],
    versions: &'c Versions,
}

impl<'c> OldStages<'c> {
    pub(super) fn of_subscription(subscription: &'c Subscription) -> Self {
        Self {
            current: subscription.settings.config.stages(),
            versions: &subscription.versions,
        }
    }

    pub(super) fn of_topic(topic: &'c Topic) -> Self {
        Self {
            current: topic.settings.config.stages(),
            versions: &topic.versions,
        }
    }

    /// The stages of all versions to which a rollback could return.
    fn kept(self) -> impl Iterator<Item = &'c PluginBinding> {
        self.versions
            .kept
            .iter()
            .flat_map(|version| version.routing.stages.iter())
    }
}

impl CatalogEdit<'_> {
    /// Refuses a canary that shares the events between two versions of a secret lookup.
    pub(super) fn check_secret_switches(
        &self,
        stages: &[PluginBinding],
        canary: Option<&Canary>,
    ) -> Result<(), Refusal> {
        let Some(canary) = canary.filter(|canary| (1..100).contains(&canary.share_percent)) else {
            return Ok(());
        };
        let Some(secret) = self.catalog.replaced_secret(stages, canary.stages()) else {
            return Ok(());
        };

        let detail = format!(
            "a canary with another version of the secret lookup {secret:?} would give one person \
             two pseudonyms: switch at once"
        );
        Err(Refusal::with_code("conflicting_settings", detail))
    }

    /// Refuses new pins that would take the memory of the nodes over its limits.
    ///
    /// The versions that the write replaces do not count, or a table could never be updated near
    /// the limit. A rollback is never refused.
    pub(super) fn check_pinned_bytes<'s>(
        &self,
        stages: impl Iterator<Item = &'s PluginBinding>,
        old: Option<OldStages<'_>>,
    ) -> Result<(), Refusal> {
        let mut added = BTreeSet::from_iter(stages.flat_map(PluginBinding::pins));
        added.retain(|pin| !self.catalog.uses.has_lookup(pin));
        let Some((name, _)) = added.first() else {
            return Ok(());
        };
        let account = name.account();

        let kept = old.into_iter().flat_map(OldStages::kept);
        let earlier_pins = BTreeSet::from_iter(kept.flat_map(PluginBinding::pins));
        let is_restored = self.member_put.as_ref().is_some_and(|put| put.is_restored);
        if is_restored || added.is_subset(&earlier_pins) {
            return Ok(());
        }

        let current = old.into_iter().flat_map(|old| old.current);
        let mut replaced = BTreeSet::from_iter(current.flat_map(PluginBinding::pins));
        replaced.retain(|(name, _)| added.iter().any(|(added_name, _)| added_name == name));

        let staying = self.catalog.uses.lookups();
        let pins = staying.filter(|pin| !replaced.contains(pin)).chain(&added);
        let mut account_bytes = 0;
        let mut total_bytes = 0;
        for lookup in pins.filter_map(|pin| self.catalog.lookups.get(pin)) {
            total_bytes += lookup.bytes;
            if lookup.name.account() == account {
                account_bytes += lookup.bytes;
            }
        }

        check_bytes(account_bytes, limit::ACCOUNT_PINNED_BYTES_MAX, "an account")?;
        check_bytes(total_bytes, limit::PINNED_BYTES_MAX, "all accounts")
    }
}

fn check_bytes(bytes: u64, max: u64, owner: &str) -> Result<(), Refusal> {
    if bytes <= max {
        return Ok(());
    }
    let detail = format!(
        "the stages of {owner} may pin at most {} MiB of lookups: use smaller tables, or fewer \
         versions of them",
        max >> 20
    );
    Err(Refusal::with_code("limit_reached", detail))
}
