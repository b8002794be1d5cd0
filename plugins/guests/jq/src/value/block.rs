//! Classifies 16 bytes at once. In a result, bit `n` stands for byte `n`.
//!
//! In WebAssembly these are SIMD instructions, which are inlined only into functions that enable
//! `simd128` themselves.

pub(super) const BYTES: usize = 16;

pub(super) type Block = [u8; BYTES];

#[cfg(not(target_arch = "wasm32"))]
pub(super) use portable::{digits, is_ascii, specials};
#[cfg(target_arch = "wasm32")]
pub(super) use simd::{digits, is_ascii, specials};

#[cfg(target_arch = "wasm32")]
mod simd {
    use std::arch::wasm32::{
        u8x16_bitmask, u8x16_eq, u8x16_le, u8x16_splat, u8x16_sub, u64x2, v128, v128_or, v128_xor,
    };

    use super::{BYTES, Block};

    /// The compiler turns this into one load.
    #[inline]
    #[target_feature(enable = "simd128")]
    fn load(block: &Block) -> v128 {
        let (halves, _) = block.as_chunks();
        u64x2(u64::from_le_bytes(halves[0]), u64::from_le_bytes(halves[1]))
    }

    /// Finds quotes, backslashes and control characters.
    #[inline]
    #[target_feature(enable = "simd128")]
    pub(crate) fn specials(block: &Block) -> u32 {
        let bytes = load(block);
        // Flipping bit 1 turns a quote into 0x20, and keeps control characters below that.
        let quotes = u8x16_le(v128_xor(bytes, u8x16_splat(0x02)), u8x16_splat(0x20));
        let backslashes = u8x16_eq(bytes, u8x16_splat(b'\\'));
        u8x16_bitmask(v128_or(quotes, backslashes)).into()
    }

    /// Finds decimal digits.
    #[inline]
    #[target_feature(enable = "simd128")]
    pub(crate) fn digits(block: &Block) -> u32 {
        let values = u8x16_sub(load(block), u8x16_splat(b'0'));
        u8x16_bitmask(u8x16_le(values, u8x16_splat(9))).into()
    }

    #[target_feature(enable = "simd128")]
    pub(crate) fn is_ascii(bytes: &[u8]) -> bool {
        let Some(last_block) = bytes.last_chunk() else {
            return bytes.is_ascii();
        };

        // The host meters each turn of a loop, so most take four blocks.
        let (groups, rest) = bytes.as_chunks::<BYTES>().0.as_chunks();
        let mut all_bits = load(last_block);
        for [first, second, third, fourth] in groups {
            all_bits = v128_or(all_bits, v128_or(load(first), load(second)));
            all_bits = v128_or(all_bits, v128_or(load(third), load(fourth)));
        }
        for block in rest {
            all_bits = v128_or(all_bits, load(block));
        }
        u8x16_bitmask(all_bits) == 0
    }
}

#[cfg(not(target_arch = "wasm32"))]
mod portable {
    use super::Block;

    fn find(block: &Block, is_wanted: fn(&u8) -> bool) -> u32 {
        let last_first = block.iter().rev();
        last_first.fold(0, |bits, byte| bits << 1 | u32::from(is_wanted(byte)))
    }

    /// Finds quotes, backslashes and control characters.
    pub(crate) fn specials(block: &Block) -> u32 {
        find(block, |byte| matches!(byte, b'"' | b'\\' | ..b' '))
    }

    /// Finds decimal digits.
    pub(crate) fn digits(block: &Block) -> u32 {
        find(block, u8::is_ascii_digit)
    }

    pub(crate) fn is_ascii(bytes: &[u8]) -> bool {
        bytes.is_ascii()
    }
}
