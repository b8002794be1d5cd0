//! [`Jq`]: the plugin.

use std::cell::{Cell, RefCell};

use jaq_core::{Ctx, Exn, Filter};
use millrace_plugin::{Description, Event, Failure, Output, Problem, Transform, Wishes};
use serde::Deserialize;

use crate::context::{Context, Types};
use crate::data::Input;
use crate::direct::Direct;
use crate::outputs::{Outputs, Rejection};
use crate::program::{Evaluator, Program};
use crate::value::{Error, Value};

/// The configuration; see `config.schema.json`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Config {
    expression: String,
}

/// Runs a jq expression on each event.
pub struct Jq {
    pub(crate) program: Program,
}

impl Transform for Jq {
    type Config = Config;

    fn describe() -> Description {
        let summary = "Reshapes, splits, drops and routes events with a jq expression.";
        Description::new("jq", "1.3.0", summary)
            .config_schema(include_str!("../config.schema.json"))
    }

    fn configure(config: Config, destinations: &[String]) -> Result<Self, Vec<Problem>> {
        let program = Program::compile(&config.expression, destinations, Direct::compile);
        Ok(Self {
            program: program.map_err(|message| vec![Problem::new("/expression", message)])?,
        })
    }

    fn wishes(&self) -> Wishes {
        Wishes::attributes(&self.program.attributes).with_body(true)
    }

    fn transform(&self, event: &Event<'_>) -> Result<Vec<Output>, Failure> {
        self.run(event).map_err(|Rejection(failure)| failure)
    }
}

impl Jq {
    fn run(&self, event: &Event<'_>) -> Result<Vec<Output>, Rejection> {
        let input = Input::read(event, &self.program.needs)?;
        let value = match &self.program.projection {
            Some(projection) => projection.apply(&input.value)?,
            None => input.value.clone(),
        };

        let mut outputs = Outputs::default();
        match &self.program.evaluator {
            None => outputs.push(input.write(&value, Output::same(), false)?)?,
            Some(Evaluator::Direct(direct)) => direct.run(event, value, |value, output| {
                outputs.push(input.write(value, output, false)?)
            })?,
            Some(Evaluator::Interpreter(filter)) => {
                outputs = self.interpret(filter, event, &input, value)?;
            }
        }
        Ok(outputs.list)
    }

    /// Runs `filter` on `value`, which is the input or its projection.
    fn interpret(
        &self,
        filter: &Filter<Types>,
        event: &Event<'_>,
        input: &Input<'_>,
        value: Value,
    ) -> Result<Outputs, Rejection> {
        let context = Context {
            lut: &filter.lut,
            event: *event,
            binary_input: input.binary_text(),
            has_read_bytes: Cell::new(false),
            regexes: &self.program.regexes,
            directives: RefCell::default(),
            states: RefCell::default(),
            halted_with: RefCell::default(),
        };
        let start = Ctx::<Types>::new(&context, self.program.constants.clone());

        let mut outputs = Outputs::default();
        for value in filter.id.run((start, value)) {
            let value = match value.map_err(Exn::get_err) {
                Ok(value) => value,
                Err(Ok(error)) => return Err(error.into()),
                Err(Err(halt)) => match halt.get_halt() {
                    Ok(0) => break,
                    _ => {
                        let error = context.halted_with.take().map(Error::new);
                        let halted = || Error::str("the expression halted with an error");
                        return Err(error.unwrap_or_else(halted).into());
                    }
                },
            };
            let output = context.directed_output();
            outputs.push(input.write(&value, output, context.has_read_bytes.get())?)?;
        }
        Ok(outputs)
    }
}
