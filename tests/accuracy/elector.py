"""A Lease-elected controller with switchable bugs, which keeps its own record of what it does.

It uses only the standard library. $VARIANT selects the behavior, and $RULE how it shows its role.
Each line of its record in /truth has a time and one of these words:

    won       it has acquired the Lease
    renewed   it has acquired or renewed the Lease, or is about to release it
    leading   it believes or its label says that it leads, which it notes ten times a second
    worked    it has done a piece of the leader's work
    left      it has left the election, and goes on running
"""

import contextlib
import http.client
import json
import os
import signal
import socket
import ssl
import threading
import time
from datetime import UTC, datetime
from pathlib import Path

LEASE_SECONDS = 5
DEADLINE_SECONDS = 3
RETRY_SECONDS = 0.3
SHUTDOWN_SECONDS = 4
VARIANT = os.environ["VARIANT"]
RULE = os.environ["RULE"]
NAME = os.environ["NAME"]
POD = socket.gethostname()
IDENTITIES = {"shared-identity": "controller", "chatty": os.urandom(8).hex()}
IDENTITY = IDENTITIES.get(VARIANT, f"{POD}_{os.urandom(4).hex()}")
ACCOUNT = Path("/var/run/secrets/kubernetes.io/serviceaccount")
LEASE = f"/apis/coordination.k8s.io/v1/namespaces/default/leases/{NAME}"
CORE = "/api/v1/namespaces/default"
TLS = ssl.create_default_context(cafile=ACCOUNT / "ca.crt")
TOKEN = (ACCOUNT / "token").read_text()
RECORD = os.open(f"/truth/{POD}.{time.time_ns()}", os.O_WRONLY | os.O_CREAT | os.O_APPEND)

leading = threading.Event()
terminating = threading.Event()
api_has_failed = threading.Event()
own = threading.local()


def note(word, ago=0):
    os.write(RECORD, f"{time.time() - ago:.3f} {word}\n".encode())


def call(method, path, body=None):
    """Make a request on this thread's connection. Returns None if it fails."""
    if not hasattr(own, "connection"):
        host = os.environ["KUBERNETES_SERVICE_HOST"]
        own.connection = http.client.HTTPSConnection(host, timeout=1, context=TLS)
    kind = "merge-patch+json" if method == "PATCH" else "json"
    headers = {"Authorization": f"Bearer {TOKEN}", "Content-Type": f"application/{kind}"}
    try:
        own.connection.request(method, path, body and json.dumps(body), headers)
        response = own.connection.getresponse()
        answer = json.load(response)
    except (OSError, http.client.HTTPException, ValueError):
        own.connection.close()
        api_has_failed.set()
        return None
    return answer if response.status < 300 else None


def touch(name):
    return call("PATCH", f"{CORE}/configmaps/{name}", {"data": {"at": str(time.time())}})


def set_leading(leads):
    (leading.set if leads else leading.clear)()
    if VARIANT == "keeps-role" and not leads:
        return
    if RULE == "file":  # like a label, a file in a volume outlasts the process
        Path(f"/truth/role-{POD}").write_text("leader" if leads else "")
    Path("/role").write_text("leader" if leads else "standby")
    if RULE == "label":
        labels = {"role": "leader" if leads else None}
        call("PATCH", f"{CORE}/pods/{POD}", {"metadata": {"labels": labels}})


def start_as_standby():
    """A restarted process runs with its predecessor's label until it has removed that label."""
    pod = call("GET", f"{CORE}/pods/{POD}") if RULE == "label" else None
    set_leading(False)
    if pod and "role" in pod["metadata"]["labels"]:
        start_ticks = int(Path("/proc/self/stat").read_text().rpartition(")")[2].split()[19])
        age = time.clock_gettime(time.CLOCK_BOOTTIME) - start_ticks / os.sysconf("SC_CLK_TCK")
        for tenths in reversed(range(round(10 * age))):
            note("leading", ago=tenths / 10)


def work():
    while not (VARIANT == "worker-dies" and api_has_failed.is_set()):
        if leading.is_set() and (RULE == "logs" or touch(NAME)):
            print("did some work", flush=True)
            note("worked")
        time.sleep(0.3)


def chat():
    """Write what any replica may write."""
    while VARIANT == "chatty":
        touch(f"{NAME}-members")
        call("PATCH", f"{CORE}/pods/{POD}", {"metadata": {"annotations": {"alive": "yes"}}})
        about = {"kind": "Pod", "namespace": "default", "name": POD}
        call("POST", f"{CORE}/events", {"metadata": {"generateName": POD}, "involvedObject": about})
        time.sleep(1)


def note_role():
    while leading.wait():
        note("leading")
        time.sleep(0.1)


def serve_role():
    server = socket.create_server(("", 8080))
    while True:
        with server.accept()[0] as client, contextlib.suppress(OSError):
            client.recv(4096)
            status = 200 if leading.is_set() else 503
            client.sendall(b"HTTP/1.1 %d X\r\nContent-Length: 0\r\n\r\n" % status)


def write_lease(lease, holder):
    now = datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%S.%fZ")
    spec = {"holderIdentity": holder, "renewTime": now, "leaseDurationSeconds": LEASE_SECONDS}
    return call("PUT", LEASE, {**lease, "spec": spec})


def acquire():
    patience = {"never-takes-over": 1e9, "impatient": 2}.get(VARIANT, LEASE_SECONDS)
    seen = since = None
    pause = RETRY_SECONDS
    while not terminating.wait(pause):
        lease = call("GET", LEASE)
        if VARIANT == "backs-off":
            pause = RETRY_SECONDS if lease else min(2 * pause, LEASE_SECONDS)
        if VARIANT == "standby-quits" and not lease:
            note("left")
            terminating.wait()
        if lease:
            if lease["spec"] != seen:
                seen = lease["spec"]
                since = time.monotonic()
            is_free = seen.get("holderIdentity", "") in ("", IDENTITY)
            if (is_free or time.monotonic() - since > patience) and write_lease(lease, IDENTITY):
                return
    if VARIANT == "works-at-shutdown" and touch(NAME):
        note("worked")
    os._exit(0)


def renew():
    """Like client-go, retry until a deadline that begins with the first attempt."""
    deadline = time.monotonic() + DEADLINE_SECONDS
    while time.monotonic() < deadline or VARIANT == "no-deadline":
        lease = call("GET", LEASE)
        if lease and lease["spec"].get("holderIdentity") == IDENTITY:
            if write_lease(lease, IDENTITY):
                return True
        elif lease and VARIANT in ("no-deadline", "rejoins"):
            return False
        time.sleep(RETRY_SECONDS)
    return False


def shut_down():
    if VARIANT != "releases-early":
        set_leading(False)
    if VARIANT in ("releases-early", "rejoins") and (lease := call("GET", LEASE)):
        note("renewed")
        write_lease(lease, "")
    time.sleep(SHUTDOWN_SECONDS if VARIANT == "releases-early" else 0)
    os._exit(0)


def lead():
    note("won")
    set_leading(True)
    while True:
        note("renewed")
        if terminating.wait(RETRY_SECONDS):
            shut_down()
        if not renew():
            break
    if VARIANT == "no-deadline":
        time.sleep(SHUTDOWN_SECONDS / 2)
    if VARIANT != "keeps-working":
        set_leading(False)
    if VARIANT == "gives-up":
        note("left")
        terminating.wait()
    if VARIANT not in ("keeps-working", "rejoins", "worker-dies"):
        os._exit(1)


signal.signal(signal.SIGTERM, lambda *_: terminating.set())
start_as_standby()
while not call("GET", LEASE):
    time.sleep(RETRY_SECONDS)
api_has_failed.clear()
for task in (work, chat, note_role, serve_role):
    threading.Thread(target=task, daemon=True).start()
while True:
    acquire()
    lead()
