//! The router process, for brokers that cannot route by content.
//!
//! It reads a topic's stream in batches, and publishes each message again to its tenant's stream.
//! If the load edits messages, it first removes their secret.
//! This program starts itself as the router, and counts its CPU time with the broker's.

use std::env;
use std::process::Command;

use anyhow::Result;
use bytes::Bytes;
use clap::{Parser, ValueEnum};

use crate::peer::{Load, Peer};
use crate::{edit, order};

/// The first argument of a router.
const FLAG: &str = "--router";

/// Batches in progress, each on a connection of its own. Together they can hold a load's window.
pub const WORKERS: usize = 16;

#[derive(Clone, Copy, ValueEnum)]
pub enum Broker {
    Redis,
    Nats,
}

#[derive(Parser)]
pub struct Router {
    pub broker: Broker,
    /// The port of Redis, or the URL of NATS.
    pub address: String,
    pub topic: String,
    #[arg(long)]
    edit: bool,
}

impl Router {
    /// Returns `None` unless this process was started by [`command`].
    pub fn from_arguments() -> Option<Self> {
        let is_router = env::args_os().nth(1)? == FLAG;
        is_router.then(|| Self::parse_from(env::args_os().skip(1)))
    }

    /// Returns the stream of the tenant that a message names, and the body to publish there.
    pub fn route(&self, body: Bytes) -> Result<(String, Bytes)> {
        if !self.edit {
            return Ok((tenant_stream(&self.topic, order::tenant(&body)?), body));
        }

        let edited = edit::remove_secret(&body)?;
        let stream = tenant_stream(&self.topic, edited.tenant.parse()?);
        Ok((stream, edited.body.into()))
    }
}

pub fn command(broker: &str, address: &str, load: &Load) -> Result<Command> {
    let mut command = Command::new(env::current_exe()?);
    command.args([FLAG, broker, address, load.name]);
    if load.editor.is_some() {
        command.arg("--edit");
    }
    Ok(command)
}

/// Creates the stream that the router reads, and one for each tenant.
pub async fn create_streams(peer: &dyn Peer, load: &Load) -> Result<()> {
    peer.create(load.name, 1).await?;
    for tenant in 0..load.queues {
        peer.create(&tenant_stream(load.name, tenant), 1).await?;
    }
    Ok(())
}

/// Returns the stream behind a queue of any load, and the queue's number on that stream.
pub fn source(load: &Load, queue: usize) -> (String, usize) {
    if load.is_routed {
        (tenant_stream(load.name, queue), 0)
    } else {
        (load.name.to_owned(), queue)
    }
}

fn tenant_stream(topic: &str, tenant: usize) -> String {
    format!("{topic}-{tenant}")
}
