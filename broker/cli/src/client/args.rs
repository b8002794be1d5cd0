//! The options that select a broker and credentials. Flags take precedence over environment
//! variables, and those over the saved profile.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use clap::{Arg, Args, Subcommand};

use super::profile::{self, Profile, Profiles};
use super::{Client, Hints, servers};
use crate::failure::Usage;
use crate::output::{Output, OutputForm};

/// Where `millrace serve` listens by default.
const DEFAULT_SERVER: &str = "http://127.0.0.1:7440";

/// The arguments that all client commands share.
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
const HEADING: &str = "Broker and output (also MILLRACE_SERVER, _PROFILE, _CA, _CERT, \
                      _TOKEN_FILE, _ACCOUNT, _OUTPUT)";

trait SharedFlag {
    /// Makes this a flag of all subcommands, listed under [`HEADING`].
    fn shared(self) -> Self;
}

impl SharedFlag for Arg {
    fn shared(self) -> Self {
        self.global(true).hide_env(true).help_heading(HEADING)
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
    /// Creates the client and the printer that these arguments select.
    ///
    /// # Errors
    /// When the URL is not that of a broker, or the profile cannot be used.
    pub fn open(&self) -> Result<(Client, Output)> {
        let mut client = self.merge_with(self.saved()?)?.client()?;
        client.hints = self.hints();
        Ok((client, self.output()))
    }

    /// Collects the connection flags that a later command in the same shell would not inherit from
    /// the environment.
    fn hints(&self) -> Hints {
        let path = |file: &Option<PathBuf>| file.as_ref().map(|file| file.display().to_string());
        let options = [
            ("--server", "MILLRACE_SERVER", self.server.clone()),
            ("--profile", "MILLRACE_PROFILE", self.profile.clone()),
            ("--ca", "MILLRACE_CA", path(&self.ca)),
            ("--cert", "MILLRACE_CERT", path(&self.cert)),
            ("--account", "MILLRACE_ACCOUNT", self.account.clone()),
        ];
        let flags = options.into_iter().filter_map(|(flag, variable, value)| {
            let value = value.filter(|value| std::env::var(variable).as_ref() != Ok(value))?;
            Some((flag, value))
        });
        let token_file = path(&self.token_file).map(|file| ("--token-file", file));
        Hints(flags.chain(token_file).collect())
    }

    /// Creates a client for another node of the same cluster, with the same credentials.
    pub(crate) fn open_node(&self, url: &str) -> Result<Client> {
        let mut profile = self.merge_with(self.saved()?)?;
        url.clone_into(&mut profile.server);
        Ok(profile.client()?)
    }

    /// Returns the printer for the selected output format.
    #[must_use]
    pub fn output(&self) -> Output {
        Output::new(self.output)
    }

    pub(crate) fn profile_name(&self) -> &str {
        self.profile.as_deref().unwrap_or(profile::DEFAULT)
    }

    /// Returns the saved profile that applies. A profile is used only with its own broker, because
    /// any other would learn its token.
    pub(crate) fn saved(&self) -> Result<Option<Profile>> {
        let profiles = Profiles::read()?;
        let profile = profiles.0.get(self.profile_name());
        let Some(name) = &self.profile else {
            return Ok(profile.filter(|profile| self.is_for(profile)).cloned());
        };
        let profile = profile.ok_or_else(|| profiles.unknown(name))?;
        if self.is_for(profile) {
            return Ok(Some(profile.clone()));
        }
        let saved_server = &profile.server;
        let why = format!(
            "profile {name} is for {saved_server}: omit --server and unset MILLRACE_SERVER, or \
             save all its nodes with `millrace login --server URL,URL`"
        );
        Err(Usage::new(why).into())
    }

    /// Returns whether these arguments name the profile's broker, or no broker at all.
    pub(crate) fn is_for(&self, profile: &Profile) -> bool {
        let server = self.server.as_deref();
        server.is_none_or(|server| servers::includes(&profile.server, server))
    }

    /// Merges these arguments with the `saved` profile. The arguments take precedence.
    pub(crate) fn merge_with(&self, saved: Option<Profile>) -> Result<Profile> {
        let saved_server = saved
            .as_ref()
            .map_or(DEFAULT_SERVER, |profile| &profile.server);
        let server = self.server.as_deref().unwrap_or(saved_server).to_owned();
        let saved = saved.unwrap_or_default();
        // Drop the saved token: it would take precedence over the certificate of `--cert`.
        let saved_token = if self.cert.is_some() {
            None
        } else {
            saved.token
        };
        Ok(Profile {
            server,
            ca: self.ca.clone().or(saved.ca),
            cert: self.cert.clone().or(saved.cert),
            token: self.token()?.or(saved_token),
            account: self.account.clone().or(saved.account),
        })
    }

    /// Reads the token from `--token-file`, `MILLRACE_TOKEN` or `MILLRACE_TOKEN_FILE`, in that
    /// order.
    fn token(&self) -> Result<Option<String>> {
        let from_variable = std::env::var("MILLRACE_TOKEN").ok();
        if let (None, Some(token)) = (&self.token_file, from_variable) {
            return Ok(Some(token));
        }
        let file_from_variable = std::env::var_os("MILLRACE_TOKEN_FILE").map(PathBuf::from);
        let Some(file) = self.token_file.clone().or(file_from_variable) else {
            return Ok(None);
        };
        let token = first_token("--token-file", &file)?;
        if token.is_none() {
            crate::failure::note(&format!("{} has no token", file.display()));
        }
        Ok(token)
    }
}

/// Reads the first line of `file` that is neither blank nor a comment. `flag` names the option in
/// errors.
pub(crate) fn first_token(flag: &str, file: &Path) -> Result<Option<String>> {
    let text = millrace_trust::text::read(file).with_context(|| flag.to_owned())?;
    let lines = text.lines().map(str::trim);
    let mut tokens = lines.filter(|line| !line.is_empty() && !line.starts_with('#'));
    Ok(tokens.next().map(str::to_owned))
}
