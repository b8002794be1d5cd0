//! The mail server that sends alarms.

use millrace_cli::failure::Usage;
use millrace_push::Mailer;

use super::Config;
use super::show::is_flag;

impl Config {
    /// What writes e-mails, if there is a mail server.
    ///
    /// # Errors
    /// [`Usage`] when its settings are wrong.
    pub(crate) fn mailer(&self) -> Result<Option<Mailer>, Usage> {
        match (&self.smtp_url, &self.smtp_from) {
            (None, None) => Ok(None),
            (Some(url), Some(from)) => Mailer::new(&url.0, from).map(Some).map_err(Usage::new),
            _ => Err(Usage::new("smtp_url and smtp_from: set both or neither")),
        }
    }

    /// Refuses a password that others on this machine can read.
    pub(super) fn validate_mail(&self) -> Result<(), Usage> {
        let has_password = self
            .smtp_url
            .as_ref()
            .is_some_and(|url| url.0.contains('@'));
        if has_password && is_flag("smtp_url", std::env::args_os()) {
            let why = "smtp_url: a password in a flag is visible to all users of this machine: set \
                 MILLRACE_SMTP_URL, or smtp_url in the configuration file";
            return Err(Usage::new(why));
        }
        self.mailer().map(drop)
    }
}
