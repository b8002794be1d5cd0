//! Which broker a command asks, and as whom: by its flags, else by the environment, else by a
//! profile.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use clap::{Arg, Args, Subcommand};

use super::profile::{self, Profile, Profiles};
use super::{Client, Hints, servers};
use crate::failure::Usage;
use crate::output::{Output, OutputForm};

/// Where `millrace serve` listens by default.
const LOCAL: &str = "http://127.0.0.1:7440";

/// The arguments that every command takes that speaks to a broker.
#[derive(Debug, Clone, Args)]
pub struct ClientArgs {
    /// Broker URLs, comma-separated [default: the profile's, or http://127.0.0.1:7440]
    #[arg(long, value_name = "URL", env = "MILLRACE_SERVER", shared())]
    server: Option<String>,
    /// Profile saved by `millrace login` [default: default]
    #[arg(long, value_name = "NAME", env = "MILLRACE_PROFILE", shared())]
    profile: Option<String>,
    /// CA certificate for verifying the broker (PEM) [default: system roots]
    #[arg(long, value_name = "FILE", env = "MILLRACE_CA", shared())]
    ca: Option<PathBuf>,
    /// Client certificate and key (PEM), instead of a token
    #[arg(long, value_name = "FILE", env = "MILLRACE_CERT", shared())]
    cert: Option<PathBuf>,
    /// File containing the token; or set MILLRACE_TOKEN to the token itself
    #[arg(long, value_name = "FILE", shared())]
    token_file: Option<PathBuf>,
    /// Account to operate on (12 digits) [default: your own]
    #[arg(long, value_name = "NUMBER", env = "MILLRACE_ACCOUNT", shared())]
    account: Option<String>,
    /// Output format: table or json [default: table]
    #[arg(long, value_name = "FORM", env = "MILLRACE_OUTPUT", shared())]
    #[arg(
        value_enum,
        default_value = "table",
        hide_default_value = true,
        hide_possible_values = true
    )]
    output: OutputForm,
}

/// Heading of the flags that all client commands have.
const CLIENT: &str = "Broker and output (also MILLRACE_SERVER, _PROFILE, _CA, _CERT, \
                      _TOKEN_FILE, _ACCOUNT, _OUTPUT)";

trait Shared {
    /// Makes this a flag of all subcommands, listed under [`CLIENT`].
    fn shared(self) -> Self;
}

impl Shared for Arg {
    fn shared(self) -> Self {
        self.global(true).hide_env(true).help_heading(CLIENT)
    }
}

/// A command whose subcommands share the client arguments.
#[derive(Debug, Args)]
pub(crate) struct Group<V: Subcommand> {
    #[command(flatten)]
    pub(crate) client: ClientArgs,
    #[command(subcommand)]
    pub(crate) verb: V,
}

impl ClientArgs {
    /// The client and the output that these arguments ask for.
    ///
    /// # Errors
    /// When the URL is not that of a broker, or the profile cannot be used.
    pub fn open(&self) -> Result<(Client, Output)> {
        let mut client = self.over(self.saved()?)?.client()?;
        client.hints = self.hints();
        Ok((client, self.output()))
    }

    /// The connection flags that a later command in the same shell does not get from its
    /// environment.
    fn hints(&self) -> Hints {
        let path = |file: &Option<PathBuf>| file.as_ref().map(|it| it.display().to_string());
        let inherited = [
            ("--server", "MILLRACE_SERVER", self.server.clone()),
            ("--profile", "MILLRACE_PROFILE", self.profile.clone()),
            ("--ca", "MILLRACE_CA", path(&self.ca)),
            ("--cert", "MILLRACE_CERT", path(&self.cert)),
            ("--account", "MILLRACE_ACCOUNT", self.account.clone()),
        ];
        let flags = inherited.into_iter().filter_map(|(flag, variable, value)| {
            let value = value.filter(|it| std::env::var(variable).as_ref() != Ok(it))?;
            Some((flag, value))
        });
        let token_file = path(&self.token_file).map(|file| ("--token-file", file));
        Hints(flags.chain(token_file).collect())
    }

    /// A client of another node of the same cluster, with the same credentials.
    pub(crate) fn open_node(&self, url: &str) -> Result<Client> {
        let mut profile = self.over(self.saved()?)?;
        url.clone_into(&mut profile.server);
        Ok(profile.client()?)
    }

    /// The output that these arguments ask for.
    #[must_use]
    pub fn output(&self) -> Output {
        Output::new(self.output)
    }

    pub(crate) fn profile_name(&self) -> &str {
        self.profile.as_deref().unwrap_or(profile::DEFAULT)
    }

    /// The saved profile that applies. A profile is never used with another broker than its own:
    /// that broker would learn the token.
    pub(crate) fn saved(&self) -> Result<Option<Profile>> {
        let profiles = Profiles::read()?;
        let found = profiles.0.get(self.profile_name());
        let Some(name) = &self.profile else {
            return Ok(found.filter(|it| self.is_for(it)).cloned());
        };
        let found = found.ok_or_else(|| profiles.unknown(name))?;
        if self.is_for(found) {
            return Ok(Some(found.clone()));
        }
        let own = &found.server;
        let why = format!(
            "profile {name} is for {own}: omit --server and unset MILLRACE_SERVER, or save \
             all its nodes with `millrace login --server URL,URL`"
        );
        Err(Usage::new(why).into())
    }

    /// Whether these arguments name the broker of the profile, or no broker.
    pub(crate) fn is_for(&self, profile: &Profile) -> bool {
        let server = self.server.as_deref();
        server.is_none_or(|server| servers::includes(&profile.server, server))
    }

    /// The profile with these arguments in place of its own values.
    pub(crate) fn over(&self, saved: Option<Profile>) -> Result<Profile> {
        let server = saved.as_ref().map_or(LOCAL, |it| &it.server).to_owned();
        let saved = saved.unwrap_or_default();
        // Drop the saved token: it would take precedence over the certificate of `--cert`.
        let token = saved.token.filter(|_| self.cert.is_none());
        Ok(Profile {
            server: self.server.clone().unwrap_or(server),
            ca: self.ca.clone().or(saved.ca),
            cert: self.cert.clone().or(saved.cert),
            token: self.token()?.or(token),
            account: self.account.clone().or(saved.account),
        })
    }

    /// The token for the broker: that of the flag, of `MILLRACE_TOKEN`, or of the file that
    /// `MILLRACE_TOKEN_FILE` names.
    fn token(&self) -> Result<Option<String>> {
        let own = std::env::var("MILLRACE_TOKEN").ok();
        if let (None, Some(token)) = (&self.token_file, own) {
            return Ok(Some(token));
        }
        let named = std::env::var_os("MILLRACE_TOKEN_FILE").map(PathBuf::from);
        let Some(file) = self.token_file.clone().or(named) else {
            return Ok(None);
        };
        let token = first_token("--token-file", &file)?;
        if token.is_none() {
            crate::failure::note(&format!("{} has no token", file.display()));
        }
        Ok(token)
    }
}

/// The first token in the file that `flag` names.
pub(crate) fn first_token(flag: &str, file: &Path) -> Result<Option<String>> {
    let text = millrace_trust::text::read(file).with_context(|| flag.to_owned())?;
    let lines = text.lines().map(str::trim);
    let mut tokens = lines.filter(|line| !line.is_empty() && !line.starts_with('#'));
    Ok(tokens.next().map(str::to_owned))
}
