//! Data passes through the broker and its commands unchanged.
