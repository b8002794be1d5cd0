//! Finds the payloads that a plan refers to.

use millrace_model::{Fault, PayloadRef};

/// Takes the next `count` payloads.
pub(crate) fn take_payloads<'a>(
    rest: &mut &'a [PayloadRef],
    count: u32,
) -> Result<&'a [PayloadRef], Fault> {
    let taken = rest.split_off(..count as usize);
    taken.ok_or_else(|| Fault::new("apply a plan", "it names more payloads than came with it"))
}

/// Returns the payload with this ordinal.
pub(crate) fn payload_at(payloads: &[PayloadRef], ordinal: u32) -> Result<PayloadRef, Fault> {
    let payload = payloads.get(ordinal as usize).copied();
    payload.ok_or_else(|| Fault::new("apply a plan", "it names a payload that is not there"))
}
