//! Work is bounded before it begins: input within the size limits cannot exhaust a node.

mod filters;
mod monitor;
mod requests;
mod schemas;
mod sweep;
