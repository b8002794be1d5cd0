//! Variable-length integers (LEB128): seven bits per byte, lowest first. The top bit is set in all
//! bytes but the last.

/// Appends a number.
pub(crate) fn put(bytes: &mut Vec<u8>, mut value: u64) {
    while value >= 0x80 {
        bytes.push(value as u8 | 0x80);
        value >>= 7;
    }
    bytes.push(value as u8);
}

/// Reads a number. Returns `None` if it is truncated or too long.
pub(crate) fn take(bytes: &mut impl Iterator<Item = u8>) -> Option<u64> {
    let mut value = 0;
    for shift in (0..64).step_by(7) {
        let byte = bytes.next()?;
        value |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(value);
        }
    }
    None
}

/// Appends the difference from `before` to `after`. Zigzag encoding keeps small negative
/// differences short.
pub(crate) fn put_change(bytes: &mut Vec<u8>, before: u64, after: u64) {
    let change = after.wrapping_sub(before).cast_signed();
    put(bytes, ((change << 1) ^ (change >> 63)).cast_unsigned());
}

/// Reads a change that [`put_change`] has written, and returns the value before it, given `after`.
pub(crate) fn take_change(bytes: &mut impl Iterator<Item = u8>, after: u64) -> Option<u64> {
    let coded = take(bytes)?;
    let change = (coded >> 1) ^ (coded & 1).wrapping_neg();
    Some(after.wrapping_sub(change))
}
