//! `millrace key`: creates, lists and deletes the tokens and access keys of users.

use anyhow::Result;
use clap::Subcommand;
use serde::Deserialize;
use serde_json::json;

use super::policy::Statement;
use crate::client::response::decode;
use crate::client::{Endpoint, Group};
use crate::failure;
use crate::resource::{self, Fields};

#[derive(Debug, Subcommand)]
pub(crate) enum KeyVerb {
    /// Create a key and print its token or secret, which is shown only once
    #[command(after_help = "\
Examples:
  millrace key create ann --days 90 >ann.token
  millrace key create shop --allow topic:publish --on topic/orders
  millrace key create shop --access-key

Programs send the token as `Authorization: Bearer TOKEN`. The CLI reads it from
MILLRACE_TOKEN or from the file given with --token-file.")]
    Create {
        /// Name of the user
        user: String,
        /// Days until the key expires [default: never]
        #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=36_600))]
        days: Option<u32>,
        /// Create an access key for signing requests with AWS SDKs, instead of a token
        #[arg(long)]
        access_key: bool,
        /// Restrict the key to a subset of the user's permissions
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
        /// ID of the key
        key: u64,
    },
}

#[derive(Deserialize)]
struct NewKey {
    id: u64,
    token: Option<String>,
}

pub(crate) async fn run(args: Group<KeyVerb>) -> Result<()> {
    let (mut client, out) = args.client.open()?;
    let client = &mut client;
    match args.verb {
        KeyVerb::Create {
            user,
            days,
            access_key,
            restriction,
        } => {
            let restriction = restriction.given()?.map(|statement| {
                // A key that only denies some actions keeps all other permissions of its user.
                let allow_all = json!({ "actions": ["*"], "resources": ["*"] });
                let statements = if statement["effect"] == "deny" {
                    vec![allow_all, statement]
                } else {
                    vec![statement]
                };
                json!({ "statements": statements })
            });

            let body = Fields::default()
                .with(
                    "lifetime_seconds",
                    days.map(|days| u64::from(days) * 86_400),
                )
                .with("restriction", restriction)
                .with("access_key", access_key.then_some(true));
            let endpoint = Endpoint::of(["v1", "users", &user, "keys"]);
            let key = client.post(endpoint, &body).await?;

            let NewKey { id, token } = decode(&key)?;
            match &token {
                // Standard output has only the token, so that `>FILE` creates a token file.
                Some(token) => {
                    if !out.is_json() {
                        failure::note(&format!("the token of key {id} is shown only once"));
                    }
                    out.done(token, &key)
                }
                None => out.headed_object("Save the secret: it is shown only once.", &key),
            }
        }
        KeyVerb::List { user } => {
            let create = client.hints.command("key create", &[&user]);
            let response = client.get(Endpoint::of(["v1", "users", &user, "keys"]));
            let columns = [
                "id",
                "access_key_id",
                "created_at",
                "expires_at",
                "restriction/statements",
            ];
            let empty = format!("{user} has no keys; create one with `{create}`");
            out.items(&response.await?, &columns, &empty)
        }
        KeyVerb::Delete { user, key } => {
            let key = key.to_string();
            let endpoint = Endpoint::of(["v1", "users", &user, "keys", &key]);
            resource::delete(client, out, endpoint, &format!("key {key}")).await
        }
    }
}
