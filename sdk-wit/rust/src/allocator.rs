//! [`Allocator`]: reuses small blocks of memory.

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;
use std::ptr;

/// The standard allocator aligns blocks to this many bytes.
const ALIGNMENT: usize = 8;

/// The sizes of blocks that are reused. The largest has about 2 KiB.
const CLASSES: usize = 257;

/// Most bytes in the free lists. More empty them, so that no size keeps its share for ever.
const KEPT_BYTES_MAX: usize = 256 << 10;

/// Size of an instance's memory from which no blocks are kept, in bytes. They could split the free
/// space that a plugin needs to stay within its limit.
const MEMORY_BYTES_MAX: usize = 16 << 20;

/// An allocator that is faster than the standard one for the short-lived values of an event.
///
/// It keeps up to 256 KiB of freed small blocks in a list for each size, and leaves all else to the
/// standard allocator. It keeps none once the plugin's memory exceeds 16 MiB.
///
/// ```
/// #[global_allocator]
/// static ALLOCATOR: millrace_plugin::Allocator = millrace_plugin::Allocator;
/// ```
#[derive(Clone, Copy, Debug)]
pub struct Allocator;

struct FreeLists {
    /// The first free block of each class, or null. Each begins with the next one's address.
    heads: [Cell<*mut u8>; CLASSES],
    kept_bytes: Cell<usize>,
    is_closed: Cell<bool>,
}

thread_local! {
    // It has no destructor, so it can be used at any time, and without allocating.
    static LISTS: FreeLists = const {
        FreeLists {
            heads: [const { Cell::new(ptr::null_mut()) }; CLASSES],
            kept_bytes: Cell::new(0),
            is_closed: Cell::new(false),
        }
    };
}

/// The class of the blocks that serve `layout`, if it has one.
#[inline(always)]
fn class_of(layout: Layout) -> Option<usize> {
    let class = (layout.size() + ALIGNMENT - 1 - size_of::<usize>() % ALIGNMENT) / ALIGNMENT;
    (class < CLASSES && layout.align() <= ALIGNMENT).then_some(class)
}

/// The size of a class's blocks, which can hold an address. With the word that the standard
/// allocator adds, it is a multiple of the alignment, so rounding up to it takes no memory.
#[inline(always)]
fn block_bytes(class: usize) -> usize {
    class * ALIGNMENT + size_of::<usize>() % ALIGNMENT
}

/// The layout with which the standard allocator provides the blocks of a class.
fn block_layout(class: usize) -> Layout {
    Layout::from_size_align(block_bytes(class), ALIGNMENT).expect("a block is small")
}

#[cfg(target_arch = "wasm32")]
fn memory_bytes() -> usize {
    std::arch::wasm32::memory_size(0).saturating_mul(64 << 10)
}

#[cfg(not(target_arch = "wasm32"))]
fn memory_bytes() -> usize {
    0
}

impl FreeLists {
    #[inline(always)]
    fn pop(&self, class: usize) -> Option<*mut u8> {
        let block = self.heads[class].get();
        if block.is_null() {
            return None;
        }

        // SAFETY: `push` has written an address there, and nothing else uses the block.
        self.heads[class].set(unsafe { block.cast::<*mut u8>().read() });
        self.kept_bytes.update(|bytes| bytes - block_bytes(class));
        Some(block)
    }

    /// # Safety
    /// `block` is unused, and comes from the standard allocator with the layout of `class`.
    #[inline(always)]
    unsafe fn push(&self, class: usize, block: *mut u8) {
        // SAFETY: every class has the size and the alignment for an address.
        unsafe {
            block
                .cast::<*mut u8>()
                .write(self.heads[class].replace(block))
        };
        self.kept_bytes.update(|bytes| bytes + block_bytes(class));
    }

    /// Returns all blocks to the standard allocator.
    #[cold]
    fn release(&self) {
        for class in 0..CLASSES {
            while let Some(block) = self.pop(class) {
                // SAFETY: `push` takes only such blocks.
                unsafe { System.dealloc(block, block_layout(class)) };
            }
        }
    }
}

/// Closes the lists before the standard allocator grows the memory beyond [`MEMORY_BYTES_MAX`].
#[inline(never)]
fn prepare_growth(bytes: usize) {
    LISTS.with(|lists| {
        if !lists.is_closed.get() && memory_bytes().saturating_add(bytes) > MEMORY_BYTES_MAX {
            lists.is_closed.set(true);
            lists.release();
        }
    });
}

/// The layout with which the standard allocator provides a block for `layout`.
fn system_layout(layout: Layout) -> Layout {
    class_of(layout).map_or(layout, block_layout)
}

/// # Safety
/// As [`GlobalAlloc::alloc`].
#[inline(never)]
unsafe fn allocate_new(layout: Layout) -> *mut u8 {
    prepare_growth(layout.size());
    // SAFETY: the size is at least that of `layout`, and so not zero.
    unsafe { System.alloc(system_layout(layout)) }
}

/// # Safety
/// As [`GlobalAlloc::dealloc`].
#[inline(never)]
unsafe fn give_back(block: *mut u8, layout: Layout) {
    // SAFETY: `allocate_new` or `realloc` has requested the block with this layout.
    unsafe { System.dealloc(block, system_layout(layout)) };
    LISTS.with(|lists| {
        if lists.kept_bytes.get() >= KEPT_BYTES_MAX {
            lists.release();
        }
    });
}

// SAFETY: each block comes from the standard allocator with `system_layout`, which is at least as
// large and as aligned as the requested layout. A block is in a list only while it is unused.
unsafe impl GlobalAlloc for Allocator {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        if let Some(class) = class_of(layout)
            && let Some(block) = LISTS.with(|lists| lists.pop(class))
        {
            return block;
        }
        // SAFETY: the caller has the same obligations.
        unsafe { allocate_new(layout) }
    }

    #[inline]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        LISTS.with(|lists| {
            let has_room = lists.kept_bytes.get() < KEPT_BYTES_MAX && !lists.is_closed.get();
            match class_of(layout) {
                // SAFETY: the caller gives up a block that was allocated with `layout`.
                Some(class) if has_room => unsafe { lists.push(class, block) },
                // SAFETY: the caller has the same obligations.
                _ => unsafe { give_back(block, layout) },
            }
        });
    }

    unsafe fn realloc(&self, block: *mut u8, old: Layout, new_size: usize) -> *mut u8 {
        // SAFETY: the caller guarantees that the size is valid for this alignment.
        let new = unsafe { Layout::from_size_align_unchecked(new_size, old.align()) };

        // The standard allocator can often resize a large block in place.
        if class_of(old).is_none() && class_of(new).is_none() {
            prepare_growth(new_size);
            // SAFETY: such a block comes from it with exactly this layout.
            return unsafe { System.realloc(block, old, new_size) };
        }
        if class_of(old) == class_of(new) {
            return block;
        }

        // SAFETY: the blocks are distinct, and both hold the bytes that are copied.
        unsafe {
            let moved = self.alloc(new);
            if !moved.is_null() {
                ptr::copy_nonoverlapping(block, moved, old.size().min(new_size));
                self.dealloc(block, old);
            }
            moved
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[global_allocator]
    static ALLOCATOR: Allocator = Allocator;

    fn kept_bytes() -> usize {
        LISTS.with(|lists| lists.kept_bytes.get())
    }

    #[test]
    fn a_freed_block_is_reused() {
        let first = vec![1_u8; 100];
        let address = first.as_ptr();
        let before = kept_bytes();
        drop(first);

        assert!(kept_bytes() >= before + 100);
        let second = vec![2_u8; 99];
        assert_eq!(second.as_ptr(), address);
    }

    #[test]
    fn resized_blocks_keep_their_contents() {
        let mut blocks = vec![Vec::new(); 16];
        for step in 0..5000_usize {
            let index = step % blocks.len();
            let block = &mut blocks[index];
            assert!(block.iter().all(|byte| *byte == index as u8));

            block.resize(step * step % 3001, index as u8);
            block.shrink_to_fit();
        }
    }

    #[test]
    fn the_lists_are_bounded() {
        drop(vec![vec![0_u8; 1000]; 10_000]);

        assert!(kept_bytes() < KEPT_BYTES_MAX + block_bytes(CLASSES));
    }

    #[test]
    fn a_large_memory_keeps_no_blocks() {
        drop(vec![1_u8; 100]);
        drop(Vec::<u8>::with_capacity(MEMORY_BYTES_MAX + 1));
        drop(vec![1_u8; 100]);

        assert_eq!(kept_bytes(), 0);
    }
}
