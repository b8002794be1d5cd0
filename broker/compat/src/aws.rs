//! What the services of AWS have in common: shapes in two forms, errors, names.

pub(crate) mod action;
pub(crate) mod batch;
pub(crate) mod call;
pub(crate) mod fault;
pub(crate) mod flag;
pub(crate) mod form;
pub(crate) mod identity;
pub(crate) mod list;
pub(crate) mod message;
pub(crate) mod number;
pub(crate) mod permissions;
pub(crate) mod plain;
mod surrogates;
pub(crate) mod tags;
mod wording;
pub(crate) mod xml;
