//! The bindings that `wit-bindgen` generates from `plugin.wit`, with one module per world. They
//! contain all of the SDK's unsafe code.
//!
//! Plugins should use the crate's traits and macros instead. This module is public only because the
//! macros expand in the plugin's crate.

/// The world `filter`, and the types that all worlds share.
#[allow(missing_docs, unreachable_pub, clippy::all)]
pub mod filter {
    wit_bindgen::generate!({
        world: "filter",
        path: "../wit",
        pub_export_macro: true,
        default_bindings_module: "millrace_plugin::bindings::filter",
        additional_derives: [PartialEq],
        export_macro_name: "export_filter",
    });
}

/// The world `router`.
#[allow(missing_docs, unreachable_pub, clippy::all)]
pub mod router {
    wit_bindgen::generate!({
        world: "router",
        path: "../wit",
        pub_export_macro: true,
        default_bindings_module: "millrace_plugin::bindings::router",
        export_macro_name: "export_router",
        with: {
            "millrace:plugin/types@0.1.0": super::filter::millrace::plugin::types,
            "millrace:plugin/log@0.1.0": super::filter::millrace::plugin::log,
            "millrace:plugin/lookups@0.1.0": super::filter::millrace::plugin::lookups,
        },
    });
}

/// The world `transform`.
#[allow(missing_docs, unreachable_pub, clippy::all)]
pub mod transform {
    wit_bindgen::generate!({
        world: "transform",
        path: "../wit",
        pub_export_macro: true,
        default_bindings_module: "millrace_plugin::bindings::transform",
        export_macro_name: "export_transform",
        with: {
            "millrace:plugin/types@0.1.0": super::filter::millrace::plugin::types,
            "millrace:plugin/log@0.1.0": super::filter::millrace::plugin::log,
            "millrace:plugin/lookups@0.1.0": super::filter::millrace::plugin::lookups,
        },
    });
}

/// The world `admission`.
#[allow(missing_docs, unreachable_pub, clippy::all)]
pub mod admission {
    wit_bindgen::generate!({
        world: "admission",
        path: "../wit",
        pub_export_macro: true,
        default_bindings_module: "millrace_plugin::bindings::admission",
        export_macro_name: "export_admission",
        with: {
            "millrace:plugin/types@0.1.0": super::filter::millrace::plugin::types,
            "millrace:plugin/log@0.1.0": super::filter::millrace::plugin::log,
            "millrace:plugin/lookups@0.1.0": super::filter::millrace::plugin::lookups,
        },
    });
}

/// The world `stateful`, and the interfaces `state` and `timers`.
#[allow(missing_docs, unreachable_pub, clippy::all)]
pub mod stateful {
    wit_bindgen::generate!({
        world: "stateful",
        path: "../wit",
        pub_export_macro: true,
        default_bindings_module: "millrace_plugin::bindings::stateful",
        additional_derives: [PartialEq],
        export_macro_name: "export_stateful",
        with: {
            "millrace:plugin/types@0.1.0": super::filter::millrace::plugin::types,
            "millrace:plugin/log@0.1.0": super::filter::millrace::plugin::log,
            "millrace:plugin/lookups@0.1.0": super::filter::millrace::plugin::lookups,
        },
    });
}

/// The world `migrating`.
#[allow(missing_docs, unreachable_pub, clippy::all)]
pub mod migrating {
    wit_bindgen::generate!({
        world: "migrating",
        path: "../wit",
        pub_export_macro: true,
        default_bindings_module: "millrace_plugin::bindings::migrating",
        export_macro_name: "export_migrating",
        with: {
            "millrace:plugin/types@0.1.0": super::filter::millrace::plugin::types,
            "millrace:plugin/log@0.1.0": super::filter::millrace::plugin::log,
            "millrace:plugin/lookups@0.1.0": super::filter::millrace::plugin::lookups,
            "millrace:plugin/state@0.1.0": super::stateful::millrace::plugin::state,
            "millrace:plugin/timers@0.1.0": super::stateful::millrace::plugin::timers,
        },
    });
}
