//! The `--output` flag of the commands that do not contact a broker.

use clap::Args;
use millrace_cli::output::{Output, OutputForm};

#[derive(Debug, Clone, Copy, Args)]
pub(crate) struct OutputArg {
    /// Output format
    #[arg(
        long,
        value_name = "FORM",
        value_enum,
        env = "MILLRACE_OUTPUT",
        default_value = "table"
    )]
    output: OutputForm,
}

impl From<OutputArg> for Output {
    fn from(flag: OutputArg) -> Self {
        Self::new(flag.output)
    }
}
