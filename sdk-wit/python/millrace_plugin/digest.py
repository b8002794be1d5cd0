"""Marks a component with a digest of its sources.

Two builds of the same sources differ, because a component is a snapshot of an interpreter's memory.
`millrace.yaml` therefore takes the plugin's version from this digest.
"""

from hashlib import sha256
from importlib.metadata import version
from pathlib import Path

from .exchange import INPUTS_FILE

SECTION_NAME = b"millrace-source-digest"

BUILD_SCRIPT = Path(__file__).with_name("__main__.py")
"""It holds the build options."""


def source_digest(build_folder: Path) -> str:
    """Returns the SHA-256 of all that went into a finished build, in hexadecimal."""
    wit_files = sorted(build_folder.glob("wit/**/*.wit"))
    parts = [
        version("componentize-py").encode(),
        BUILD_SCRIPT.read_bytes(),
        (build_folder / INPUTS_FILE).read_bytes(),
        *(file.read_bytes() for file in wit_files),
    ]

    # Hashing each part keeps the boundaries between them.
    return sha256(b"".join(sha256(part).digest() for part in parts)).hexdigest()


def custom_section(digest: str) -> bytes:
    """Returns the WebAssembly section to append to the component."""
    # Both lengths are below 128, so each is one byte in LEB128.
    content = bytes([len(SECTION_NAME)]) + SECTION_NAME + digest.encode()
    return bytes([0, len(content)]) + content
