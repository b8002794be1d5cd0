//! Checks whether timers from before format 5, which have no version number, could skip a stage.
//!
//! They all count as set by the last version before the switch. If an earlier one has set them, a
//! later change can fire them without a stage that every version has, such as a redaction.

use millrace_model::catalog::Subscription;

use super::Tally;

/// The timers from before format 5 that call for a warning.
#[derive(Debug, Default)]
pub struct UnnumberedTimers {
    /// The number of those that any of several versions may have set.
    pub unknown_version: u64,
    /// The number of those that will fire in a version which does not fit one of these.
    pub may_skip_stages: u64,
}

impl UnnumberedTimers {
    pub(super) fn of(subscription: &Subscription, tally: &Tally) -> Self {
        let versions = &subscription.versions;
        // A guard can promote the trial without another command, so it is judged now.
        let newest = versions
            .trial
            .map_or(versions.baseline, |trial| trial.version);

        let mut timers = Self::default();
        for (owners, count) in &tally.unnumbered {
            let origins = possible_origins(subscription, owners);
            if origins.len() < 2 {
                continue;
            }
            timers.unknown_version += count;

            let firing = versions.versions_able_to_fire(newest, owners).next();
            if firing.is_some_and(|number| !versions.fits(number, &origins)) {
                timers.may_skip_stages += count;
            }
        }
        timers
    }
}

/// Returns the versions that may have set a timer which is assigned to `owners`: these, and the
/// versions with timers that ran before them.
pub(super) fn possible_origins(subscription: &Subscription, owners: &[u64]) -> Vec<u64> {
    // Versions are numbered as they first appear, but a rollback returns to a lower number.
    let history = subscription.deployments.iter().rev();
    let deployed = history.filter_map(|deployment| deployment.version);
    let earlier = deployed.skip_while(|number| !owners.contains(number));
    let highest = earlier.chain(owners.iter().copied()).max().unwrap_or(0);

    let kept = subscription.versions.kept.iter();
    kept.filter(|version| version.number <= highest && version.timers_at.is_some())
        .map(|version| version.number)
        .collect()
}
