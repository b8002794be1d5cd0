//! [`Shape`]: the world and imports of a component, read in milliseconds before it is compiled.

use millrace_model::config::plugin::World;
use wasmparser::{
    BinaryReaderError, ComponentTypeRef, Encoding, FunctionBody, Instance, Operator, Parser,
    Payload, TypeBounds, TypeRef,
};

use crate::limits::Limits;
use crate::runtime::contract::{self, IMPORTS, MIGRATE, is_for};
use crate::runtime::wasi;

/// The headers of a component and of a core module.
const COMPONENT: &[u8] = b"\0asm\x0d\x00\x01\x00";
const CORE_MODULE: &[u8] = b"\0asm\x01\x00\x00\x00";

/// Most imports that a refusal names.
const NAMED_MAX: usize = 20;

/// Bytes of a page of linear memory.
const PAGE_BYTES: u64 = 64 << 10;

/// The top-level properties of a component.
#[derive(Debug)]
pub(crate) struct Shape {
    /// The kind of plugin.
    pub(crate) world: World,
    /// The interfaces that it imports, all of them allowed.
    pub(crate) imports: Vec<String>,
    /// Whether it can migrate the state of another version.
    pub(crate) migrates: bool,
}

/// Why the shape of a component is refused.
enum ShapeError {
    /// The bytes are not a valid component.
    Malformed(BinaryReaderError),
    /// It exceeds the limit that the message names.
    Over(String),
}

impl From<BinaryReaderError> for ShapeError {
    fn from(error: BinaryReaderError) -> Self {
        Self::Malformed(error)
    }
}

impl Shape {
    /// Reads `bytes` once, in linear time and memory. Full validation is left to the compiler.
    ///
    /// # Errors
    /// A message that says why it is not a valid plugin, with any forbidden imports and a remedy.
    pub(crate) fn read(bytes: &[u8], limits: &Limits) -> Result<Self, String> {
        check_header(bytes)?;
        let mut reader = Reader::new(limits);
        match reader.read(bytes) {
            Ok(()) => {}
            Err(ShapeError::Malformed(error)) => {
                return Err(format!("not a valid component: {error}"));
            }
            Err(ShapeError::Over(why)) => return Err(why),
        }

        check_imports(&reader.imports)?;
        if reader.core_instances > limits.core_instances_max {
            return Err(format!(
                "it has {} core instances; the limit is {}",
                reader.core_instances, limits.core_instances_max
            ));
        }

        let exports = |name: &str| reader.exports.iter().any(|export| export == name);
        let world = contract::world(exports)?;
        if let Some(name) = reader.imports.iter().find(|import| !is_for(world, import)) {
            return Err(format!(
                "imports {name}, which is only available in the stateful world"
            ));
        }

        Ok(Self {
            world,
            migrates: world == World::Stateful && exports(MIGRATE),
            imports: reader.imports,
        })
    }
}

fn check_header(bytes: &[u8]) -> Result<(), String> {
    if bytes.starts_with(CORE_MODULE) {
        return Err(
            "this is a core module, not a component: link it with wasm-component-ld".into(),
        );
    }
    if !bytes.starts_with(COMPONENT) {
        return Err("this is not a WebAssembly component".into());
    }
    Ok(())
}

fn check_imports(names: &[String]) -> Result<(), String> {
    let allowed = |name: &&String| {
        IMPORTS.iter().any(|allowed| name.starts_with(allowed)) || wasi::is_offered(name)
    };
    let refused: Vec<&str> = names
        .iter()
        .filter(|name| !allowed(name))
        .map(String::as_str)
        .collect();
    if refused.is_empty() {
        return Ok(());
    }
    let mut said = refused[..refused.len().min(NAMED_MAX)].join(", ");
    if refused.len() > NAMED_MAX {
        said += &format!(" and {} more", refused.len() - NAMED_MAX);
    }
    Err(format!(
        "imports {said}, which is not allowed: a plugin can import millrace:plugin 0.1, and cli, \
         clocks, filesystem, http, io, random and sockets of WASI 0.2"
    ))
}

/// A core module or component that is being read.
#[derive(Default)]
struct OpenModule {
    /// Parameters of each function type.
    parameters: Vec<u64>,
    /// The type of each function with a body.
    functions: Vec<u32>,
    /// Bodies read so far.
    bodies: usize,
}

struct Reader<'l> {
    limits: &'l Limits,
    open: Vec<OpenModule>,
    imports: Vec<String>,
    exports: Vec<String>,
    core_instances: usize,
}

impl<'l> Reader<'l> {
    fn new(limits: &'l Limits) -> Self {
        Self {
            limits,
            open: Vec::new(),
            imports: Vec::new(),
            exports: Vec::new(),
            core_instances: 0,
        }
    }

    fn read(&mut self, bytes: &[u8]) -> Result<(), ShapeError> {
        for payload in Parser::new(0).parse_all(bytes) {
            self.payload(payload?)?;
        }
        Ok(())
    }

    fn payload(&mut self, payload: Payload<'_>) -> Result<(), ShapeError> {
        match payload {
            Payload::Version { encoding, .. } => self.enter(encoding)?,
            Payload::End(_) => {
                self.open.pop();
            }
            Payload::ComponentImportSection(imports) if self.open.len() == 1 => {
                for import in imports {
                    let import = import?;
                    // A name for a type of an imported interface imports nothing itself.
                    if !matches!(import.ty, ComponentTypeRef::Type(TypeBounds::Eq(_))) {
                        self.imports.push(import.name.name.to_owned());
                    }
                }
            }
            Payload::ComponentExportSection(exports) if self.open.len() == 1 => {
                for export in exports {
                    self.exports.push(export?.name.name.to_owned());
                }
            }
            Payload::InstanceSection(instances) => {
                for instance in instances {
                    if matches!(instance?, Instance::Instantiate { .. }) {
                        self.core_instances += 1;
                    }
                }
            }
            other => return self.core(other),
        }
        Ok(())
    }

    fn enter(&mut self, encoding: Encoding) -> Result<(), ShapeError> {
        if self.open.is_empty() && encoding != Encoding::Component {
            return Err(ShapeError::Over(
                "this is not a WebAssembly component".into(),
            ));
        }
        self.open.push(OpenModule::default());
        Ok(())
    }

    /// Checks the sections of core modules.
    fn core(&mut self, payload: Payload<'_>) -> Result<(), ShapeError> {
        let Some(open) = self.open.last_mut() else {
            return Ok(());
        };

        match payload {
            Payload::TypeSection(types) => {
                for kind in types.into_iter_err_on_gc_types() {
                    open.parameters.push(kind?.params().len() as u64);
                }
            }
            Payload::FunctionSection(functions) => {
                for function in functions {
                    open.functions.push(function?);
                }
            }
            Payload::ImportSection(imports) => {
                for import in imports.into_imports() {
                    if let TypeRef::Memory(memory) = import?.ty {
                        check_memory(memory.initial, self.limits)?;
                    }
                }
            }
            Payload::MemorySection(memories) => {
                for memory in memories {
                    check_memory(memory?.initial, self.limits)?;
                }
            }
            Payload::TableSection(tables) => {
                for table in tables {
                    check_table(table?.ty.initial, self.limits)?;
                }
            }
            Payload::CodeSectionEntry(body) => {
                let function = open.functions.get(open.bodies).copied();
                let parameters = function
                    .and_then(|kind| open.parameters.get(kind as usize))
                    .copied();
                open.bodies += 1;
                check_function(&body, open.bodies, parameters.unwrap_or(0), self.limits)?;
            }
            _ => {}
        }
        Ok(())
    }
}

fn check_memory(pages: u64, limits: &Limits) -> Result<(), ShapeError> {
    if pages.saturating_mul(PAGE_BYTES) <= limits.memory_bytes_max as u64 {
        return Ok(());
    }
    Err(ShapeError::Over(format!(
        "a memory has an initial size of {pages} pages; the limit is {} MiB",
        limits.memory_bytes_max >> 20
    )))
}

fn check_table(elements: u64, limits: &Limits) -> Result<(), ShapeError> {
    if elements <= limits.table_elements_max as u64 {
        return Ok(());
    }
    Err(ShapeError::Over(format!(
        "a table has an initial size of {elements} elements; the limit is {}",
        limits.table_elements_max
    )))
}

/// Where control flow joins, the compiler may have to keep a value for each local. So its memory
/// grows with the product of locals and branches.
fn check_function(
    body: &FunctionBody<'_>,
    number: usize,
    parameters: u64,
    limits: &Limits,
) -> Result<(), ShapeError> {
    let mut locals = parameters;
    for group in body.get_locals_reader()? {
        locals = locals.saturating_add(u64::from(group?.0));
    }

    let mut branches: u64 = 0;
    for operator in body.get_operators_reader()? {
        branches += match operator? {
            Operator::Block { .. }
            | Operator::Loop { .. }
            | Operator::If { .. }
            | Operator::Else
            | Operator::Br { .. }
            | Operator::BrIf { .. } => 1,
            Operator::BrTable { targets } => u64::from(targets.len()) + 1,
            _ => 0,
        };
    }

    if locals.saturating_mul(branches) <= limits.function_flow_max {
        return Ok(());
    }
    Err(ShapeError::Over(format!(
        "function body {number} of a core module has {locals} locals and {branches} branches, \
         whose product exceeds {}: split the function, or optimise it (`wasm-opt -O`)",
        limits.function_flow_max
    )))
}
