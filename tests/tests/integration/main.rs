//! Integration tests: a real broker process for each test, spoken to over HTTP as a client would.
#![allow(
    clippy::panic,
    clippy::unwrap_used,
    reason = "a test fails by panicking"
)]

mod accounts;
mod admission;
mod alarms;
mod author;
mod backtests;
mod backups;
mod bad_events;
mod bad_input;
mod batches;
mod by_hand;
mod certificates;
mod clients;
mod compiled;
mod components;
mod contract;
mod crowds;
mod cursors;
mod damage;
mod deployments;
mod disk;
mod door;
mod events;
mod explained;
mod filters;
mod first_minute;
mod front;
mod fuzz;
mod guards;
mod history;
mod hostile;
mod house;
mod kept;
mod kinds;
mod life;
mod login;
mod mails;
mod markdown;
mod metrics;
mod operations;
mod pages;
mod parked;
mod plugin_logs;
mod process;
mod programs;
mod providers;
mod push;
mod queues;
mod readme;
mod redos;
mod redrives;
mod rights;
mod scene;
mod schedules;
mod secrets;
mod series;
mod shown;
mod states;
mod streams;
mod tls;
mod tokens;
mod topics;
mod traces;
mod transactions;
mod trials;
mod unseen;
mod updates;
mod used_queues;
mod users;
mod whole;
