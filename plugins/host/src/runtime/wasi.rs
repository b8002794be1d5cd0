//! WASI 0.2 for plugins: enough to run the output of ordinary toolchains, with no outside access.
//!
//! Printed text goes to the plugin's log. Clocks show when the broker accepted the events of the
//! call, and random numbers are reproducible for each event. A plugin's result therefore depends
//! only on the event, the configuration and the version. There are no files, arguments or
//! environment variables. Everything else (sockets, HTTP, exit) can be imported, since toolchains
//! do so by default, but calling it fails the event.

mod clocks;
mod io;
mod random;

use wasmtime::component::types::ComponentItem;
use wasmtime::component::{Component, Linker, LinkerInstance, Resource, ResourceType};
use wasmtime::{Engine, Result, StoreContextMut};

use crate::runtime::contract::LOG;
use crate::runtime::guest::Guest;

/// The name prefixes of the packages that a component may import.
const PACKAGES: [&str; 7] = [
    "wasi:cli/",
    "wasi:clocks/",
    "wasi:filesystem/",
    "wasi:http/",
    "wasi:io/",
    "wasi:random/",
    "wasi:sockets/",
];

type Store<'s> = StoreContextMut<'s, Guest>;

/// A placeholder for any resource. All resources have this one type, so that unlinked functions are
/// compatible with linked ones.
type Handle = Resource<()>;

/// The host's side of a resource.
fn handle() -> Handle {
    Resource::new_own(0)
}

/// The handle of standard error, which distinguishes it from other output.
const ERRORS: u32 = 1;

/// Whether a component may import this interface.
pub(crate) fn is_offered(name: &str) -> bool {
    let version = name.split_once('@').map(|(_, version)| version);
    let is_known = PACKAGES.iter().any(|package| name.starts_with(package));
    is_known && version.is_some_and(|version| version.starts_with("0.2."))
}

/// A linker for a component that imports some of WASI, each interface in the version that it names.
///
/// # Errors
/// When the type of a function does not match WASI 0.2.
pub(crate) fn linker(linker: &Linker<Guest>, component: &Component) -> Result<Linker<Guest>> {
    let mut linker = linker.clone();
    let kind = component.component_type();
    let engine = component.engine();
    if !kind.imports(engine).any(|(name, _)| is_offered(name)) {
        return Ok(linker);
    }
    for (name, import) in kind.imports(engine) {
        if is_offered(name) {
            let mut interface = linker.instance(name)?;
            link_resources(&mut interface, &import.ty, engine)?;
            link(&mut interface, name)?;
        } else if name.starts_with("millrace:plugin/log@") && name != LOG {
            // Below, every import that is not linked under its exact name becomes a trap.
            linker.instance(name)?.func_wrap("write", Guest::log)?;
        }
    }
    linker.define_unknown_imports_as_traps(component)?;
    Ok(linker)
}

/// Gives each resource of an imported interface the type of a [`Handle`].
fn link_resources(
    interface: &mut LinkerInstance<'_, Guest>,
    import: &ComponentItem,
    engine: &Engine,
) -> Result<()> {
    let ComponentItem::ComponentInstance(instance) = import else {
        return Ok(());
    };
    for (name, export) in instance.exports(engine) {
        if matches!(export.ty, ComponentItem::Resource(_)) {
            interface.resource(name, ResourceType::host::<()>(), |_, _| Ok(()))?;
        }
    }
    Ok(())
}

/// Links the implemented functions of an interface. The others trap.
fn link(interface: &mut LinkerInstance<'_, Guest>, name: &str) -> Result<()> {
    let (name, _version) = name.split_once('@').unwrap_or((name, ""));
    match name.trim_start_matches("wasi:") {
        "cli/environment" => environment(interface),
        "cli/stdin" => interface.func_wrap("get-stdin", |_: Store<'_>, ()| Ok((handle(),))),
        "cli/stdout" => interface.func_wrap("get-stdout", |_: Store<'_>, ()| Ok((handle(),))),
        "cli/stderr" => interface.func_wrap("get-stderr", |_: Store<'_>, ()| {
            Ok((Handle::new_own(ERRORS),))
        }),
        "cli/terminal-stdin" | "cli/terminal-stdout" | "cli/terminal-stderr" => {
            let output = name.trim_start_matches("wasi:cli/");
            let none = |_: Store<'_>, ()| Ok((None::<Handle>,));
            interface.func_wrap(&format!("get-{output}"), none)
        }
        "clocks/monotonic-clock" => clocks::monotonic(interface),
        "clocks/wall-clock" => clocks::wall(interface),
        "filesystem/preopens" => interface.func_wrap("get-directories", |_: Store<'_>, ()| {
            Ok((Vec::<(Handle, String)>::new(),))
        }),
        "io/poll" => io::poll(interface),
        "io/streams" => io::streams(interface),
        "random/insecure" => random::insecure(interface),
        "random/insecure-seed" => random::seed(interface),
        "random/random" => random::secure(interface),
        _ => Ok(()),
    }
}

fn environment(interface: &mut LinkerInstance<'_, Guest>) -> Result<()> {
    interface.func_wrap("get-environment", |_: Store<'_>, ()| {
        Ok((Vec::<(String, String)>::new(),))
    })?;
    interface.func_wrap("get-arguments", |_: Store<'_>, ()| {
        Ok((Vec::<String>::new(),))
    })?;
    interface.func_wrap("initial-cwd", |_: Store<'_>, ()| Ok((None::<String>,)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_patch_of_the_second_preview_is_offered() {
        for offered in ["wasi:cli/exit@0.2.0", "wasi:http/types@0.2.12"] {
            assert!(is_offered(offered), "{offered}");
        }
        for refused in [
            "wasi:cli/exit",
            "wasi:cli/exit@0.3.0",
            "wasi:nn/graph@0.2.0",
            "wasix:cli/exit@0.2.0",
        ] {
            assert!(!is_offered(refused), "{refused}");
        }
    }
}
