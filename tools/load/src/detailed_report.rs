//! A report of `thalweg bench`, with the statistics that only one benchmark has.

use serde_json::{Value, json};
use thalweg_cli_common::error::CliError;
use thalweg_cli_common::global::{Global, OutputFormat};
use thalweg_cli_common::output::{print_json, print_line};
use thalweg_cli_records::bench::report::Report;

/// Statistics by name, in the order of the output.
pub type Details = Vec<(&'static str, f64)>;

/// The result of one benchmark.
pub struct DetailedReport {
    pub report: Report,
    pub details: Details,
}

impl DetailedReport {
    /// Converts the result to one flat JSON object.
    pub fn json(&self) -> Value {
        let mut object = self.report.json();
        for (name, value) in &self.details {
            object[*name] = json!(value);
        }
        object
    }

    /// Prints the result.
    pub fn print(&self, global: &Global) -> Result<(), CliError> {
        if global.output == OutputFormat::Json {
            return print_json(&self.json());
        }
        self.report.print(global)?;
        self.details.iter().try_for_each(|(name, value)| print_line(&format!("  {name}: {value:.2}")))
    }
}
