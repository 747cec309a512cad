"""A node's disk gets only those files of the machine that all its users can read."""

import tempfile
from pathlib import Path

from k8slite.kubelet.host import install


def test_private_files_are_not_copied_to_a_node(tmp_path):
    with tempfile.TemporaryDirectory(dir="/tmp") as name:  # other users cannot reach `tmp_path`
        certs = Path(name)
        (certs / "private").mkdir(mode=0o700)
        files = {
            "ca.pem": ("certificate", 0o644),
            "owner.pem": ("certificate", 0o600),
            "group.pem": ("certificate", 0o640),
            "careless.pem": ("-----BEGIN EC PRIVATE KEY-----", 0o644),
            "private/inner.pem": ("certificate", 0o644),
        }
        for file, (text, mode) in files.items():
            (certs / file).write_text(text)
            (certs / file).chmod(mode)
        certs.chmod(0o755)
        install._copy(certs, tmp_path / "certs")
        (certs / "link").symlink_to("private/inner.pem")
        install._copy(certs / "link", tmp_path / "link")
    assert [path.name for path in tmp_path.rglob("*")] == ["certs", "ca.pem"]
