"""A node reboots when its agents ask for that, and only then."""

import os
import subprocess

import pytest
import trio
import trio.testing

from k8slite.kubelet.cleanup import cleanup, leftovers
from k8slite.kubelet.host.isolated import IsolatedHost
from k8slite.kubelet.host.reboot_requests import COMMAND, FIFO
from k8slite.kubelet.runtime.local.records import start_time, write_json
from tests.waiting import eventually


@pytest.mark.parametrize(
    ("command", "request_"),
    [
        ("reboot", "0"),
        ("reboot -f", "0"),
        ("systemctl reboot", "0"),
        ("systemctl --no-block start reboot.target", "0"),
        ("shutdown -r now for an update", "0"),
        ("shutdown -r +0", "0"),
        ("shutdown -r", "60"),
        ("shutdown --reboot +08", "480"),
        ("shutdown -c", "cancel"),
        ("reboot --help", ""),
        ("reboot --poweroff", ""),
        ("shutdown now", ""),
        ("shutdown -r soon", ""),
        ("shutdown -k -r now", ""),
        ("systemctl", ""),
        ("systemctl status reboot", ""),
        ("systemctl restart kubelet", ""),
        ("systemctl reboot --dry-run", ""),
    ],
)
def test_a_command_asks_for_a_reboot_only_if_systemds_would(tmp_path, command, request_):
    name, *words = command.split()
    fifo = tmp_path / "fifo"
    os.mkfifo(fifo)
    (tmp_path / name).write_text(COMMAND.replace(FIFO, str(fifo)))
    with open(os.open(fifo, os.O_RDONLY | os.O_NONBLOCK)) as requests:
        done = subprocess.run(["sh", tmp_path / name, *words], capture_output=True, check=False)
        assert requests.read().strip() == request_
    assert (done.returncode, b"can only reboot" in done.stderr) == (not request_, not request_)


async def test_a_boot_and_its_end_can_be_seen_from_another_pid_namespace(tmp_path):
    host = IsolatedHost(tmp_path, "one")
    record = tmp_path / "runtime/init.json"
    record.parent.mkdir()
    write_json(record, {"pid": 2**22 + 1, "start": 7, "mounts": "[]"})  # an unused PID
    assert (host.live_boot(), host.is_recorded_as_running()) == (7, True)
    init = await trio.lowlevel.open_process(["cat"], stdin=subprocess.PIPE)
    write_json(record, {"pid": init.pid, "start": start_time(init.pid)})

    async def end():
        await trio.testing.wait_all_tasks_blocked()
        await init.stdin.aclose()

    async with trio.open_nursery() as nursery:
        nursery.start_soon(end)
        with pytest.raises(OSError, match="has ended"):
            await host.fail_when_down()
    await init.wait()
    assert host.live_boot() is None


@pytest.mark.root
@pytest.mark.machine
@pytest.mark.slow
@pytest.mark.tool("nsenter")
@pytest.mark.parametrize("script", ["kill -39 1", "shutdown -r +5 && /bin/systemctl reboot"])
def test_process_1_ends_on_request(tmp_path, script):
    host = IsolatedHost(tmp_path, "one")
    # The guard keeps the request from the machine, should the host ever lack its own processes.
    guard = f'[ "$(readlink /proc/1/ns/pid)" != "{os.readlink("/proc/self/ns/pid")}" ]'
    guard += f" && grep -q {FIFO} /bin/systemctl /sbin/shutdown"

    def run(text):
        command = [*host.command("sh"), "-c", f"PATH=$PATH:/sbin; {guard} && {text}"]
        return subprocess.run(command, check=False).returncode

    try:
        host.boot()
        eventually(lambda: run("grep -q . /proc/1/task/1/children") == 0)
        orphan = "pid=$(sh -c 'sleep 0.1 > /dev/null & echo $!')"
        assert run(f'{orphan}; timeout 60 sh -c "while [ -e /proc/$pid ]; do sleep 0.1; done"') == 0
        run(script)
        eventually(lambda: not host.is_running())
    finally:
        cleanup(tmp_path)
    assert leftovers(tmp_path) == []
