//! The host side of the interface `timers`.

use millrace_model::Timestamp;
use millrace_model::limit::{DURATION_SECONDS_MAX, STATE_VALUE_BYTES_MAX};
use millrace_model::messaging::state::{StateWriteError, Write};
use millrace_model::messaging::timer::{self, Attributes, Timer, TimerId};
use wasmtime::component::LinkerInstance;
use wasmtime::{Error, Result, StoreContextMut};

use crate::runtime::contract::TimerRefusal;
use crate::runtime::guest::Guest;

/// The result of setting or cancelling a timer. The error is returned to the plugin.
type Changed<T> = std::result::Result<T, TimerRefusal>;

#[derive(Debug, thiserror::Error)]
#[error("the plugin changed a timer, which is only possible while it handles an event")]
struct NotNow;

/// Links the functions of the interface.
pub(crate) fn link(timers: &mut LinkerInstance<'_, Guest>) -> Result<()> {
    timers.func_wrap_async(
        "set",
        |store, (key, at_ms, data): (String, u64, Vec<u8>)| {
            let now = store.data().now();
            let id = TimerId {
                due: Timestamp(at_ms),
                key,
            };
            Box::new(change(store, move |attributes| {
                set(now, id, attributes, &data)
            }))
        },
    )?;
    timers.func_wrap_async("cancel", |store, (key,): (String,)| {
        Box::new(change(store, |_| Ok(Write { key, value: None })))
    })
}

/// A timer must be later than the present event, or it could set itself for ever without any time
/// passing.
fn set(now: Timestamp, id: TimerId, attributes: &Attributes, data: &[u8]) -> Changed<Write> {
    if !(1..=DURATION_SECONDS_MAX * 1_000).contains(&id.due.since(now)) {
        return Err(TimerRefusal::BadTime);
    }
    if data.len() > STATE_VALUE_BYTES_MAX {
        return Err(TimerRefusal::TooLarge);
    }
    Ok(Timer::new(id, attributes, data).into_write())
}

async fn change(
    store: StoreContextMut<'_, Guest>,
    make: impl FnOnce(&Attributes) -> Changed<Write>,
) -> Result<(Changed<()>,)> {
    let lent = store.data().memory().zip(store.data().timer_attributes());
    let (memory, attributes) = lent.ok_or_else(|| Error::new(NotNow))?;
    let write = match make(attributes) {
        Ok(write) if timer::is_key(&write.key) => write,
        Ok(_) => return Ok((Err(TimerRefusal::BadKey),)),
        Err(refusal) => return Ok((Err(refusal),)),
    };
    let written = memory.write_timer(write).await.map_err(Error::new)?;
    Ok((written.map_err(TimerRefusal::from),))
}

impl From<StateWriteError> for TimerRefusal {
    fn from(refusal: StateWriteError) -> Self {
        match refusal {
            StateWriteError::BadKey => Self::BadKey,
            StateWriteError::TooLarge => Self::TooLarge,
            StateWriteError::Full => Self::Full,
        }
    }
}
