//! [`Direct`]: evaluates the common forms of the language without the interpreter.
//!
//! The choice is made once for an expression, so no event is evaluated twice. Outputs, errors and
//! lookups are those of the interpreter: both start from the tree that `rewrite` produces, follow
//! the same order of evaluation, and share the operations on values.

mod compile;
mod evaluate;
mod functions;
mod reads;
mod tree;

use std::cell::RefCell;

use jaq_core::load::parse::Term;
use millrace_plugin::{Event, Output};

use self::evaluate::Scope;
use self::tree::Stream;
use crate::data::Needs;
use crate::value::{Error, Value};

/// An expression that consists only of common forms.
pub(crate) struct Direct(Stream);

impl Direct {
    /// Compiles a rewritten term with its lookup tables. `None` if it needs the interpreter.
    pub(crate) fn compile(term: &Term<&str>, tables: &[(&str, Value)]) -> Option<Self> {
        compile::compile(term, tables).map(Self)
    }

    pub(crate) fn needs(&self) -> Needs {
        reads::needs(&self.0)
    }

    /// Passes each value to `emit`, with the output that its directives describe. Stops at the
    /// first error.
    pub(crate) fn run<E: From<Error>>(
        &self,
        event: &Event<'_>,
        input: Value,
        mut emit: impl FnMut(&Value, Output) -> Result<(), E>,
    ) -> Result<(), E> {
        let directives = RefCell::default();
        let scope = Scope::new(event, &directives);

        self.0.for_each(input, &scope, &mut |value| {
            let mut output = Output::same();
            for directive in directives.borrow().iter() {
                directive.apply(&mut output);
            }
            emit(&value, output)
        })
    }
}
