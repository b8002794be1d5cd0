//! `millrace key …`

use anyhow::Result;
use clap::{Args, Subcommand};
use serde_json::json;

use crate::ClientArgs;
use crate::client::Endpoint;
use crate::edit::{self, Fields};
use crate::failure;
use crate::policy::Statement;

#[derive(Debug, Args)]
pub struct KeyArgs {
    #[command(flatten)]
    client: ClientArgs,
    #[command(subcommand)]
    verb: KeyVerb,
}

#[derive(Debug, Subcommand)]
enum KeyVerb {
    /// Make a key, and show its token or secret for the only time
    #[command(after_help = "\
Examples:
  millrace key create ann --days 90 >ann.token
  millrace key create shop --allow topic:publish --on topic/orders
  millrace key create shop --access-key

Programs send the token as `Authorization: Bearer TOKEN`; the commands read
MILLRACE_TOKEN, or the file that --token-file names.")]
    Create {
        /// Name of the user
        user: String,
        /// Days until the key ends; without this it never does
        #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=36_600))]
        days: Option<u32>,
        /// Make an access key, with which SDKs of AWS sign requests, in place of a token
        #[arg(long)]
        access_key: bool,
        /// Take away everything but this from what the user may do
        #[command(flatten)]
        restriction: Statement,
    },
    /// List the keys of a user
    List {
        /// Name of the user
        user: String,
    },
    /// Delete a key
    Delete {
        /// Name of the user
        user: String,
        /// Number of the key
        key: u64,
    },
}

/// Runs a `key` command.
pub(crate) async fn run(args: KeyArgs) -> Result<()> {
    let (mut client, out) = args.client.open()?;
    let client = &mut client;
    match args.verb {
        KeyVerb::Create {
            user,
            days,
            access_key,
            restriction,
        } => {
            let restriction = restriction.given()?.map(|it| {
                // What is only denied leaves the rest as it is.
                let rest = json!({ "actions": ["*"], "resources": ["*"] });
                let denies = it["effect"] == "deny";
                json!({ "statements": if denies { vec![rest, it] } else { vec![it] } })
            });
            let Fields(body) = Fields::default()
                .with(
                    "lifetime_seconds",
                    days.map(|days| u64::from(days) * 86_400),
                )
                .with("restriction", restriction)
                .with("access_key", access_key.then_some(true));
            let endpoint = Endpoint::of(["v1", "users", &user, "keys"]);
            let key = client.post(endpoint, &body.into()).await?;
            match key["token"].as_str() {
                // Alone on standard output, so that `>FILE` makes a file for --token-file.
                Some(token) => {
                    if !out.is_json() {
                        let id = &key["id"];
                        failure::note(&format!("the token of key {id} is not shown again"));
                    }
                    out.done(token, &key)
                }
                None => out.headed_object("Keep the secret: it is not shown again.", &key),
            }
        }
        KeyVerb::List { user } => {
            let create = client.hints.command("key create", &[&user]);
            let answer = client.get(Endpoint::of(["v1", "users", &user, "keys"]));
            let columns = [
                "id",
                "access_key_id",
                "created_at",
                "expires_at",
                "restriction/statements",
            ];
            let empty = format!("{user} has no keys; `{create}` makes one");
            out.rows(&answer.await?, "items", &columns, &empty)
        }
        KeyVerb::Delete { user, key } => {
            let key = key.to_string();
            let endpoint = Endpoint::of(["v1", "users", &user, "keys", &key]);
            edit::delete(client, out, endpoint, &format!("key {key}")).await
        }
    }
}
