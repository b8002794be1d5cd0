//! A safe wrapper of the few functions of CPython's stable ABI that the module needs.
//!
//! PyO3 would need a Python for the target and a C toolchain for WASI to build it.

use std::alloc::{GlobalAlloc, Layout};
use std::ffi::{CStr, c_char, c_int, c_long, c_uint, c_void};
use std::ptr::{null, null_mut};

const METH_VARARGS: c_int = 1;
const PY_CONSTANT_NONE: c_uint = 0;
const PYTHON_ABI_VERSION: c_int = 3;

/// The alignment of what `malloc` returns.
const ALIGNMENT_MAX: usize = 16;

/// A `PyObject *`. It is null after an exception.
#[repr(transparent)]
#[derive(Clone, Copy)]
pub(crate) struct Object(*mut c_void);

/// The tuple of a call's arguments. Only the interpreter creates one, and keeps it for the call.
#[repr(transparent)]
pub(crate) struct Arguments(Object);

/// A `PyMethodDef`.
#[repr(C)]
pub(crate) struct Function {
    name: *const c_char,
    call: Option<extern "C" fn(Object, Arguments) -> Object>,
    flags: c_int,
    doc: *const c_char,
}

// SAFETY: Its pointers are null or refer to constants.
unsafe impl Sync for Function {}

/// A `PyModuleDef`.
#[repr(C)]
struct ModuleDefinition {
    reference_count: isize,
    /// The rest of `PyModuleDef_Base`, which the interpreter fills in.
    base: [usize; 4],
    name: *const c_char,
    doc: *const c_char,
    state_size: isize,
    functions: *const Function,
    /// The slots, and the callbacks of the garbage collector.
    hooks: [usize; 4],
}

#[link(wasm_import_module = "env")]
unsafe extern "C" {
    safe fn Py_GetConstant(id: c_uint) -> Object;
    safe fn PyBool_FromLong(value: c_long) -> Object;
    fn PyBytes_AsStringAndSize(bytes: Object, start: *mut *const u8, length: *mut isize) -> c_int;
    fn PyBytes_FromStringAndSize(start: *const u8, length: isize) -> Object;
    fn PyModule_Create2(definition: *mut ModuleDefinition, version: c_int) -> Object;
    fn PyTuple_GetItem(tuple: Object, index: isize) -> Object;
    fn malloc(size: usize) -> *mut u8;
    fn free(block: *mut u8);
}

impl Function {
    /// Ends a list of functions.
    pub(crate) const END: Self = Self {
        name: null(),
        call: None,
        flags: 0,
        doc: null(),
    };

    pub(crate) const fn new(
        name: &'static CStr,
        call: extern "C" fn(Object, Arguments) -> Object,
    ) -> Self {
        Self {
            name: name.as_ptr(),
            call: Some(call),
            flags: METH_VARARGS,
            doc: null(),
        }
    }
}

impl Arguments {
    /// Calls `function` with the first `N` arguments. Raises if one is missing or not `bytes`.
    pub(crate) fn apply<const N: usize>(
        self,
        function: impl FnOnce([&[u8]; N]) -> Object,
    ) -> Object {
        let mut slices: [&[u8]; N] = [&[]; N];
        for (index, slice) in (0..).zip(&mut slices) {
            let mut start = null();
            let mut length = 0;

            // SAFETY: The tuple keeps its items alive during the call, and `bytes` never change.
            unsafe {
                let item = PyTuple_GetItem(self.0, index);
                if item.0.is_null() || PyBytes_AsStringAndSize(item, &mut start, &mut length) != 0 {
                    return Object(null_mut());
                }
                *slice = std::slice::from_raw_parts(start, length.cast_unsigned());
            }
        }
        function(slices)
    }
}

pub(crate) fn boolean(value: bool) -> Object {
    PyBool_FromLong(value.into())
}

/// Returns a `bytes` object, or Python's `None`.
pub(crate) fn bytes(content: Option<&[u8]>) -> Object {
    let Some(content) = content else {
        return Py_GetConstant(PY_CONSTANT_NONE);
    };

    // SAFETY: The interpreter copies the slice.
    unsafe { PyBytes_FromStringAndSize(content.as_ptr(), content.len().cast_signed()) }
}

/// Creates a module. `functions` must end with [`Function::END`].
pub(crate) fn create_module(name: &'static CStr, functions: &'static [Function]) -> Object {
    assert!(functions.last().is_some_and(|last| last.name.is_null()));
    let definition = Box::new(ModuleDefinition {
        reference_count: 1,
        base: [0; 4],
        name: name.as_ptr(),
        doc: null(),
        state_size: -1,
        functions: functions.as_ptr(),
        hooks: [0; 4],
    });

    // SAFETY: The definition is never freed, and the list of functions has its end.
    unsafe { PyModule_Create2(Box::into_raw(definition), PYTHON_ABI_VERSION) }
}

/// Shares the interpreter's heap. Rust's own allocator would grow the memory for a second one.
struct Malloc;

#[global_allocator]
static ALLOCATOR: Malloc = Malloc;

// SAFETY: `malloc` returns null or a free block of this size, with enough alignment.
unsafe impl GlobalAlloc for Malloc {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        if layout.align() > ALIGNMENT_MAX {
            return null_mut();
        }
        // SAFETY: `malloc` takes any size.
        unsafe { malloc(layout.size()) }
    }

    unsafe fn dealloc(&self, block: *mut u8, _layout: Layout) {
        // SAFETY: The block stems from `alloc`.
        unsafe { free(block) }
    }
}
