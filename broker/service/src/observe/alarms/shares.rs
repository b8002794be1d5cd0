//! Limits how many objects each alarm evaluates, so that evaluation takes bounded time.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, PoisonError};

use millrace_model::catalog::Alarm;
use millrace_model::{Account, Catalog, Name, Revision, limit};

use super::targets::count;
use crate::Observe;

/// How many objects each alarm may look at. An alarm is charged for all things of its kind, because
/// it has to go through them. Alarms are served in name order, and later ones get what is left.
///
/// Accounts have equal parts, and what one does not need is for the others: so none takes the
/// alarms of another one away.
///
/// Alarms that nobody has made or changed, since every account has them, come last: they tell
/// nobody. So they take nothing away from the others, and very many queues alone are no fault.
#[derive(Debug, Default)]
pub(crate) struct Shares {
    own: BTreeMap<Name, usize>,
    /// Accounts with alarms that leave objects out.
    cut: BTreeSet<Option<Account>>,
    /// Number of objects that the alarms which somebody has made or changed would look at.
    relied_on: usize,
}

/// An alarm by its full name, whether somebody has made or changed it, and how many objects it
/// would look at.
type Demand<'t> = (&'t Name, bool, usize);

impl Shares {
    /// The shares of the alarms of a catalog, that of all accounts.
    pub(crate) fn new(catalog: &Catalog) -> Self {
        let looks = |alarm: &Alarm| {
            let object = alarm.settings.config.object()?;
            count(catalog, alarm.name.account(), object)
        };
        let alarms = catalog.alarms.values();
        let alarms = alarms.filter(|alarm| alarm.settings.config.enabled);
        let alarms = alarms.filter_map(|alarm| {
            let is_own = alarm.settings.version > Revision(0);
            Some((&alarm.name, is_own, looks(alarm)?))
        });
        Self::within(limit::ALARM_LOOKS_MAX, &alarms.collect::<Vec<_>>())
    }

    /// What is left of `most` for each alarm.
    fn within(most: usize, alarms: &[Demand<'_>]) -> Self {
        let (mut shares, mut left) = (Self::default(), most);
        for is_own in [true, false] {
            let mut accounts = BTreeMap::<_, Vec<_>>::new();
            for alarm in alarms.iter().filter(|(_, own, _)| *own == is_own) {
                accounts.entry(alarm.0.account()).or_default().push(alarm);
            }
            let wanted = |alarms: &[&Demand<'_>]| alarms.iter().map(|(.., all)| all).sum::<usize>();
            let mut accounts: Vec<_> = accounts
                .into_iter()
                .map(|(account, alarms)| (wanted(&alarms), account, alarms))
                .collect();
            // Whoever needs least comes first, and leaves the rest of its part to the others.
            accounts.sort_by_key(|(wanted, ..)| *wanted);
            let count = accounts.len();
            for (place, (wanted, account, alarms)) in accounts.into_iter().enumerate() {
                let part = left / (count - place);
                left -= part.min(wanted);
                shares.give(part, account, &alarms);
                shares.relied_on += if is_own { wanted } else { 0 };
            }
        }
        shares
    }

    /// Gives the alarms of an account their shares of its part.
    fn give(&mut self, mut part: usize, account: Option<Account>, alarms: &[&Demand<'_>]) {
        for (alarm, _, all) in alarms {
            let share = part.min(*all);
            part -= share;
            self.own.insert((*alarm).clone(), share);
            if share < *all {
                self.cut.insert(account);
            }
        }
    }

    /// How many objects an alarm may look at.
    pub(super) fn of(&self, alarm: &Name) -> usize {
        self.own.get(alarm).copied().unwrap_or(usize::MAX)
    }

    /// The objects of the alarms that somebody relies on, in millionths of the limit. Above a
    /// million, these alarms leave objects out.
    pub(crate) fn fill(&self) -> u64 {
        self.relied_on as u64 * 1_000_000 / limit::ALARM_LOOKS_MAX as u64
    }

    /// Whether any alarm of an account leaves objects out.
    pub(super) fn is_partial(&self, account: Account) -> bool {
        let account = Some(account).filter(|account| !account.is_default());
        self.cut.contains(&account)
    }
}

impl Observe<'_> {
    /// How much each alarm may look at.
    pub(crate) fn alarm_shares(self) -> Arc<Shares> {
        let whole = self.context.full_catalog();
        let known = self.state.alarm_shares.lock();
        let mut known = known.unwrap_or_else(PoisonError::into_inner);
        if known.0 != Some(whole.revision) {
            *known = (Some(whole.revision), Arc::new(Shares::new(&whole)));
        }
        Arc::clone(&known.1)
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
        assert_eq!(shares.relied_on, 40);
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
