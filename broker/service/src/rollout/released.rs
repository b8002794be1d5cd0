//! What remains only for released commands. Add no feature here.
//!
//! `redo` is the engine of `plugin redo`, which `repair` has succeeded. `planned_impact` serves the
//! plans of commands and clusters that know no changes.

pub(crate) mod planned_impact;
pub(crate) mod redo;
