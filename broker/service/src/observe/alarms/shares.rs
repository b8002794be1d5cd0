//! Limits how many objects each alarm evaluates, so that evaluation takes bounded time.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use millrace_model::{Account, Catalog, Name, Revision, limit};

use super::targets::count;
use crate::Observe;

/// How many objects each alarm may evaluate. An alarm is charged for all objects of its kind,
/// because it has to go through them. Alarms are served in name order, and later ones get what is
/// left.
///
/// Accounts have equal parts, and what one does not need goes to the others. So no account can
/// crowd out the alarms of another.
///
/// Unchanged built-in alarms come last, since they send no notifications. So they take nothing
/// away from custom alarms, and very many queues alone are no fault.
#[derive(Debug, Default)]
pub(crate) struct Shares {
    by_alarm: BTreeMap<Name, usize>,
    /// Accounts with alarms that leave objects out.
    partial_accounts: BTreeSet<Option<Account>>,
    /// The number of objects that the custom alarms would evaluate.
    custom_demand: usize,
}

/// An alarm by its full name, whether it is custom (created or changed by a user), and how many
/// objects it would evaluate.
type Demand<'t> = (&'t Name, bool, usize);

impl Shares {
    /// The shares of the alarms of a catalog, that of all accounts.
    pub(crate) fn new(catalog: &Catalog) -> Self {
        let mut demands = Vec::new();
        for alarm in catalog.alarms.values() {
            let config = &alarm.settings.config;
            if config.enabled
                && let Some(kind) = config.object()
                && let Some(objects) = count(catalog, alarm.name.account(), kind)
            {
                let is_custom = alarm.settings.version > Revision(0);
                demands.push((&alarm.name, is_custom, objects));
            }
        }
        Self::within(limit::ALARM_LOOKS_MAX, &demands)
    }

    /// Divides a capacity of `max` objects among the alarms.
    fn within(max: usize, alarms: &[Demand<'_>]) -> Self {
        let mut shares = Self::default();
        let mut left = max;
        for serves_custom in [true, false] {
            let mut by_account = BTreeMap::<_, Vec<_>>::new();
            for demand @ (name, is_custom, _) in alarms {
                if *is_custom == serves_custom {
                    by_account.entry(name.account()).or_default().push(demand);
                }
            }

            // The account that needs least comes first, and leaves the rest of its part to others.
            let mut accounts = Vec::new();
            for (account, demands) in by_account {
                let wanted: usize = demands.iter().map(|(.., objects)| objects).sum();
                accounts.push((wanted, account, demands));
            }
            accounts.sort_by_key(|(wanted, ..)| *wanted);

            let count = accounts.len();
            for (index, (wanted, account, demands)) in accounts.into_iter().enumerate() {
                let part = left / (count - index);
                left -= part.min(wanted);
                shares.give(part, account, &demands);
                if serves_custom {
                    shares.custom_demand += wanted;
                }
            }
        }
        shares
    }

    /// Gives the alarms of an account their shares of its part.
    fn give(&mut self, mut part: usize, account: Option<Account>, alarms: &[&Demand<'_>]) {
        for (alarm, _, wanted) in alarms {
            let share = part.min(*wanted);
            part -= share;
            self.by_alarm.insert((*alarm).clone(), share);
            if share < *wanted {
                self.partial_accounts.insert(account);
            }
        }
    }

    /// How many objects an alarm may evaluate.
    pub(super) fn of(&self, alarm: &Name) -> usize {
        self.by_alarm.get(alarm).copied().unwrap_or(usize::MAX)
    }

    /// The objects of the custom alarms, in millionths of the limit. Above a million, these alarms
    /// leave objects out.
    pub(crate) fn fill(&self) -> u64 {
        self.custom_demand as u64 * 1_000_000 / limit::ALARM_LOOKS_MAX as u64
    }

    /// Whether any alarm of an account leaves objects out.
    pub(super) fn is_partial(&self, account: Account) -> bool {
        let account = Some(account).filter(|account| !account.is_default());
        self.partial_accounts.contains(&account)
    }
}

impl Observe<'_> {
    /// How many objects each alarm may evaluate. Cached for each revision of the catalog.
    pub(crate) fn alarm_shares(self) -> Arc<Shares> {
        let whole = self.context.full_catalog();
        let mut cached = self.state.alarm_shares.lock();
        if cached.0 != Some(whole.revision) {
            *cached = (Some(whole.revision), Arc::new(Shares::new(&whole)));
        }
        Arc::clone(&cached.1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn named<const N: usize>(names: [&str; N]) -> [Name; N] {
        names.map(|name| Name::new(name).expect("a name"))
    }

    #[test]
    fn the_last_alarms_leave_objects_out_when_there_are_too_many() {
        let [a, b, c, d] = named(["a", "b", "c", "d"]);
        let shares = Shares::within(100, &[(&a, true, 60), (&b, true, 30), (&c, true, 20)]);
        let looks = [&a, &b, &c, &d].map(|name| shares.of(name));
        assert_eq!(looks, [60, 30, 10, usize::MAX]);
        assert!(shares.is_partial(Account::DEFAULT));
        let whole = Shares::within(100, &[(&a, true, 60), (&b, true, 30), (&c, true, 10)]);
        assert_eq!(whole.of(&c), 10);
        assert!(!whole.is_partial(Account::DEFAULT));
    }

    #[test]
    fn unedited_alarms_take_no_share_from_edited_ones() {
        let [a, b, c] = named(["a", "b", "c"]);
        let shares = Shares::within(100, &[(&a, false, 90), (&b, true, 40), (&c, false, 40)]);
        assert_eq!([&a, &b, &c].map(|name| shares.of(name)), [60, 40, 0]);
        assert_eq!(shares.custom_demand, 40);
    }

    #[test]
    fn no_account_takes_the_alarms_of_another_one_away() {
        let names = ["a", "111111111111:a", "111111111111:b", "222222222222:a"];
        let [home, greedy, more, small] = named(names);
        let alarms = [
            (&home, true, 60),
            (&greedy, true, 900),
            (&more, true, 900),
            (&small, true, 10),
        ];
        let shares = Shares::within(100, &alarms);
        let looks = [&home, &greedy, &more, &small].map(|name| shares.of(name));
        assert_eq!(looks, [45, 45, 0, 10]);
        let [one, other] = ["111111111111", "222222222222"].map(|it| it.parse().expect("one"));
        assert!(shares.is_partial(one) && !shares.is_partial(other));
    }
}
