"""Uses popular packages, all imported late."""

from millrace_plugin import Description, Output, Transform


class Packages(Transform):
    description = Description("packages", "1.0.0", "Uses packages of PyPI.")

    def transform(self, event):
        import jmespath
        from dateutil import parser

        data = {"jmespath": jmespath.search("a[1]", {"a": [1, 2]})}
        return [Output(data, {"time": parser.parse("3 March 2026 10:00 UTC"), "n": 5})]
