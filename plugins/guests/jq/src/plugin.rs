//! [`Jq`]: the plugin.

use std::cell::{Cell, RefCell};

use jaq_core::{Ctx, Exn};
use millrace_plugin::{Description, Event, Failure, Output, Payload, Problem, Transform, Wishes};
use serde::Deserialize;

use crate::context::{Context, Types};
use crate::data::Input;
use crate::program::Program;
use crate::projection::Projection;
use crate::value::{Error, Value};

/// Most outputs for one event. This stops an endless generator long before the host's time limit.
const OUTPUTS_MAX: usize = 10_000;

/// Most data in all outputs for one event, in bytes. The host accepts no more.
const OUTPUTS_BYTES_MAX: usize = 8 << 20;

/// Most bytes of an error's value that the host keeps.
const DETAIL_BYTES_MAX: usize = 1024;

/// The configuration; see `config.schema.json`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Config {
    expression: String,
}

/// Runs a jq expression on each event.
pub struct Jq {
    program: Program,
}

impl Transform for Jq {
    type Config = Config;

    fn describe() -> Description {
        let summary = "Reshapes, splits, drops and routes events with a jq expression.";
        Description::new("jq", "1.2.0", summary)
            .config_schema(include_str!("../config.schema.json"))
    }

    fn configure(config: Config, destinations: &[String]) -> Result<Self, Vec<Problem>> {
        let program = Program::compile(&config.expression, destinations);
        Ok(Self {
            program: program.map_err(|message| vec![Problem::new("/expression", message)])?,
        })
    }

    fn wishes(&self) -> Wishes {
        Wishes::attributes(&self.program.attributes).with_body(true)
    }

    fn transform(&self, event: &Event<'_>) -> Result<Vec<Output>, Failure> {
        let projection = self.program.projection.as_ref();
        let input = Input::read(event, projection.and_then(Projection::keys))?;
        let value = match projection {
            Some(projection) => projection.apply(&input.value).map_err(failure)?,
            None => input.value.clone(),
        };
        let Some(filter) = &self.program.filter else {
            return Ok(vec![input.write(&value, Output::same(), false)?]);
        };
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
        let (mut outputs, mut bytes) = (Vec::with_capacity(1), 0);
        for value in filter.id.run((start, value)) {
            let value = match value.map_err(Exn::get_err) {
                Ok(value) => value,
                Err(Ok(error)) => return Err(failure(error)),
                Err(Err(halt)) => match halt.get_halt() {
                    Ok(0) => break,
                    _ => {
                        let error = context.halted_with.take().map(Error::new);
                        let halted = || Error::str("the expression halted with an error");
                        return Err(failure(error.unwrap_or_else(halted)));
                    }
                },
            };
            let output = context.directed_output();
            let output = input.write(&value, output, context.has_read_bytes.get())?;
            if let Payload::Replaced(data) = &output.payload {
                bytes += data.len();
            }
            if outputs.len() == OUTPUTS_MAX || bytes > OUTPUTS_BYTES_MAX {
                let detail = format!(
                    "the expression has more than {OUTPUTS_MAX} outputs, or more than \
                     {OUTPUTS_BYTES_MAX} bytes of output, for one event"
                );
                return Err(Failure::reject("output_too_large", &detail));
            }
            outputs.push(output);
        }
        Ok(outputs)
    }
}

fn failure(error: Error) -> Failure {
    let detail = match error.into_val() {
        Value::String(text) => {
            let text = text.as_str();
            text[..text.floor_char_boundary(DETAIL_BYTES_MAX)].to_owned()
        }
        value => value.to_json(DETAIL_BYTES_MAX),
    };
    Failure::reject("jq_error", &detail)
}
