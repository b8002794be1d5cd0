//! Clocks that stand still during a call, at the time when the broker accepted its events.

use wasmtime::Result;
use wasmtime::component::{ComponentType, LinkerInstance, Lower};

use super::{Store, handle};
use crate::runtime::guest::Guest;

const MS_PER_SECOND: u64 = 1_000;
const NS_PER_MS: u64 = 1_000_000;

#[derive(ComponentType, Lower)]
#[component(record)]
struct Datetime {
    seconds: u64,
    nanoseconds: u32,
}

impl Datetime {
    fn from_ms(ms: u64) -> Self {
        let nanoseconds = ms % MS_PER_SECOND * NS_PER_MS;
        Self {
            seconds: ms / MS_PER_SECOND,
            nanoseconds: u32::try_from(nanoseconds).unwrap_or(0),
        }
    }
}

/// Links `wasi:clocks/monotonic-clock`. Every timer is ready at once.
pub(super) fn monotonic(interface: &mut LinkerInstance<'_, Guest>) -> Result<()> {
    interface.func_wrap("now", |store: Store<'_>, ()| {
        Ok((store.data().now().0.saturating_mul(NS_PER_MS),))
    })?;
    interface.func_wrap("resolution", |_: Store<'_>, ()| Ok((NS_PER_MS,)))?;
    for subscribe in ["subscribe-instant", "subscribe-duration"] {
        interface.func_wrap(subscribe, |_: Store<'_>, _: (u64,)| Ok((handle(),)))?;
    }
    Ok(())
}

/// Links `wasi:clocks/wall-clock`.
pub(super) fn wall(interface: &mut LinkerInstance<'_, Guest>) -> Result<()> {
    interface.func_wrap("now", |store: Store<'_>, ()| {
        Ok((Datetime::from_ms(store.data().now().0),))
    })?;
    interface.func_wrap("resolution", |_: Store<'_>, ()| Ok((Datetime::from_ms(1),)))
}
