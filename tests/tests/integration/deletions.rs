//! Only the state machine decides what is deleted.
