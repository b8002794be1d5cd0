//! Stores the components and lookups of a project in the broker.

use std::fmt;

use anyhow::{Context as _, Result};
use hyper::Method;

use super::file::{Component, Definition};
use crate::client::{Client, Endpoint, Payload, lookups};
use crate::config::key::in_account;
use crate::failure;
use crate::output;

const SIGNING_ADVICE: &str =
    "Store it with `millrace plugin push NAME@VERSION FILE`, signed, under this name and version.";

const ROTATION_ADVICE: &str = "A version never changes: give new secrets a new `version`, or check \
                               their variables and files.";

/// Something that a stage needs in the broker.
#[derive(Debug)]
pub(super) struct Upload {
    /// The account, unless it is the client's own.
    pub(super) account: Option<String>,
    pub(super) name: String,
    pub(super) content: Content,
}

#[derive(Debug)]
pub(super) enum Content {
    Component(Component),
    Lookup(Definition),
}

impl fmt::Display for Upload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let version = match &self.content {
            Content::Component(component) => &component.version,
            Content::Lookup(definition) => &definition.version,
        };
        f.write_str(&output::one_line(&format!("{}@{version}", self.name)))
    }
}

impl Upload {
    /// Returns a phrase such as "plugin router@1f".
    pub(super) fn describe(&self) -> String {
        match &self.content {
            Content::Component(_) => format!("plugin {self}"),
            Content::Lookup(definition) if definition.is_secret => format!("secret lookup {self}"),
            Content::Lookup(definition) => {
                let rows = definition.table.as_ref().map_or(0, |table| table.len());
                format!("lookup {self} ({})", output::count(rows as u64, "row"))
            }
        }
    }

    /// Returns false for a secret that has not been read.
    pub(super) fn has_content(&self) -> bool {
        !matches!(&self.content, Content::Lookup(definition) if definition.table.is_none())
    }

    async fn send(&self, client: &mut Client) -> Result<()> {
        let definition = match &self.content {
            Content::Component(component) => return put_component(client, component).await,
            Content::Lookup(definition) => definition,
        };
        let Some(table) = &definition.table else {
            return Ok(());
        };

        let version = &definition.version;
        lookups::make_room(client, &self.name, version, table.stored_bytes()).await?;
        match lookups::upload(
            client,
            &self.name,
            version,
            table.to_upload(),
            definition.is_secret,
        )
        .await
        {
            Err(error) if definition.is_secret => Err(failure::with_advice(
                error,
                "already_exists",
                ROTATION_ADVICE,
            )),
            result => result.map(drop),
        }
    }
}

async fn put_component(client: &mut Client, component: &Component) -> Result<()> {
    let endpoint = Endpoint::of([
        "v1",
        "plugins",
        &component.name,
        "versions",
        &component.version,
    ]);
    let bar = output::progress(component.bytes.len() as u64, "bytes", "uploading");
    let body = Payload::bytes(component.bytes.clone()).with_progress(bar);
    let headers = [("content-type", "application/wasm")];

    match client.send(Method::PUT, endpoint, &headers, body).await {
        Ok(_) => Ok(()),
        // Another job has stored its build of the same sources meanwhile.
        Err(error)
            if component.is_named_by_sources && failure::has_code(&error, "already_exists") =>
        {
            Ok(())
        }
        Err(error) => Err(failure::with_advice(
            error,
            "untrusted_plugin",
            SIGNING_ADVICE,
        )),
    }
}

/// Stores the uploads, except secrets that have not been read.
pub(super) async fn store(client: &mut Client, uploads: &[Upload]) -> Result<()> {
    for upload in uploads {
        let send = async |client: &mut Client| upload.send(client).await;
        in_account(client, upload.account.as_ref(), send)
            .await
            .with_context(|| format!("cannot upload {upload}"))?;
    }
    Ok(())
}
