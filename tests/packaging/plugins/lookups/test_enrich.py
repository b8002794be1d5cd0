"""The harness gives the results that the sandbox gives for the plugin in C."""

from pathlib import Path

from enrich import Enrich
from millrace_plugin.testing import case_tests

EnrichCases = case_tests(Enrich, Path(__file__).with_name("cases.json"))
