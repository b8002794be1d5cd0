//! The first steps of a user: the front page, commands, common programs and saved files.

pub(crate) mod first_minute;
pub(crate) mod front;
mod other_versions;
pub(crate) mod programs;
pub(crate) mod saved_files;
