"""Client certificates, against a broker that the test starts from `MILLRACE_BIN`."""

import os
import subprocess
import tempfile
import unittest
import uuid
from pathlib import Path

import millrace


class Certificates(unittest.TestCase):
    def test_a_refused_certificate_leaves_no_request_in_doubt(self):
        program, folder = os.environ["MILLRACE_BIN"], tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        files = Path(folder.name)
        for authority in ("users", "others"):
            command = [program, "cert", "user", files / authority, "ann"]
            subprocess.run(command, check=True, capture_output=True)
        (files / "tokens").touch(0o600)
        (files / "tokens").write_text(uuid.uuid4().hex * 2)
        command = [program, "serve", "--data", "data", "--operator-tokens", "tokens"]
        command += ["--listen", "127.0.0.1:0", "--peer-listen", "127.0.0.1:0"]
        command += ["--tls-self-signed", "--client-ca", "users/ca.pem"]
        broker = subprocess.Popen(command, cwd=files, stdout=subprocess.PIPE, text=True)
        self.addCleanup(broker.communicate)
        self.addCleanup(broker.kill)
        url, ca = broker.stdout.readline().split()[-1], files / "data/tls/certificate.pem"
        with millrace.Client(url, ca=ca, cert=files / "others/user-ann.pem") as client:
            for _ in range(20):
                with self.assertRaises(millrace.CertificateError):
                    client.queue("q").send("one").result()
