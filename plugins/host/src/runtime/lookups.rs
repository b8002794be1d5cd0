//! The host side of the interface `lookups`.

use hmac::{Hmac, KeyInit, Mac};
use millrace_model::config::lookup::LookupTable;
use sha2::Sha256;
use wasmtime::component::{LinkerInstance, WasmList, WasmStr};
use wasmtime::{Error, Result, StoreContextMut, Trap};

use crate::runtime::guest::{Guest, PinnedLookup, cut};

/// The fuel of a search, apart from its bytes. It does not depend on the size of the table.
const SEARCH_FUEL: u64 = 1_000;

/// The fuel of an HMAC, apart from its bytes.
const HMAC_FUEL: u64 = 2_000;
const HMAC_BYTE_FUEL: u64 = 8;

/// Most bytes of a name that an error quotes.
const QUOTE_BYTES_MAX: usize = 80;

/// Why a plugin may not make a call. This fails the event, so it never looks like a missing row.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Denied {
    #[error("the stage does not pin the lookup {0:?}: add it to the stage's `lookups`")]
    NotPinned(String),
    #[error("the lookup {0:?} is secret: only `hmac` can use it")]
    Secret(String),
    #[error("the lookup {0:?} is a table: `hmac` needs a secret lookup")]
    NotSecret(String),
    #[error("the secret lookup {0:?} has no key {1:?}")]
    NoSecret(String, String),
}

type Search = for<'t> fn(&'t LookupTable, &[u8]) -> Option<&'t [u8]>;

/// Links the functions of the interface.
pub(crate) fn link(lookups: &mut LinkerInstance<'_, Guest>) -> Result<()> {
    lookups.func_wrap("get", |store, arguments| {
        search(store, arguments, LookupTable::get)
    })?;
    lookups.func_wrap("floor", |store, arguments| {
        search(store, arguments, LookupTable::floor)
    })?;
    lookups.func_wrap("hmac", hmac)
}

fn search(
    mut store: StoreContextMut<'_, Guest>,
    (name, key): (WasmStr, WasmStr),
    find: Search,
) -> Result<(Option<Vec<u8>>,)> {
    let name = name.to_str(&store)?;
    let key = key.to_str(&store)?;
    let lookup = pinned(store.data(), &name)?;
    if lookup.is_secret {
        return Err(Error::new(Denied::Secret(quote(&name))));
    }

    let value = find(&lookup.table, key.as_bytes()).map(<[u8]>::to_vec);
    let bytes = key.len() + value.as_ref().map_or(0, Vec::len);
    charge(&mut store, SEARCH_FUEL + bytes as u64)?;
    Ok((value,))
}

fn hmac(
    mut store: StoreContextMut<'_, Guest>,
    (name, key, data): (WasmStr, WasmStr, WasmList<u8>),
) -> Result<(Vec<u8>,)> {
    // Charged first, since the host cannot be interrupted while it hashes.
    charge(&mut store, HMAC_FUEL + HMAC_BYTE_FUEL * data.len() as u64)?;

    let name = name.to_str(&store)?;
    let key = key.to_str(&store)?;
    let lookup = pinned(store.data(), &name)?;
    if !lookup.is_secret {
        return Err(Error::new(Denied::NotSecret(quote(&name))));
    }
    let Some(secret) = lookup.table.get(key.as_bytes()) else {
        return Err(Error::new(Denied::NoSecret(quote(&name), quote(&key))));
    };

    let mut mac = Hmac::<Sha256>::new_from_slice(secret).expect("HMAC takes a key of any length");
    mac.update(data.as_le_slice(&store));
    Ok((mac.finalize().into_bytes().to_vec(),))
}

fn pinned<'g>(guest: &'g Guest, name: &str) -> Result<&'g PinnedLookup> {
    guest
        .lookups()
        .iter()
        .find(|lookup| lookup.name.as_str() == name)
        .ok_or_else(|| Error::new(Denied::NotPinned(quote(name))))
}

fn charge(store: &mut StoreContextMut<'_, Guest>, fuel: u64) -> Result<()> {
    let fuel_left = store.get_fuel()?.checked_sub(fuel);
    store.set_fuel(fuel_left.unwrap_or(0))?;
    match fuel_left {
        Some(_) => Ok(()),
        None => Err(Error::new(Trap::OutOfFuel)),
    }
}

fn quote(name: &str) -> String {
    cut(name, QUOTE_BYTES_MAX).to_owned()
}
