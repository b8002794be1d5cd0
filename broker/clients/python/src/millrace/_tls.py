"""The TLS settings of a client, which follow their files."""

import os
import ssl

from ._errors import CertificateError
from ._log import warn
from ._loop import monotonic

LOOK_INTERVAL_SECONDS = 1


class Tls:
    def __init__(self, ca: str | None, cert: str | None, key: str | None) -> None:
        if key and not cert:
            raise CertificateError("`key` needs `cert`, the certificate that belongs to it")
        self._ca, self._cert, self._key = ca, cert, key
        self.has_cert = bool(cert)
        self._versions, self._looked = self._stat(), monotonic()
        self._context = self._load(None)

    def context(self, *, look_now: bool = False) -> ssl.SSLContext:
        """A new object whenever a file has changed."""
        now = monotonic()
        if look_now or now >= self._looked + LOOK_INTERVAL_SECONDS:
            self._looked = now
            if (versions := self._stat()) != self._versions:
                try:
                    # With a password, OpenSSL does not ask for one on the terminal.
                    self._context, self._versions = self._load(""), versions
                except CertificateError as error:
                    warn("keeping the previous certificates", error)
        return self._context

    def _stat(self) -> list[tuple[int, int, int]]:
        try:
            files = [os.stat(it) for it in (self._ca, self._cert, self._key) if it]
        except OSError:
            return []
        return [(it.st_ino, it.st_ctime_ns, it.st_size) for it in files]

    def _load(self, password: str | None) -> ssl.SSLContext:
        try:
            context = ssl.create_default_context(cafile=self._ca)
            if self._cert:
                context.load_cert_chain(self._cert, self._key, password)
        except OSError as error:
            files = {"ca": self._ca, "cert": self._cert, "key": self._key}
            names = " or ".join(f"{name}={file!r}" for name, file in files.items() if file)
            raise CertificateError(f"cannot load {names}: {error}") from None
        context.set_alpn_protocols(["http/1.1"])
        return context
