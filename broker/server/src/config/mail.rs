//! The mail server that sends alarms.

use millrace_cli::failure::Usage;
use millrace_push::Mailer;

use super::Config;

impl Config {
    /// Creates the mailer, if an SMTP server is configured.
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
}
