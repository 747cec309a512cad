"""Shell scripts for busybox applets that lack commonly used features.

Debian's busybox has no `wget` timeouts (`-T` even crashes), few options of `nc`, and no `printenv`
and the like; its `nslookup` does not find `kubernetes.default`. Busybox's shell prefers its own
applets to files in PATH. So in our copy these applets are renamed, and the scripts call a second,
unmodified copy. Pure.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from typing import Final

ORIGINAL: Final = "lib/busybox"
"""The path of the unmodified copy, below the root."""

SIGNS: Final[Mapping[str, bytes]] = {
    "nc": b"-z",
    "nslookup": b"Usage: nslookup HOST",
    "wget": b"-T SEC",
}
"""If an applet's usage contains this text, it needs no script."""

WGET: Final = """#!/bin/sh
busybox=${0%/*}/../lib/busybox seconds= left=$#
while [ $left -gt 0 ]; do
  word=$1 left=$((left - 1))
  shift
  case $word in
    -T | --timeout) seconds=$1 left=$((left - 1)); shift ;;
    -T*) seconds=${word#-T} ;;
    --timeout=*) seconds=${word#*=} ;;
    -t | --tries) left=$((left - 1)); shift ;;
    -t* | --tries=*) ;;
    *) set -- "$@" "$word" ;;
  esac
done
[ -n "$seconds" ] || exec "$busybox" wget "$@"
"$busybox" timeout -s PIPE "$seconds" "$busybox" wget "$@"  # of which the shell says nothing
status=$?
[ $status -lt 124 ] && exit $status
echo "wget: download timed out" >&2
exit 1
"""
NC: Final = """#!/bin/sh
busybox=${0%/*}/../lib/busybox look= talk= again= left=$#
while [ $left -gt 0 ]; do
  word=$1 left=$((left - 1))
  shift
  case $word in
    -e) set -- "$@" "$word"; while [ $left -gt 0 ]; do
        set -- "$@" "$1"; shift; left=$((left - 1)); done; break ;;
    -[a-z]*)
      case $word in *z*) look=1 ;; esac
      case $word in *v*) talk=1 ;; esac
      case $word in *k*) again=1 ;; esac
      word=$(echo "x$word" | "$busybox" tr -d zvnk)
      [ "$word" = x- ] || set -- "$@" "${word#x}" ;;
    *) set -- "$@" "$word" ;;
  esac
done
[ -z "$look" ] || set -- "$@" -e "$busybox" true
if [ -n "$again" ]; then while "$busybox" nc "$@"; do :; done; exit; fi
[ -n "$look$talk" ] || exec "$busybox" nc "$@"
"$busybox" nc "$@" || exit
[ -z "$look" ] || [ -z "$talk" ] || echo "open" >&2
"""
NSLOOKUP: Final = """#!/bin/sh
busybox=${0%/*}/../lib/busybox name= server= options=
for word; do
  case $word in
    -*) options="$options $word" ;;
    *) if [ -z "$name" ]; then name=$word; else server=$word; fi ;;
  esac
done
dots=$(echo "$name" | "$busybox" tr -cd . | "$busybox" wc -c)
ndots=$("$busybox" sed -n 's/^options.*ndots:\\([0-9]*\\).*/\\1/p' /etc/resolv.conf 2>/dev/null)
case $name in "" | *. | *:* | *.*.*.*[0-9]) dots=99 ;; esac
if [ "$dots" -lt "${ndots:-1}" ]; then
  for domain in $("$busybox" sed -n 's/^search//p' /etc/resolv.conf 2>/dev/null); do
    if found=$("$busybox" nslookup $options "$name.$domain." $server 2>&1); then
      echo "$found"; exit
    fi
  done
fi
exec "$busybox" nslookup "$@"
"""
PRINTENV: Final = """#!/bin/sh
[ $# -gt 0 ] || exec env
lacking=0
for word; do
  case $word in "" | [0-9]* | *[!A-Za-z0-9_]*) lacking=1; continue ;; esac
  eval "[ -n \\"\\${$word+x}\\" ]" || { lacking=1; continue; }
  eval "printf '%s\\\\n' \\"\\$$word\\""
done
exit $lacking
"""
NOHUP: Final = """#!/bin/sh
trap '' HUP
exec "$@"
"""
PGREP: Final = """#!/bin/sh
signal= whole= exact= shown=comm
for word; do
  case $word in
    -f) whole=1 ;;
    -x) exact=1 ;;
    -l | -a) shown=$word ;;
    -*) signal=$word ;;
    *) pattern=$word ;;
  esac
done
[ -z "$exact" ] || pattern="^($pattern)\\$"
status=1
[ -n "$whole" ] && file=cmdline || file=comm
set -- /proc/[0-9]*
# One awk reads all processes, because a fork for each is slow. It also splits lines at NUL bytes.
pids=$(file=$file pattern=$pattern awk 'BEGIN {
  for (i = 1; i < ARGC; i++) {
    path = ARGV[i] "/" ENVIRON["file"]
    name = ""
    while ((getline part < path) > 0) name = name " " part
    close(path)
    if (name != "" && substr(name, 2) ~ ENVIRON["pattern"]) print substr(ARGV[i], 7)
  }
}' "$@")
for pid in $pids; do
  [ "$pid" != $$ ] && [ "$pid" != "$PPID" ] || continue
  status=0
  case ${0##*/} in pkill) kill ${signal:--TERM} "$pid" ;; *) echo "$pid" ;; esac
done
exit $status
"""
SCRIPTS: Final[Mapping[str, str]] = {"nc": NC, "nslookup": NSLOOKUP, "wget": WGET}
"""Scripts that replace applets."""
ADDED: Final[Mapping[str, str]] = {
    "nohup": NOHUP,
    "pgrep": PGREP,
    "pkill": PGREP,
    "printenv": PRINTENV,
}
"""Scripts for applets that busybox may not have."""


def rename(program: bytes, applets: Sequence[str], hidden: Collection[str]) -> bytes | None:
    """Return the program with these applets renamed, or None if its applet table is not found.

    `applets` holds all applets, in order. Busybox uses binary search, so the order must be
    preserved.
    """
    names = [_hidden(name) if name in hidden else name for name in applets]
    old, new = ("\0".join(each).encode() + b"\0" for each in (applets, names))
    if program.count(old) != 1 or names != sorted(set(names)):
        return None
    return program.replace(old, new)


def _hidden(applet: str) -> str:
    return applet[:-1] + chr(ord(applet[-1]) + 1)
