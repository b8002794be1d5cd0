//! TLS, signatures of requests, and the reader of users' text files, as plain functions.
//!
//! rustls and the cryptography under it are used only in this crate. Nothing here knows queues,
//! users or the configuration of the broker.

mod authority;
mod cause;
mod certificate;
mod client;
pub mod cloud;
mod fetch;
mod files;
mod guard;
pub mod jwt;
mod named;
mod notary;
mod outgoing;
mod peers;
pub mod pem;
mod plugin_keys;
mod proxy;
pub mod qcloud;
mod revocations;
mod seal;
mod secured;
mod server;
pub mod sigv4;
pub mod tc3;
pub mod text;
mod tokens;
pub mod webhook;

pub use authority::{Authority, new_key};
pub use cause::cause;
pub use certificate::{Certificate, certificates};
pub use client::ClientTls;
pub use fetch::fetch;
pub use files::follow;
pub use guard::{Closed, Guard};
pub use notary::{Notary, SignatureVersion};
pub use outgoing::{HttpClient, Route};
pub use peers::{PeerFiles, PeerTls};
pub use plugin_keys::{PluginKeyError, PluginKeys, sign_plugin};
pub use proxy::Proxy;
pub use seal::{open, seal};
pub use secured::Secured;
pub use server::{ServerFiles, ServerTls, self_signed};
pub use tokens::Tokens;
