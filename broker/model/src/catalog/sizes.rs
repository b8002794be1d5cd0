//! [`Sizes`]: the resource counts of each account.

use super::SharedMap;
use crate::base::account::Account;
use crate::base::name::Name;

/// The resource counts of the catalog, in total and by account. They are kept up to date so that
/// limits and alarms need not count.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Sizes {
    all: Size,
    /// The counts of the accounts that have resources.
    own: SharedMap<Account, Size>,
}

/// The number of resources of each kind.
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
    /// Applies `change` to the total, and to the counts of the account that owns this full name.
    pub fn change(&mut self, name: &Name, change: impl Fn(&mut Size)) {
        let account = name.account().unwrap_or_default();
        change(&mut self.all);
        let account_size = self.own.entry(account).or_default();
        change(account_size);
        if *account_size == Size::default() {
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
