//! Finds the changes whose redo may correct events that this one has left as `edited`.
//!
//! An edit between a mistake and its fix splits the wrong events. The mistake's redo recognizes
//! those before that edit, and the fix's redo those after it.

use std::collections::BTreeSet;

use anyhow::Result;

use super::RedoArgs;
use super::subject::Subject;
use crate::client::Client;
use crate::client::response::decode;
use crate::config::project::changes::list;
use crate::config::project::changes::status::ChangeStatus;
use crate::config::project::unit::ChangeState;

/// The most changes that are suggested.
const SUGGESTED_MAX: usize = 3;

/// The nearest promoted changes of the same members: after a mistake, or before a fix.
pub(super) async fn find(
    client: &mut Client,
    subject: &Subject,
    args: &RedoArgs,
) -> Result<Vec<u64>> {
    let ([number], None) = (&subject.numbers[..], &args.from) else {
        return Ok(Vec::new());
    };

    let listed = list(client, None).await?;
    let mut changes: Vec<ChangeStatus> = listed.iter().map(decode).collect::<Result<_>>()?;
    changes.retain(|change| change.state == ChangeState::Promoted);
    let Some(redone) = changes.iter().find(|change| change.number == *number) else {
        return Ok(Vec::new());
    };

    let members = BTreeSet::from_iter(redone.edited_members());
    let neighbours = changes.iter().filter(|change| {
        let is_on_other_side = if args.mistake {
            change.number > *number
        } else {
            change.number < *number
        };
        is_on_other_side && change.edited_members().any(|name| members.contains(name))
    });

    let mut numbers = Vec::from_iter(neighbours.map(|change| change.number));
    numbers.sort_by_key(|other| other.abs_diff(*number));
    numbers.truncate(SUGGESTED_MAX);
    Ok(numbers)
}
