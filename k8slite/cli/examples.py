"""The examples in the help of the commands whose descriptions have none."""

from __future__ import annotations

from typing import Final

ARGUMENTS: Final = {
    "start": ("", "--name staging"),
    "stop": ("", "--name staging"),
    "down": ("", "--name staging"),
    "restart": ("raft-leader", "apiserver scheduler"),
    "status": ("", "--watch", "-o json"),
    "list": ("", "-o json"),
    "trash list": ("",),
    "trash discard": ("--all",),
    "chaos scenarios": ("", "leader-kill > my.yaml"),
    "chaos client": ("redis > client.py",),
    "chaos schema": ("> scenario.schema.json",),
    "chaos chaos-mesh": ('--manifest "$(cat slow-web.yaml)"',),
    "chaos list": ("", "-o json"),
    "chaos matrix": ("--fault partition --timings fast",),
    "cloud list": ("",),
    "cloud delete": ("node-2",),
    "cloud restore": ("node-2",),
    "image pull": ("redis:7", "localhost:5000/app:1"),
    "image list": ("", "-o json"),
    "image rm": ("app:1",),
    "proxy cleanup": ("", "node-1"),
    "doctor": ("", "--full"),
    "demo": ("", "--control-planes 5 --report out"),
    "version": ("", "-o json"),
    "bench startup": ("", "--compare kubernetes"),
    "bench api": ("--only create,read", "--compare kubernetes --etcd-members 3"),
    "bench scheduler": ("--nodes 100 --pods 1000",),
    "bench realism": ("--report out",),
}
