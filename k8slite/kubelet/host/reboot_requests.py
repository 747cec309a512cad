"""The shell scripts by which an isolated host takes requests to reboot.

Process 1 reboots the node by ending. The node's `reboot`, `shutdown` and `systemctl` ask it through
a FIFO. They send no signal, since process 1 may be the machine's in the caller's PID namespace.
"""

from __future__ import annotations

from pathlib import Path
from typing import Final

FIFO: Final = "/run/k8slite-reboot"
"""Each line is the number of seconds until the reboot, or `cancel`. It replaces earlier lines."""
SIGNALS: Final = (2, 15, 39, 40, 49, 50)
"""Ctrl-Alt-Del, busybox's `reboot`, and systemd's SIGRTMIN+5, +6, +15 and +16."""
COMMANDS: Final = ("/bin/systemctl", "/sbin/reboot", "/sbin/shutdown")

INIT: Final = f"""\
trap 'sleep 1; exit' {" ".join(map(str, SIGNALS))}
exec 3<&0
while :; do
    while read -r seconds; do
        kill $timer; timer=
        [ "$seconds" = cancel ] || {{ sleep "$seconds" && kill -39 $$ & timer=$!; }}
    done <&3 &
    wait $!
done
"""
"""Process 1, whose input is the FIFO. `wait` also reaps orphans. The last second lets the
requester exit normally."""

COMMAND: Final = f"""\
#!/bin/sh
name=${{0##*/}}
asked="$name $*"
refuse() {{
    echo "$asked: this k8slite node has no systemd, and can only reboot" >&2
    exit 1
}}
seconds_until() {{
    case $1 in
    now) echo 0 ;;
    [0-9]:[0-5][0-9] | [0-2][0-9]:[0-5][0-9])
        echo $((($(date -d "$1" +%s) - $(date +%s) + 86400) % 86400)) ;;
    *) expr "${{1#+}}" '*' 60 2> /dev/null ;;
    esac
}}
verb= operand= request=
for word; do
    case $name:$word in
    shutdown:-r | shutdown:--reboot) verb=reboot ;;
    shutdown:-c) verb=cancel ;;
    shutdown:-rf | shutdown:-fr) verb=reboot ;;
    *:-[fiqnd] | *:-ff | *:--force | *:--quiet | *:--no-wall | *:--no-block | *:--reboot) ;;
    *:--no-ask-password | *:--ignore-inhibitors | *:--check-inhibitors=* | *:--message=*) ;;
    *:-*) refuse ;;
    systemctl:*) verb=${{verb:+$verb }}$word ;;
    *) operand=${{operand:-$word}} ;;
    esac
done
case $name:$verb in
reboot: | systemctl:reboot | systemctl:kexec) request=0 ;;
"systemctl:start reboot.target" | "systemctl:isolate reboot.target") request=0 ;;
shutdown:reboot) request=$(seconds_until "${{operand:-+1}}") ;;
shutdown:cancel) request=cancel ;;
esac
[ -n "$request" ] && [ -p {FIFO} ] || refuse
echo "$request" > {FIFO}
"""
"""All of `COMMANDS`. As with systemd, `shutdown -r` without a time waits for a minute."""


def write_commands(top: Path) -> None:
    """Write `COMMANDS` below `top`, at the paths that the machine's links lead to."""
    for command in map(Path, COMMANDS):
        file = top / command.parent.resolve().relative_to("/") / command.name
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(COMMAND)
        file.chmod(0o755)
