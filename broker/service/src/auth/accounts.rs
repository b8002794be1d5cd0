//! Accounts and their collaborators, who are users of other accounts.

use millrace_model::{Name, base::account};

use crate::{Auth, ServiceError};

impl Auth<'_> {
    /// Sets the number by which clients of other APIs know the default account. No account may have
    /// this number, since it would be ambiguous.
    ///
    /// # Errors
    /// `invalid_account` when an account has it already.
    pub fn call_default_account(self, alias: account::Account) -> Result<(), ServiceError> {
        if self.context.full_catalog().account(alias).is_some() {
            let detail = format!(
                "account {alias} already exists: choose another number for the default account"
            );
            return Err(wrong_number(detail));
        }
        self.state.default_alias.get_or_init(|| alias);
        Ok(())
    }

    /// The account that clients of other APIs know by this number, if it exists and is not the
    /// account of the request.
    #[must_use]
    pub fn other_account(self, number: account::Account) -> Option<account::Account> {
        let is_alias = self.state.default_alias.get() == Some(&number);
        let account = if is_alias {
            account::Account::DEFAULT
        } else {
            number
        };
        let exists = account.is_default() || self.context.full_catalog().account(account).is_some();
        (exists && account != self.context.account()).then_some(account)
    }

    /// Refuses a number that a new account cannot have.
    pub(crate) fn check_number(self, name: &Name) -> Result<(), ServiceError> {
        let number = name.as_str().parse::<account::Account>();
        let number = number.map_err(|why| wrong_number(why.to_string()))?;
        if number.is_default() {
            let detail =
                "the default account is built in and cannot be changed: choose another number";
            return Err(wrong_number(detail));
        }
        if self.state.default_alias.get() == Some(&number) {
            let detail = "this number identifies the default account to AWS SDKs (`serve \
                          --aws-account`): choose another number";
            return Err(wrong_number(detail));
        }
        Ok(())
    }
}

fn wrong_number(detail: impl Into<String>) -> ServiceError {
    ServiceError::problem("account", "invalid_account", detail)
}
