//! Parses the script lines about users, teams, keys and policies.

use millrace_model::auth::access::PolicyOwner;
use millrace_model::auth::audit::Actor;
use millrace_model::auth::user::KeyConfig;
use millrace_model::base::id::KeyId;
use millrace_model::log::command::CatalogCommand;
use millrace_model::{Name, base::digest};

use crate::words::Line;

/// Parses the actor: `by=ann`.
pub(crate) fn actor(line: &Line<'_>) -> Actor {
    Actor {
        user: line.option("by").map(|name| Name::new(name).unwrap()),
        ..Actor::default()
    }
}

/// Parses a command about users, keys or policies.
pub(crate) fn command(line: &Line<'_>) -> Option<CatalogCommand> {
    Some(match line.verb {
        "put-queue-policy" => put_policy(PolicyOwner::Queue(line.name(0)), line),
        "delete-queue-policy" => delete_policy(PolicyOwner::Queue(line.name(0)), line),
        "put-topic-policy" => put_policy(PolicyOwner::Topic(line.name(0)), line),
        "delete-topic-policy" => delete_policy(PolicyOwner::Topic(line.name(0)), line),
        "add-key" => CatalogCommand::AddKey {
            user: line.name(0),
            digest: digest::of(b"a token"),
            config: KeyConfig::default(),
        },
        "note" => CatalogCommand::Note {
            actor: actor(line),
            action: line.word(0).to_owned(),
            resource: line.word(1).to_owned(),
        },
        "delete-key" => CatalogCommand::DeleteKey {
            user: line.name(0),
            key: KeyId(line.word(1).parse().unwrap()),
        },
        _ => return None,
    })
}

fn put_policy(of: PolicyOwner, line: &Line<'_>) -> CatalogCommand {
    CatalogCommand::PutResourcePolicy {
        of,
        config: line.config(),
        expect: line.expect(),
    }
}

fn delete_policy(of: PolicyOwner, line: &Line<'_>) -> CatalogCommand {
    CatalogCommand::DeleteResourcePolicy {
        of,
        expect: line.expect(),
    }
}
