//! Random numbers, from [`crate::random`].

use wasmtime::component::LinkerInstance;
use wasmtime::{Result, format_err};

use super::Store;
use crate::guest::Guest;

/// Random bytes that a guest may draw at once.
const DRAW_BYTES_MAX: u64 = 1 << 20;

/// Links `wasi:random/random` or `wasi:random/insecure`, whose functions begin with `get`.
pub(super) fn numbers(interface: &mut LinkerInstance<'_, Guest>, get: &str) -> Result<()> {
    let bytes = |mut store: Store<'_>, (length,): (u64,)| {
        if length > DRAW_BYTES_MAX {
            return Err(format_err!(
                "the plugin requested {length} random bytes; the limit is {DRAW_BYTES_MAX} per call"
            ));
        }
        let mut bytes = vec![0; length as usize];
        store.data_mut().random().fill(&mut bytes);
        Ok((bytes,))
    };
    interface.func_wrap(&format!("{get}-bytes"), bytes)?;
    interface.func_wrap(&format!("{get}-u64"), |mut store: Store<'_>, ()| {
        Ok((store.data_mut().random().number(),))
    })
}

/// Links `wasi:random/insecure-seed`, by which languages seed their hash tables: the same for all,
/// as no answer may depend on the order in such a table.
pub(super) fn seed(interface: &mut LinkerInstance<'_, Guest>) -> Result<()> {
    interface.func_wrap("insecure-seed", |_: Store<'_>, ()| Ok(((0_u64, 0_u64),)))
}
