//! Which accounts in the policy of a cloud are not the user's own.

use millrace_model::base::account::Account;

/// How the accounts in resource names are read. A resource of another account keeps its number, and
/// one of the user's own account loses it.
pub struct Accounts<'a> {
    /// The user's account as the policy writes it. Without it, a number that `known` does not find
    /// is taken for the user's: an account may have had another number in the cloud.
    pub own: Option<&'a str>,
    /// The account of the broker that has this number, unless that is the user's account.
    pub known: &'a dyn Fn(Account) -> Option<Account>,
}

impl Accounts<'_> {
    /// The account that `number` names, unless it is the user's own or a pattern.
    ///
    /// # Errors
    /// A message for an account that is not the user's, and that no broker can have.
    pub(super) fn other(&self, number: &str) -> Result<Option<Account>, String> {
        if is_pattern(number) || self.own == Some(number) {
            return Ok(None);
        }
        let parsed = number.parse::<Account>();
        let existing = parsed.ok().and_then(self.known);
        if existing.is_some() || self.own.is_none() {
            return Ok(existing);
        }
        let unsupported = |why| format!("the account {number:?} is not supported: {why}");
        parsed.map(Some).map_err(unsupported)
    }

    /// Whether `number` is a single account that is read as the user's own.
    pub(super) fn is_own(&self, number: &str) -> bool {
        !is_pattern(number) && self.other(number) == Ok(None)
    }
}

fn is_pattern(number: &str) -> bool {
    number.is_empty() || number.contains('*')
}
