"""A client and an informer from the standard library, for operators that start in milliseconds."""

import http.client
import json
import os
import queue
import ssl
import threading
import time
from base64 import b64decode

WIDGETS = "/apis/example.com/v1/namespaces/default/widgets"
CONFIGMAPS = "/api/v1/namespaces/default/configmaps"

with open(os.environ["KUBECONFIG"]) as file:
    _config = json.load(file)
_cluster, _user = _config["clusters"][0]["cluster"], _config["users"][0]["user"]
_tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
_tls.load_verify_locations(cadata=b64decode(_cluster["certificate-authority-data"]).decode())


class Failed(Exception):
    """A request has failed. The code is 0 if there was no answer."""

    def __init__(self, code):
        super().__init__(code)
        self.code = code


def _send(method, path, body=None):
    kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
    headers = {"Authorization": f"Bearer {_user['token']}", "Content-Type": kind}
    address = _cluster["server"].removeprefix("https://")
    connection = http.client.HTTPSConnection(address, context=_tls)
    connection.request(method, path, None if body is None else json.dumps(body), headers)
    return connection.getresponse()


def call(method, path, body=None, *, allow=()):
    """The answer, or None for a status in `allow`. Raises Failed."""
    try:
        response = _send(method, path, body)
        answer = json.load(response)
    except (OSError, http.client.HTTPException) as error:
        raise Failed(0) from error
    if response.status in allow:
        return None
    if response.status >= 300:
        raise Failed(response.status)
    return answer


class Informer:
    """Lists and watches forever. `tell` gets the type of each event, or LISTED, and its object."""

    def __init__(self, path, tell, version=""):
        self.objects = {}
        self.synced = threading.Event()
        self._path, self._tell, self._version = path, tell, version
        threading.Thread(target=self._run, daemon=True).start()

    def _run(self):
        while True:
            try:
                self._watch(self._list())
            except (Failed, OSError, http.client.HTTPException, ValueError):
                time.sleep(0.1)

    def _list(self):
        listed = call("GET", f"{self._path}?resourceVersion={self._version}")
        before, self.objects = self.objects, {o["metadata"]["name"]: o for o in listed["items"]}
        self._version = ""  # only the first list may be old
        self.synced.set()
        for obj in {**before, **self.objects}.values():
            self._tell("LISTED", obj)
        return listed["metadata"]["resourceVersion"]

    def _watch(self, version):
        for line in _send("GET", f"{self._path}?watch=true&resourceVersion={version}"):
            event = json.loads(line)
            if event.get("type") not in ("ADDED", "MODIFIED", "DELETED"):
                return
            obj = event["object"]
            self.objects[obj["metadata"]["name"]] = obj
            if event["type"] == "DELETED":
                del self.objects[obj["metadata"]["name"]]
            self._tell(event["type"], obj)


def work(reconcile, *, retry=True):
    """Call `reconcile` with each Widget after its events, and again after a failure. Forever."""
    names = queue.Queue()
    widgets = Informer(WIDGETS, lambda _, obj: names.put(obj["metadata"]["name"]))
    serve(names, widgets, reconcile, retry=retry)


def serve(names, widgets, reconcile, *, retry=True):
    while True:
        name = names.get()
        try:
            if widget := widgets.objects.get(name):
                reconcile(widget)
        except Failed as error:
            print(f"reconciling {name} failed with {error.code}", flush=True)
            if retry:
                threading.Timer(0.2, names.put, [name]).start()


def child_of(widget, *, owned=True, **metadata):
    """The ConfigMap that a Widget asks for."""
    name, uid = widget["metadata"]["name"], widget["metadata"]["uid"]
    owner = {"apiVersion": "example.com/v1", "kind": "Widget", "name": name, "uid": uid}
    metadata = {"labels": {"widget": name}, **(metadata or {"name": name})}
    if owned:
        metadata["ownerReferences"] = [owner]
    return {"metadata": metadata, "data": dict(widget["spec"])}


def ensure(child):
    """Create a ConfigMap, or bring its data and owners up to date."""
    path = f"{CONFIGMAPS}/{child['metadata']['name']}"
    found = call("GET", path, allow=[404])
    owners = child["metadata"].get("ownerReferences")
    if found is None:
        call("POST", CONFIGMAPS, child)
    elif (found.get("data"), found["metadata"].get("ownerReferences")) != (child["data"], owners):
        call("PATCH", path, child)


def set_finalizer(widget, present):
    """Add or remove ours, on condition that the Widget is as we have seen it."""
    metadata, ours = widget["metadata"], "example.com/cleanup"
    if (ours in metadata.get("finalizers", [])) != present:
        others = [each for each in metadata.get("finalizers", []) if each != ours]
        finalizers = [*others, ours] if present else others
        patch = {"finalizers": finalizers, "resourceVersion": metadata["resourceVersion"]}
        call("PATCH", f"{WIDGETS}/{metadata['name']}", {"metadata": patch}, allow=[404])
