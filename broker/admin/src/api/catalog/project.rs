//! The header with which a write names the project that it comes from.

use millrace_gateway::http::call::Call;
use millrace_gateway::problem::Failure;

pub(crate) const HEADER: &str = "Millrace-Project";

/// Makes the request's write record its project, if it names one.
pub(crate) fn enter(call: &mut Call) -> Result<(), Failure> {
    let Some(value) = call.head.headers.get(HEADER) else {
        return Ok(());
    };
    let record = value.to_str().unwrap_or_default().parse();
    let invalid = |why| Failure::new("invalid_header", format!("{HEADER}: {why}")).at(HEADER);
    call.service = call.service.for_project(record.map_err(invalid)?)?;
    Ok(())
}
