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
        Ok((monotonic_ns(store.data().now().0),))
    })?;
    interface.func_wrap("resolution", |_: Store<'_>, ()| Ok((NS_PER_MS,)))?;
    for subscribe in ["subscribe-instant", "subscribe-duration"] {
        interface.func_wrap(subscribe, |_: Store<'_>, _: (u64,)| Ok((handle(),)))?;
    }
    Ok(())
}

/// Never zero, as it would be during startup: Go's runtime aborts on that.
fn monotonic_ns(ms: u64) -> u64 {
    ms.saturating_mul(NS_PER_MS).max(1)
}

/// Links `wasi:clocks/wall-clock`.
pub(super) fn wall(interface: &mut LinkerInstance<'_, Guest>) -> Result<()> {
    interface.func_wrap("now", |store: Store<'_>, ()| {
        Ok((Datetime::from_ms(store.data().now().0),))
    })?;
    interface.func_wrap("resolution", |_: Store<'_>, ()| Ok((Datetime::from_ms(1),)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_monotonic_clock_is_not_zero_during_startup() {
        assert_eq!([0, 2].map(monotonic_ns), [1, 2_000_000]);
    }
}
