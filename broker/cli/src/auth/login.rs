//! `millrace login`, `logout` and `whoami`: manage the saved profiles.

use std::io::{IsTerminal as _, stdin};
use std::path::PathBuf;

use anyhow::Result;
use clap::Args;
use rustix::termios::{LocalModes, OptionalActions, tcgetattr, tcsetattr};
use serde_json::{Value, json};

use crate::client::profile::{self, Profile, Profiles};
use crate::client::response::{Me, Named, decode};
use crate::client::{ClientArgs, Endpoint};
use crate::failure;
use crate::output::sanitize_text;

/// The help of `login` ends with this text.
pub(crate) const EXAMPLES: &str = "\
Examples:
  millrace login --server https://broker.example:7440          # prompts for the token
  millrace login --profile test --server test:7440 --token-file token
  millrace login --profile prod --server https://a:7440,https://b:7440,https://c:7440
  millrace queue list --profile test

Later commands use the profile `default` unless --profile selects another.
A profile's token is sent only to that profile's broker.
Profiles are stored in ~/.config/millrace/profiles.json, readable only by you.";

#[derive(Debug, Args)]
pub struct LoginArgs {
    #[command(flatten)]
    client: ClientArgs,
}

/// Saves a profile, if its broker accepts it.
pub(crate) async fn login(args: LoginArgs) -> Result<()> {
    let client_args = &args.client;
    let name = client_args.profile_name();
    let mut profiles = Profiles::read()?;

    // Reuse the saved settings for the same broker, so that a new token needs no other flags.
    // The saved token is dropped, because logging in replaces it.
    let saved_profile = profiles
        .0
        .get(name)
        .filter(|saved| client_args.is_for(saved));
    let saved_settings = saved_profile.cloned().map(|saved| Profile {
        token: None,
        ..saved
    });
    let mut profile = client_args.merge_with(saved_settings)?;

    let me = authenticate(&mut profile).await?;
    profile.ca = absolute(profile.ca)?;
    profile.cert = absolute(profile.cert)?;

    let Description { sentence, json } = describe(&me, &profile, Some(name))?;
    profiles.0.insert(name.to_owned(), profile);
    let file = profiles.write()?;
    let sentence = format!("{sentence}; saved in {}", file.display());
    client_args.output().done(&sentence, &json)
}

/// Deletes a profile. Its key remains valid in the broker.
pub(crate) fn logout(args: &LoginArgs) -> Result<()> {
    let client_args = &args.client;
    let name = client_args.profile_name();
    let mut profiles = Profiles::read()?;
    let removed = profiles.0.remove(name);
    removed.ok_or_else(|| profiles.unknown(name))?;
    profiles.write()?;
    let sentence = format!("profile {name} deleted");
    client_args
        .output()
        .done(&sentence, &json!({ "deleted": name }))
}

/// Shows the broker and the identity that commands use.
pub(crate) async fn whoami(args: LoginArgs) -> Result<()> {
    let client_args = &args.client;
    let saved = client_args.saved()?;
    let name = saved.is_some().then(|| client_args.profile_name());
    let profile = client_args.merge_with(saved)?;
    let Description { sentence, json } =
        describe(&fetch_identity(&profile).await?, &profile, name)?;
    client_args.output().done(&sentence, &json)
}

/// Checks the credentials with `GET /v1/me`. A missing token is read from a pipe, or from the
/// terminal if the broker requires one.
async fn authenticate(profile: &mut Profile) -> Result<Value> {
    let lacks_credentials = profile.token.is_none() && profile.cert.is_none();
    let is_terminal = stdin().is_terminal();
    if lacks_credentials && !is_terminal {
        profile.token = read_token()?;
    }
    match fetch_identity(profile).await {
        Err(error) if is_terminal && failure::has_code(&error, "unauthenticated") => {
            profile.token = prompt_for_token(&profile.server)?;
            fetch_identity(profile).await
        }
        response => response,
    }
}

async fn fetch_identity(profile: &Profile) -> Result<Value> {
    profile.client()?.get(Endpoint::of(["v1", "me"])).await
}

/// Reads a token from the terminal without showing it.
fn prompt_for_token(server: &str) -> Result<Option<String>> {
    let original = tcgetattr(stdin())?;
    let mut hidden = original.clone();
    hidden.local_modes.remove(LocalModes::ECHO);
    hidden.local_modes.insert(LocalModes::ECHONL);
    tcsetattr(stdin(), OptionalActions::Now, &hidden)?;
    eprint!("Token for {server}: ");
    let token = read_token();
    tcsetattr(stdin(), OptionalActions::Now, &original)?;
    token
}

fn read_token() -> Result<Option<String>> {
    let line = millrace_trust::text::read_stdin_line()?;
    Ok(Some(line.trim().to_owned()).filter(|token| !token.is_empty()))
}

/// Makes the path absolute, so that later commands find the file from any folder.
fn absolute(file: Option<PathBuf>) -> Result<Option<PathBuf>> {
    Ok(file.map(std::path::absolute).transpose()?)
}

/// An identity in both output forms.
struct Description {
    sentence: String,
    json: Value,
}

/// Describes the response of `GET /v1/me`, with its broker and profile.
fn describe(me: &Value, profile: &Profile, name: Option<&str>) -> Result<Description> {
    let Me::<Named> { user, subject } = decode(me)?;
    let identity = match (user, subject) {
        (Some(user), _) => format!("you are user {}", sanitize_text(&user.name)),
        (_, Some(subject)) => format!("you are {}", sanitize_text(&subject.name)),
        _ => "you have full access".to_owned(),
    };
    let suffix = match name {
        None | Some(profile::DEFAULT) => String::new(),
        Some(name) => format!(" (profile {name})"),
    };
    let json = json!({ "server": profile.server, "profile": name, "me": me });
    let sentence = format!("{identity} at {}{suffix}", profile.server);
    Ok(Description { sentence, json })
}
