//! [`Compiled`]: a component that was checked and compiled, ready to be instantiated.

use millrace_model::config::plugin::World;
use wasmtime::component::{Component, InstancePre};

use crate::runtime::contract;
use crate::runtime::guest::Guest;
use crate::runtime::sandbox::Sandbox;
use crate::runtime::wasi;

/// A component with its world.
pub(crate) struct Compiled {
    /// The kind of plugin.
    pub(crate) world: World,
    /// Types checked, imports resolved.
    pub(crate) pre: InstancePre<Guest>,
}

impl Compiled {
    /// Determines the world of a compiled component, and links its imports.
    ///
    /// # Errors
    /// A message that says why it is not a valid plugin.
    pub(crate) fn new(sandbox: &Sandbox, component: &Component) -> Result<Self, String> {
        let kind = component.component_type();
        let exports = |name: &str| kind.get_export(&sandbox.engine, name).is_some();
        let world = contract::world(exports)?;
        let pre = wasi::linker(&sandbox.linker, component)
            .and_then(|linker| linker.instantiate_pre(component))
            .map_err(|error| format!("incompatible import: {error:#}"))?;
        Ok(Self { world, pre })
    }
}
