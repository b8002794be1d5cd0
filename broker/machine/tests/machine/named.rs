//! Parses the script lines about named resources.

use millrace_model::log::command::CatalogCommand;
use millrace_model::{NamedConfig, for_each_named};

use crate::words::Line;

/// The put or delete of a named resource, such as `put-team`.
pub(crate) fn command(line: &Line<'_>) -> Option<CatalogCommand> {
    let commands = for_each_named!(C => match line.verb.split_once('-') {
        Some(("put", C::KIND)) => Some(line.config::<C>().put(line.name(0), line.expect())),
        Some(("delete", C::KIND)) => Some(C::delete(line.name(0), line.expect())),
        _ => None,
    });
    commands.into_iter().flatten().next()
}
