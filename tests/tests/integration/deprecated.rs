//! Deprecated fields, flags and commands keep working.
