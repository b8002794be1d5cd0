//! Sends a notification by e-mail, to each address once.

use millrace_model::observe::alarm::{AlarmLogEntry, Email};

use super::progress::Progress;
use super::{Failure, NotificationSender, form, trial};
use crate::health::FailureCause;
use crate::mailer::FailureScope;

/// After this many failures of the server, the remaining addresses wait for the next round.
const SERVER_FAILURES_MAX: u32 = 2;

impl NotificationSender {
    /// Sends an e-mail to the addresses that lack it, one after the other. It counts as delivered
    /// if some got it and the others are refused for good. A test must reach every address.
    pub(super) async fn write_to(
        &self,
        email: &Email,
        record: &AlarmLogEntry,
        progress: &mut Progress,
    ) -> Result<(), Failure> {
        let mailer = self.mailer.as_ref().ok_or_else(|| Failure {
            reason: "no mail server is configured on this node: set smtp_url and smtp_from"
                .to_owned(),
            is_final: false,
            blame: FailureCause::Endpoint,
        })?;

        let mail = form::mail(record, &self.origin(), &mailer.from, email);
        let mail = mail.map_err(|reason| Failure::last(&reason))?;
        let text = mail.formatted();

        // The addresses on which the server has failed come last, so that they cannot block the
        // rest.
        let mut addresses = mail.envelope().to().to_vec();
        addresses.sort_by_key(|to| progress.server_failures.get(&to.to_string()).copied());

        let mailed = progress.mailed.entry(record.number).or_default();
        let mut waiting = Vec::new();
        let mut server_failures = 0;
        for to in &addresses {
            let address = to.to_string();
            if mailed.contains_key(&address) || server_failures == SERVER_FAILURES_MAX {
                continue;
            }
            if progress.deferred.contains(&address) {
                waiting.push(format!("{address}: an earlier e-mail is still pending"));
                continue;
            }

            match mailer.send(to, &text).await {
                Ok(()) => drop(mailed.insert(address, None)),
                Err(error) if error.scope == FailureScope::Final => {
                    mailed.insert(address, Some(error.reason));
                }
                Err(error) => {
                    if error.scope == FailureScope::Server {
                        server_failures += 1;
                        *progress.server_failures.entry(address.clone()).or_default() += 1;
                    }
                    progress.deferred.insert(address);
                    waiting.push(error.reason);
                }
            }
        }

        let is_final = waiting.is_empty();
        let reasons: Vec<_> = mailed.values().flatten().cloned().chain(waiting).collect();
        if reasons.is_empty() {
            return Ok(());
        }

        let reason = reasons.join("; ");
        let reached_some = mailed.values().any(Option::is_none);
        if is_final && reached_some && trial(record).is_none() {
            tracing::warn!(
                reason,
                "alarm notification was rejected for some recipients"
            );
            return Ok(());
        }

        let blame = if server_failures > 0 && !reached_some {
            FailureCause::Endpoint
        } else {
            FailureCause::Message
        };
        Err(Failure {
            reason,
            is_final,
            blame,
        })
    }
}
