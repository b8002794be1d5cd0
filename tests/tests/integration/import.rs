//! `millrace import` copies a running broker.
