//! The functions that an expression can call: jaq's, and those that this crate adds or replaces.

mod bytes;
mod collections;
mod control;
mod csv;
mod decoders;
mod event;
mod formats;
mod hashes;
mod lookups;
mod math;
mod native;
mod paths;
mod regex;
mod strings;
mod time;

use jaq_core::load::parse::Def;
use jaq_core::native::Fun;

pub(crate) use collections::{contains, has, length};
pub(crate) use event::{add_destinations, attribute, delay, edit, now};
pub(crate) use lookups::{Search, find_field, find_row};
pub(crate) use paths::{delete_paths, update_path};
pub(crate) use strings::{join, tonumber};
pub(crate) use time::check_date_format;

use crate::context::Types;

/// Definitions of jaq that need native functions which are not provided.
const OMITTED: [&str; 10] = [
    "@htmld",
    "capture",
    "gsub",
    "halt_error",
    "match",
    "scan",
    "scan_",
    "split",
    "splits",
    "sub",
];

/// Returns the functions that are written in jq, and the native ones.
pub(crate) fn library() -> (Vec<Def>, Vec<Fun<Types>>) {
    let own = [
        bytes::FUNCTIONS,
        collections::FUNCTIONS,
        control::FUNCTIONS,
        csv::FUNCTIONS,
        decoders::FUNCTIONS,
        event::FUNCTIONS,
        formats::FUNCTIONS,
        hashes::FUNCTIONS,
        lookups::FUNCTIONS,
        paths::FUNCTIONS,
        math::FUNCTIONS,
        regex::FUNCTIONS,
        strings::FUNCTIONS,
        time::FUNCTIONS,
    ];
    let mut natives: Vec<_> = own.into_iter().flatten().map(native::bind).collect();
    let filters = [event::FILTERS, paths::FILTERS, regex::FILTERS];
    natives.extend(filters.into_iter().flatten().map(native::bind_filter));
    natives.extend(control::transparent());
    // jaq prefers a definition to a native function, so the replaced ones are left out.
    let is_kept = |it: &Def| {
        let replaces = |(name, arguments, _): &Fun<Types>| {
            arguments.len() == it.args.len() && *name == it.name
        };
        !OMITTED.contains(&it.name) && !natives.iter().any(replaces)
    };
    let standard = jaq_core::defs().chain(jaq_std::defs()).filter(is_kept);
    let prelude = jaq_core::load::parse(include_str!("prelude.jq"), |parser| parser.defs());
    let definitions = standard
        .chain(prelude.expect("the prelude is valid"))
        .collect();
    natives.extend(jaq_core::funs().chain(jaq_std::base_funs()));
    (definitions, natives)
}
