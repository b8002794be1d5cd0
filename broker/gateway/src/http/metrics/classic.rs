//! Converts OpenMetrics text, the only format that prometheus-client writes, to the Prometheus text
//! format 0.0.4.

/// Converts `openmetrics` to the format 0.0.4, in which a counter family's name ends in `_total`,
/// and there are no `# UNIT` and `# EOF` lines. Exemplars, timestamps and `_created` samples are
/// not handled, because no metric of this process has them.
pub fn text(openmetrics: &str) -> String {
    let mut text = String::with_capacity(openmetrics.len());
    // The `# HELP` line is held back until the `# TYPE` line determines the family's name.
    let mut help = "";
    for line in openmetrics.lines() {
        if let Some(rest) = line.strip_prefix("# HELP ") {
            help = rest.split_once(' ').map_or("", |(_, help)| help);
        } else if let Some((name, kind)) = family(line) {
            let (suffix, kind) = match kind {
                "counter" => ("_total", kind),
                "info" => ("_info", "gauge"),
                "unknown" => ("", "untyped"),
                _ => ("", kind),
            };
            for part in ["# HELP ", name, suffix, " ", help] {
                text.push_str(part);
            }
            for part in ["\n# TYPE ", name, suffix, " ", kind, "\n"] {
                text.push_str(part);
            }
        } else if !line.starts_with("# ") {
            text.push_str(line);
            text.push('\n');
        }
    }
    text
}

/// Parses a `# TYPE` line into the family's name and type.
fn family(line: &str) -> Option<(&str, &str)> {
    line.strip_prefix("# TYPE ")?.split_once(' ')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn families_have_the_names_and_types_of_the_format() {
        let openmetrics = "# HELP a_seconds Time.\n# TYPE a_seconds counter\n# UNIT a_seconds seconds\n\
                    a_seconds_total{x=\"# TYPE\"} 1.5\n# HELP b A gauge.\n# TYPE b gauge\nb 2\n\
                    # HELP c A histogram.\n# TYPE c histogram\nc_sum 1.0\nc_count 1\nc_bucket{le=\"+Inf\"} 1\n\
                    # HELP d Build.\n# TYPE d info\nd_info{v=\"1\"} 1\n\
                    # HELP e Any.\n# TYPE e unknown\ne 1\n# EOF\n";
        let classic = "# HELP a_seconds_total Time.\n# TYPE a_seconds_total counter\n\
                       a_seconds_total{x=\"# TYPE\"} 1.5\n# HELP b A gauge.\n# TYPE b gauge\nb 2\n\
                       # HELP c A histogram.\n# TYPE c histogram\nc_sum 1.0\nc_count 1\nc_bucket{le=\"+Inf\"} 1\n\
                       # HELP d_info Build.\n# TYPE d_info gauge\nd_info{v=\"1\"} 1\n\
                       # HELP e Any.\n# TYPE e untyped\ne 1\n";
        assert_eq!(text(openmetrics), classic);
    }
}
