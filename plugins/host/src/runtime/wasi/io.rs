//! Streams and polls. Printed text goes to the plugin's log, input is empty, and nothing blocks.

use millrace_model::observe::plugin_log::Level;
use wasmtime::Result;
use wasmtime::component::{ComponentType, LinkerInstance, Lower, WasmList};

use super::{ERRORS, Handle, Store, handle};
use crate::runtime::guest::Guest;

/// Bytes that a guest may write at once.
const WRITE_BYTES_MAX: usize = 4096;

/// The error type of `wasi:io/streams`. The only error here is the end of input.
#[derive(ComponentType, Lower)]
#[component(variant)]
enum StreamError {
    #[component(name = "last-operation-failed")]
    #[expect(dead_code, reason = "the type has the case")]
    Failed(Handle),
    #[component(name = "closed")]
    Closed,
}

type StreamResult<T> = Result<(std::result::Result<T, StreamError>,)>;

/// Links `wasi:io/poll`.
pub(super) fn poll(interface: &mut LinkerInstance<'_, Guest>) -> Result<()> {
    let ready = |_: Store<'_>, _: (Handle,)| Ok((true,));
    interface.func_wrap("[method]pollable.ready", ready)?;
    interface.func_wrap(
        "[method]pollable.block",
        |_: Store<'_>, _: (Handle,)| Ok(()),
    )?;
    interface.func_wrap("poll", |_: Store<'_>, (all,): (Vec<Handle>,)| {
        Ok(((0_u32..).take(all.len()).collect::<Vec<_>>(),))
    })
}

/// Links `wasi:io/streams`.
pub(super) fn streams(interface: &mut LinkerInstance<'_, Guest>) -> Result<()> {
    for read in ["read", "blocking-read"] {
        let closed = |_: Store<'_>, _: (Handle, u64)| -> StreamResult<Vec<u8>> {
            Ok((Err(StreamError::Closed),))
        };
        interface.func_wrap(&format!("[method]input-stream.{read}"), closed)?;
    }

    for stream in ["input-stream", "output-stream"] {
        let pollable = |_: Store<'_>, _: (Handle,)| Ok((handle(),));
        interface.func_wrap(&format!("[method]{stream}.subscribe"), pollable)?;
    }

    let budget =
        |_: Store<'_>, _: (Handle,)| -> StreamResult<u64> { Ok((Ok(WRITE_BYTES_MAX as u64),)) };
    interface.func_wrap("[method]output-stream.check-write", budget)?;
    for write in ["write", "blocking-write-and-flush"] {
        let print =
            |mut store: Store<'_>, (to, bytes): (Handle, WasmList<u8>)| -> StreamResult<()> {
                let bytes = bytes.as_le_slice(&store);
                let bytes = bytes[..bytes.len().min(WRITE_BYTES_MAX)].to_vec();
                let level = if to.rep() == ERRORS {
                    Level::Warn
                } else {
                    Level::Info
                };
                store.data_mut().print(level, &bytes);
                Ok((Ok(()),))
            };
        interface.func_wrap(&format!("[method]output-stream.{write}"), print)?;
    }

    for flush in ["flush", "blocking-flush"] {
        let done = |_: Store<'_>, _: (Handle,)| -> StreamResult<()> { Ok((Ok(()),)) };
        interface.func_wrap(&format!("[method]output-stream.{flush}"), done)?;
    }
    Ok(())
}
