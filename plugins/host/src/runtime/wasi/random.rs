//! Random numbers, from [`crate::runtime::random`].

use wasmtime::component::LinkerInstance;
use wasmtime::{Result, format_err};

use super::Store;
use crate::runtime::guest::Guest;
use crate::runtime::random::Random;

/// Random bytes that a guest may draw at once.
const DRAW_BYTES_MAX: u64 = 1 << 20;

/// Links `wasi:random/random`. Libraries seed their own generators from it, so an instance that
/// calls it for an event is not used for another.
pub(super) fn secure(interface: &mut LinkerInstance<'_, Guest>) -> Result<()> {
    numbers(interface, "get-random", |guest| {
        guest.random().retain();
        guest.random()
    })
}

/// Links `wasi:random/insecure`, which has the same numbers. A guest must use them only for the
/// current event, as the SDKs do, and keeps its instance.
pub(super) fn insecure(interface: &mut LinkerInstance<'_, Guest>) -> Result<()> {
    numbers(interface, "get-insecure-random", Guest::random)
}

/// Links the two functions whose names begin with `get`.
fn numbers(
    interface: &mut LinkerInstance<'_, Guest>,
    get: &str,
    random: fn(&mut Guest) -> &mut Random,
) -> Result<()> {
    let bytes = move |mut store: Store<'_>, (length,): (u64,)| {
        if length > DRAW_BYTES_MAX {
            return Err(format_err!(
                "the plugin requested {length} random bytes; the limit is {DRAW_BYTES_MAX} per call"
            ));
        }
        let mut bytes = vec![0; length as usize];
        random(store.data_mut()).fill(&mut bytes);
        Ok((bytes,))
    };
    interface.func_wrap(&format!("{get}-bytes"), bytes)?;
    interface.func_wrap(&format!("{get}-u64"), move |mut store: Store<'_>, ()| {
        Ok((random(store.data_mut()).number(),))
    })
}

/// Links `wasi:random/insecure-seed`, which seeds hash tables. The seed is constant, so that their
/// iteration order cannot make results vary.
pub(super) fn seed(interface: &mut LinkerInstance<'_, Guest>) -> Result<()> {
    interface.func_wrap("insecure-seed", |_: Store<'_>, ()| Ok(((0_u64, 0_u64),)))
}
