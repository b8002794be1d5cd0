//! Sends e-mails through the operator's mail server.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use lettre::address::Envelope;
use lettre::message::Mailbox;
use lettre::transport::smtp;
use lettre::transport::smtp::extension::ClientId;
use lettre::{Address, AsyncSmtpTransport, AsyncTransport, Tokio1Executor};
use tokio::sync::Semaphore;
use url::Url;

use crate::answer::shortened;

/// How long the server may take for an e-mail, from the connection on.
const TIMEOUT: Duration = Duration::from_secs(15);

/// The most connections to the server at one time. Some servers refuse more than three.
const CONNECTIONS_MAX: usize = 2;

/// The mail server of the broker, and the sender's address.
#[derive(Clone, Debug)]
pub struct Mailer {
    server: AsyncSmtpTransport<Tokio1Executor>,
    connections: Arc<Semaphore>,
    pub(crate) from: Mailbox,
}

/// The reason why an e-mail was not delivered to the server.
#[derive(Debug)]
pub(crate) struct MailError {
    /// The reason, as a message.
    pub(crate) reason: String,
    pub(crate) scope: FailureScope,
}

/// What a refusal applies to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FailureScope {
    /// This address, for good.
    Final,
    /// This address, for now.
    Address,
    /// All addresses, for now: the server is unreachable, shuts down, or refuses the login.
    Server,
}

impl FailureScope {
    fn of(error: &smtp::Error) -> Self {
        let is_closing = error.status().map(u16::from) == Some(421);
        if wants_login(error) || is_closing {
            Self::Server
        } else if error.is_permanent() {
            Self::Final
        } else if error.is_transient() {
            Self::Address
        } else {
            Self::Server
        }
    }
}

impl Mailer {
    /// A mailer that sends as `from` (`millrace@example.org`, or with a name
    /// `Millrace <millrace@example.org>`) through the server at `url`:
    /// `smtps://USER:PASSWORD@HOST`, or `smtp://USER:PASSWORD@HOST?tls=required` for STARTTLS. It
    /// greets the server with the path of the URL, or else with the sender's domain. Does not
    /// connect yet.
    ///
    /// # Errors
    /// The setting that is wrong, and why: never with the password.
    pub fn new(url: &str, from: &str) -> Result<Self, String> {
        let wrong = |error: &dyn fmt::Display| {
            let right = "smtps://USER:PASSWORD@HOST, with special characters percent-encoded";
            format!("smtp_url: {error}; it must be {right}")
        };
        let mut url = Url::parse(url).map_err(|error| wrong(&error))?;
        protect_password(&mut url)?;
        let server = AsyncSmtpTransport::<Tokio1Executor>::from_url(url.as_str());
        let mut server = server.map_err(|error| wrong(&error))?;
        let from = from.parse::<Mailbox>().map_err(|_| {
            format!("smtp_from: {from:?} must be an address such as millrace@example.org")
        })?;
        // Some relays hang up on lettre's default, `[127.0.0.1]`, and others on a bare host name.
        let domain = from.email.domain();
        if url.path().len() <= 1 && domain.contains('.') && domain.is_ascii() {
            server = server.hello_name(ClientId::Domain(domain.to_owned()));
        }
        let server = server.timeout(Some(TIMEOUT)).build();
        let connections = Arc::new(Semaphore::new(CONNECTIONS_MAX));
        Ok(Self {
            server,
            connections,
            from,
        })
    }

    /// Sends an e-mail to one address, so that a bad address does not block the others.
    pub(crate) async fn send(&self, to: &Address, text: &[u8]) -> Result<(), MailError> {
        let envelope = Envelope::new(Some(self.from.email.clone()), vec![to.clone()]);
        let envelope = envelope.map_err(|error| MailError {
            reason: format!("{to}: {error}"),
            scope: FailureScope::Final,
        })?;
        let _connection = self.connections.acquire().await;
        let sending = tokio::time::timeout(TIMEOUT, self.server.send_raw(&envelope, text));
        match sending.await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(error)) => Err(MailError {
                reason: shortened(format!("{to}: {}", told(&error))),
                scope: FailureScope::of(&error),
            }),
            Err(_) => Err(MailError {
                reason: format!(
                    "the mail server did not respond within {} s",
                    TIMEOUT.as_secs()
                ),
                scope: FailureScope::Server,
            }),
        }
    }
}

/// Makes sure that a password is sent only with TLS. `tls=opportunistic` becomes `tls=required`, so
/// that a server with STARTTLS keeps working.
fn protect_password(url: &mut Url) -> Result<(), String> {
    if url.scheme() != "smtp" || (url.username().is_empty() && url.password().is_none()) {
        return Ok(());
    }
    let tls = url.query_pairs().find(|(name, _)| name == "tls");
    match tls.map(|(_, value)| value == "opportunistic") {
        Some(true) if url.password().is_some() => url.set_query(Some("tls=required")),
        Some(_) => {}
        None => {
            let why = "a password needs encryption: use smtps://, or add ?tls=required";
            return Err(format!("smtp_url: {why}"));
        }
    }
    Ok(())
}

/// An error with its causes, for people.
fn told(error: &smtp::Error) -> String {
    let causes = std::iter::successors(std::error::Error::source(error), |cause| cause.source());
    let cause = causes.last().map(ToString::to_string);
    let text = error.to_string();
    match cause.filter(|cause| !text.contains(cause)) {
        Some(cause) => format!("{text}: {cause}"),
        None => text,
    }
}

/// Whether the server refused for lack of a valid login, which the operator can fix.
fn wants_login(error: &smtp::Error) -> bool {
    let code = error.status().map(u16::from);
    code.is_some_and(|code| [530, 534, 535, 538].contains(&code))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_goes_nowhere_in_the_clear() {
        let from = "Millrace <millrace@example.org>";
        for right in [
            "smtps://me:se%40cret@mail.example.org",
            "smtp://me:secret@mail.example.org?tls=required",
            "smtp://127.0.0.1:25",
        ] {
            assert!(Mailer::new(right, from).is_ok(), "{right}");
        }
        for wrong in [
            "smtp://me:secret@mail.example.org",
            "SMTP://me:secret@mail.example.org",
            "smtp://me:secret@mail.example.org?starttls=required",
            "smtp://me:secret@mail.example.org/tls=required",
            "http://me:secret@mail.example.org",
            "smtps://me:secret@",
            "me:secret@mail.example.org",
        ] {
            let why = Mailer::new(wrong, from).expect_err(wrong);
            assert!(
                why.starts_with("smtp_url: ") && !why.contains("secret"),
                "{why}"
            );
        }
        let why = Mailer::new("smtps://mail.example.org", "nobody").expect_err("no address");
        assert!(why.starts_with("smtp_from: "), "{why}");
    }
}
