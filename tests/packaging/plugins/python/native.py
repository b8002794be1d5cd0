"""Imports packages with native code, but only at an event."""

from millrace_plugin import Description, Transform


class Native(Transform):
    description = Description("native", "1.0.0", "Uses packages that cannot run.")

    def transform(self, event):
        import celpy  # noqa: F401
        import cryptography.fernet  # noqa: F401
        import jsonschema  # noqa: F401
        import numpy  # noqa: F401
        from lxml import etree  # noqa: F401
        from pydantic import BaseModel  # noqa: F401

        return []
