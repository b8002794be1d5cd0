"""The files in the build folder by which the author's Python and the sandbox's communicate."""

DECLARATIONS_FILE = "declarations.json"
"""The result of `dependencies.declarations`."""

INPUTS_FILE = "inputs.txt"
"""What the sandbox's interpreter has read."""

WARNINGS_FILE = "warnings.txt"

FAILURE_FILE = "failure.txt"
"""Why the plugin cannot be imported. It exists only if the sandbox is the cause."""
