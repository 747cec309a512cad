"""Starts and stops the launchers with the steps, flags and certificates of controller-runtime.

Those are in its packages `pkg/internal/testing/{controlplane,process,certs}`.
"""

import datetime
import http.client
import ipaddress
import os
import re
import ssl
import subprocess
import time

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from tests.ports import free_port

LIMIT_SECONDS = 60


def certify(path, name, group, issuer=None, *, serving=False, key=None):
    """Write PATH.crt and PATH.key; without an issuer, those of a CA."""
    key = key or ec.generate_private_key(ec.SECP256R1())
    parts = (NameOID.ORGANIZATION_NAME, group), (NameOID.COMMON_NAME, name)
    subject = x509.Name([x509.NameAttribute(*part) for part in parts])
    signer, signing_key = issuer or (subject, key)
    now = datetime.datetime.now(datetime.UTC)
    end = now + datetime.timedelta(days=7)
    builder = x509.CertificateBuilder(signer, subject, key.public_key(), 1, now, end)
    builder = builder.add_extension(x509.BasicConstraints(issuer is None, None), critical=True)
    if issuer:
        use = ExtendedKeyUsageOID.SERVER_AUTH if serving else ExtendedKeyUsageOID.CLIENT_AUTH
        builder = builder.add_extension(x509.ExtendedKeyUsage([use]), critical=False)
    if serving:
        names = [x509.DNSName(name), x509.IPAddress(ipaddress.ip_address("127.0.0.1"))]
        builder = builder.add_extension(x509.SubjectAlternativeName(names), critical=False)
    pem = serialization.Encoding.PEM
    certificate = builder.sign(signing_key, hashes.SHA256())
    path.with_suffix(".crt").write_bytes(certificate.public_bytes(pem))
    private = key.private_bytes(
        pem, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )
    path.with_suffix(".key").write_bytes(private)
    return subject, key


class ControlPlane:
    def __init__(self, assets, directory):
        self.assets, self.directory = assets, directory
        self.etcd_port, self.port = free_port(), free_port()
        self.processes = {}
        ca = certify(directory / "ca", "envtest-environment", "envtest")
        certify(directory / "apiserver", "localhost", "envtest", ca, serving=True)
        signer = rsa.generate_private_key(65537, 2048)
        certify(directory / "sa-signer", "envtest-environment", "envtest", key=signer)
        users = certify(directory / "client-cert-auth-ca", "envtest-environment", "envtest")
        certify(directory / "admin", "admin", "system:masters", users)
        certify(directory / "guest", "guest", "guests", users)

    def start_etcd(self):
        usage = subprocess.check_output([self.assets / "etcd", "--help"], text=True)
        assert "k8slite envtest --help" in usage  # from the launcher, without Python
        url = f"http://127.0.0.1:{self.etcd_port}"
        flags = [
            f"--advertise-client-urls={url}",
            f"--data-dir={self.directory / 'data'}",
            f"--listen-client-urls={url}",
            "--listen-peer-urls=http://localhost:0",
            "--unsafe-no-fsync=true",
        ]
        self._start("etcd", flags, {})
        self._wait("etcd", http.client.HTTPConnection("127.0.0.1", self.etcd_port), "/health")

    def start_apiserver(self, *more, **variables):
        usage = subprocess.check_output([self.assets / "kube-apiserver", "--help"], text=True)
        assert not re.search(r"(?m)^\s*--insecure-port\b", usage)
        flags = [
            "--allow-privileged=true",
            "--authorization-mode=RBAC",
            "--bind-address=127.0.0.1",
            f"--cert-dir={self.directory}",
            f"--client-ca-file={self.directory}/client-cert-auth-ca.crt",
            "--disable-admission-plugins=ServiceAccount",
            f"--etcd-servers=http://127.0.0.1:{self.etcd_port}",
            f"--secure-port={self.port}",
            f"--service-account-issuer=https://127.0.0.1:{self.port}/",
            f"--service-account-key-file={self.directory}/sa-signer.crt",
            f"--service-account-signing-key-file={self.directory}/sa-signer.key",
            "--service-cluster-ip-range=10.0.0.0/24",
        ]
        self._start("kube-apiserver", [*flags, *more], variables)
        tls = ssl.create_default_context()
        tls.check_hostname, tls.verify_mode = False, ssl.CERT_NONE
        connection = http.client.HTTPSConnection("127.0.0.1", self.port, context=tls)
        self._wait("kube-apiserver", connection, "/healthz")

    def _start(self, name, flags, variables):
        with (self.directory / f"{name}.out").open("w") as output:
            self.processes[name] = subprocess.Popen(
                [self.assets / name, *flags],
                env={**os.environ, **variables},
                stdout=output,
                stderr=output,
            )

    def output(self, name):
        return (self.directory / f"{name}.out").read_text()

    def _wait(self, name, connection, path):
        deadline = time.monotonic() + LIMIT_SECONDS
        while self.processes[name].poll() is None and time.monotonic() < deadline:
            try:
                connection.request("GET", path)
                if connection.getresponse().status == 200:
                    return
            except OSError:
                pass
            finally:
                connection.close()
            time.sleep(0.1)
        raise RuntimeError(f"{name} did not start: {self.output(name)}")

    def stop(self, name):
        process = self.processes.pop(name)
        process.terminate()
        return process.wait(LIMIT_SECONDS)

    def kubectl(self, line, user="admin", stdin=""):
        command = [
            self.assets / "kubectl",
            "--kubeconfig=/dev/null",
            f"--cache-dir={self.directory}/cache",
            f"--server=https://127.0.0.1:{self.port}",
            f"--certificate-authority={self.directory}/ca.crt",
            f"--client-certificate={self.directory}/{user}.crt",
            f"--client-key={self.directory}/{user}.key",
            *line.split(),
        ]
        done = subprocess.run(command, input=stdin, capture_output=True, text=True)
        return (done.stdout + done.stderr).strip()
