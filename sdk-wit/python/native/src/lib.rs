//! The extension module `_millrace_splice`, which has the functions of `splice.py`.
//!
//! componentize-py links it into the component as a shared library.

mod python;

use python::{Arguments, Function, Object};

static FUNCTIONS: [Function; 5] = [
    Function::new(c"is_valid", is_valid),
    Function::new(c"find", find),
    Function::new(c"put", put),
    Function::new(c"remove", remove),
    Function::END,
];

/// The interpreter finds the module by this function's name.
#[unsafe(export_name = "PyInit__millrace_splice")]
extern "C" fn initialize() -> Object {
    python::create_module(c"_millrace_splice", &FUNCTIONS)
}

extern "C" fn is_valid(_module: Object, arguments: Arguments) -> Object {
    arguments.apply(|[json]| python::boolean(paths::is_valid(json)))
}

extern "C" fn find(_module: Object, arguments: Arguments) -> Object {
    arguments.apply(|[json, path]| python::bytes(paths::find(json, path)))
}

extern "C" fn put(_module: Object, arguments: Arguments) -> Object {
    arguments.apply(|[json, path, value]| python::bytes(paths::set(json, path, value).as_deref()))
}

extern "C" fn remove(_module: Object, arguments: Arguments) -> Object {
    arguments.apply(|[json, path]| python::bytes(Some(&paths::remove(json, path))))
}
