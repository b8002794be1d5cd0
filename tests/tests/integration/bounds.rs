//! Work is bounded before it begins.
