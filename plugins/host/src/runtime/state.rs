//! The host side of the interface `state`, the key-value store of a stateful plugin.

use std::sync::Arc;

use bytes::Bytes;
use millrace_model::limit::STATE_GET_KEYS_MAX;
use millrace_model::messaging::memory::{PluginStateAccess, Scanned, StateConflict};
use millrace_model::messaging::state::{StateWriteError, Value, Write};
use wasmtime::component::LinkerInstance;
use wasmtime::{Error, Result, StoreContextMut};

use crate::runtime::contract::{StateEntry, StateRefusal};
use crate::runtime::guest::Guest;

/// The plugin's state, while it handles an event.
type CurrentState = Result<Arc<dyn PluginStateAccess>>;

/// The result of a write, with the reason for a refusal that the plugin receives.
type Changed<T> = std::result::Result<T, StateRefusal>;

/// Why a state function fails, which also fails the event.
#[derive(Debug, thiserror::Error)]
enum Misuse {
    #[error("the plugin read its state, which is only available while it handles an event")]
    NotNow,
    #[error("the plugin requested more than {STATE_GET_KEYS_MAX} keys in one call")]
    TooMany,
}

/// Links the functions of the interface.
pub(crate) fn link(state: &mut LinkerInstance<'_, Guest>) -> Result<()> {
    state.func_wrap_async("get", |store, (key,): (String,)| {
        Box::new(get(lent(&store), key))
    })?;
    state.func_wrap_async("get-many", |store, (keys,): (Vec<String>,)| {
        Box::new(get_many(lent(&store), keys))
    })?;

    state.func_wrap_async(
        "put",
        |store, (key, value, ttl_ms): (String, Vec<u8>, Option<u64>)| {
            let now = store.data().now();
            let value = Value {
                bytes: Bytes::from(value),
                expires_at: ttl_ms.map(|ttl_ms| now.plus_ms(ttl_ms)),
            };
            Box::new(change(lent(&store), key, Some(value)))
        },
    )?;
    state.func_wrap_async("delete", |store, (key,): (String,)| {
        Box::new(change(lent(&store), key, None))
    })?;
    state.func_wrap_async("add", |store, (key, number): (String, i64)| {
        Box::new(add(lent(&store), key, number))
    })?;

    state.func_wrap_async(
        "scan",
        |store, (prefix, after, limit): (String, Option<String>, u32)| {
            Box::new(scan(store, prefix, after, limit))
        },
    )
}

fn lent(store: &StoreContextMut<'_, Guest>) -> CurrentState {
    let memory = store.data().memory();
    memory.ok_or_else(|| Error::new(Misuse::NotNow))
}

async fn find(memory: &dyn PluginStateAccess, key: &str) -> Result<Option<Value>> {
    let found = memory.get(vec![key.to_owned()]).await;
    Ok(found.map_err(Error::new)?.pop().flatten())
}

async fn write(
    memory: &dyn PluginStateAccess,
    key: String,
    value: Option<Value>,
) -> Result<Changed<()>> {
    let written = memory.write(Write { key, value }).await;
    Ok(written.map_err(Error::new)?.map_err(StateRefusal::from))
}

async fn get(memory: CurrentState, key: String) -> Result<(Option<Vec<u8>>,)> {
    let found = find(&*memory?, &key).await?;
    Ok((found.map(|value| value.bytes.to_vec()),))
}

async fn get_many(memory: CurrentState, keys: Vec<String>) -> Result<(Vec<Option<Vec<u8>>>,)> {
    if keys.len() > STATE_GET_KEYS_MAX {
        return Err(Error::new(Misuse::TooMany));
    }
    let found = memory?.get(keys).await.map_err(Error::new)?.into_iter();
    let values = found.map(|value| value.map(|value| value.bytes.to_vec()));
    Ok((values.collect(),))
}

async fn change(memory: CurrentState, key: String, value: Option<Value>) -> Result<(Changed<()>,)> {
    Ok((write(&*memory?, key, value).await?,))
}

/// Adds to a number, which is stored as text. The key keeps its time of expiry.
async fn add(memory: CurrentState, key: String, more: i64) -> Result<(Changed<i64>,)> {
    let memory = memory?;
    let present = find(&*memory, &key).await?;
    let number = match &present {
        None => Some(0_i64),
        Some(value) => {
            let text = std::str::from_utf8(&value.bytes).ok();
            text.and_then(|text| text.parse().ok())
        }
    };
    let Some(number) = number else {
        return Ok((Err(StateRefusal::NoNumber),));
    };
    let sum = number.saturating_add(more);
    let value = Value {
        bytes: Bytes::from(sum.to_string()),
        expires_at: present.and_then(|value| value.expires_at),
    };
    let written = write(&*memory, key, Some(value)).await?;
    Ok((written.map(|()| sum),))
}

/// Scans in bounded steps, and yields between them: expired values may fill a whole state.
async fn scan(
    mut store: StoreContextMut<'_, Guest>,
    prefix: String,
    mut after: Option<String>,
    limit: u32,
) -> Result<(Vec<StateEntry>,)> {
    let memory = lent(&store)?;
    let entries = loop {
        let scanned = memory.scan(prefix.clone(), after, limit).await;
        match scanned.map_err(Error::new)? {
            Scanned::Entries(entries) => break entries.into_iter(),
            Scanned::Skipped(last) => after = Some(last),
        }
        let next_turn = store.data_mut().skipped_page()?;
        next_turn.await;
    };
    let entries = entries.map(|(key, value)| StateEntry {
        key,
        value: value.bytes.to_vec(),
    });
    Ok((entries.collect(),))
}

impl From<StateWriteError> for StateRefusal {
    fn from(refusal: StateWriteError) -> Self {
        match refusal {
            StateWriteError::BadKey => Self::BadKey,
            StateWriteError::TooLarge => Self::TooLarge,
            StateWriteError::Full => Self::Full,
        }
    }
}

/// Whether a call failed because the plugin's state has changed meanwhile.
pub(crate) fn has_moved(error: &Error) -> bool {
    error.is::<StateConflict>()
}
