"""Uses popular packages that are imported late, or set up during the build."""

import langdetect
import user_agents
from millrace_plugin import Description, Output, Transform, Wishes

BROWSER = "Mozilla/5.0 (X11; Linux x86_64; rv:128.0) Gecko/20100101 Firefox/128.0"

langdetect.DetectorFactory.seed = 0
langdetect.detect("This loads the profiles.")


def search():
    import jmespath

    return jmespath.search("a[1]", {"a": [1, 2]})


def parse_date():
    from dateutil import parser

    return parser.parse("3 March 2026 10:00 UTC")


CALLS = {
    "jmespath": search,
    "langdetect": lambda: langdetect.detect("Das ist ein kurzer deutscher Satz."),
    "python-dateutil": parse_date,
    "user-agents": lambda: user_agents.parse(BROWSER).browser.family,
}


class Packages(Transform):
    description = Description("packages", "1.0.0", "Uses packages of PyPI.")
    wishes = Wishes(attributes=["subject"])

    def transform(self, event):
        if subject := event.attributes["subject"]:
            return [Output({"result": CALLS[subject]()})]
        return [Output({"jmespath": search()}, {"time": parse_date(), "n": 5})]
