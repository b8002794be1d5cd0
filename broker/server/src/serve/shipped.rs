//! The plugins that are part of the binary. They are embedded in this crate, on which no other
//! depends, so that a rebuilt component recompiles little.

use std::sync::LazyLock;

use bytes::Bytes;
use millrace_model::config::plugin::Description;
use millrace_model::{Name, limit};
use millrace_service::ShippedPlugin;
use serde::Deserialize;

/// The descriptions and digests of the components. Computing them would block a request thread.
const MANIFEST: &str = include_str!("../../../../plugins/shipped.json");

macro_rules! components {
    ($($label:literal in $folder:literal as $file:literal),* $(,)?) => {
        [$(($label, {
            const BYTES: &[u8] =
                include_bytes!(concat!("../../../../plugins/guests/", $folder, "/", $file, ".wasm"));
            // The first use stores a component with a single command.
            const _: () = assert!(BYTES.len() <= limit::COMPONENT_PART_BYTES);
            BYTES
        })),*]
    };
}

static COMPONENTS: &[(&str, &[u8])] = &components!(
    "attribute-filler@1.0.0" in "dist" as "attribute-filler",
    "content-router@1.0.0" in "dist" as "content-router",
    "event-counter@1.0.0" in "dist" as "event-counter",
    "field-redactor@1.0.0" in "dist" as "field-redactor",
    "jq@1.0.0" in "released" as "jq@1.0.0",
    "jq@1.1.0" in "released" as "jq@1.1.0",
    "jq@1.2.0" in "released" as "jq@1.2.0",
    "jq@1.3.0" in "dist" as "jq",
    "window@1.0.0" in "dist" as "window",
);

#[derive(Deserialize)]
struct Entry {
    name: Name,
    version: String,
    digest: String,
    description: Description,
}

/// The shipped versions, by name, and the newest of each name last.
pub(super) fn plugins() -> &'static [ShippedPlugin] {
    static PLUGINS: LazyLock<Vec<ShippedPlugin>> = LazyLock::new(|| {
        let entries: Vec<Entry> = serde_json::from_str(MANIFEST).expect("a test generates it");
        entries.into_iter().map(with_component).collect()
    });
    &PLUGINS
}

fn with_component(entry: Entry) -> ShippedPlugin {
    let label = format!("{}@{}", entry.name, entry.version);
    let entry_of_label = COMPONENTS.iter().find(|(listed, _)| *listed == label);
    let (_, component) = entry_of_label.expect("each plugin of the manifest is in COMPONENTS");
    let component = Bytes::from_static(component);
    ShippedPlugin::new(
        entry.name,
        entry.version,
        entry.digest,
        entry.description,
        component,
    )
}
