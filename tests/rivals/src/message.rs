//! Message bodies that carry their identity and their send time.

use std::sync::LazyLock;
use std::time::Instant;

use anyhow::{Result, ensure};
use bytes::{Buf, BufMut, Bytes};

const SIZE: usize = 1024;
const HEADER: usize = 16;

/// Random bytes, so that no broker gains from compression.
static NOISE: LazyLock<Vec<u8>> = LazyLock::new(|| {
    let mut state = 0x9e37_79b9_7f4a_7c15_u64;
    (0..1 << 20)
        .map(|_| {
            state ^= state << 13;
            state ^= state >> 7;
            state ^= state << 17;
            state as u8
        })
        .collect()
});

/// Microseconds since the first call.
pub fn now() -> u64 {
    static EPOCH: LazyLock<Instant> = LazyLock::new(Instant::now);
    EPOCH.elapsed().as_micros() as u64
}

pub fn filler(number: u64) -> &'static [u8] {
    &NOISE[number as usize * SIZE % NOISE.len()..][..SIZE - HEADER]
}

pub fn encode(number: u64) -> Bytes {
    let mut body = Vec::with_capacity(SIZE);
    body.put_u64(number);
    body.put_u64(now());
    body.extend_from_slice(filler(number));
    body.into()
}

/// Checks a body, and returns its number and send time.
pub fn decode(mut body: &[u8]) -> Result<(u64, u64)> {
    let (number, sent) = (body.try_get_u64()?, body.try_get_u64()?);
    ensure!(body == filler(number), "message {number} is damaged");
    Ok((number, sent))
}
