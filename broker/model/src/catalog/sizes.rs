//! [`Sizes`]: how many things each account has.

use super::SharedMap;
use crate::base::account::Account;
use crate::base::name::Name;

/// How many things of the catalog there are, in all and in each account. Derived from them, so that
/// limits and alarms need not count.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Sizes {
    all: Size,
    /// The sizes of the accounts that have something.
    own: SharedMap<Account, Size>,
}

/// How many things there are of each kind.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Size {
    /// Topics.
    pub topics: usize,
    /// Subscriptions.
    pub subscriptions: usize,
    /// Queues.
    pub queues: usize,
    /// Plugin versions.
    pub plugins: usize,
}

impl Sizes {
    /// Notes that there is more or less in the account of the thing with this full name.
    pub fn change(&mut self, name: &Name, change: impl Fn(&mut Size)) {
        let account = name.account().unwrap_or_default();
        change(&mut self.all);
        let own = self.own.entry(account).or_default();
        change(own);
        if *own == Size::default() {
            self.own.remove(&account);
        }
    }

    /// The sizes of all accounts together.
    #[must_use]
    pub fn all(&self) -> Size {
        self.all
    }

    /// The sizes of one account.
    #[must_use]
    pub fn of(&self, account: Account) -> Size {
        self.own.get(&account).copied().unwrap_or_default()
    }
}
