"""Operators with one classic mistake each: `python planted.py NAME mistaken|corrected`.

Each keeps a ConfigMap with the spec of a Widget.
"""

import queue
import sys

from api import (
    CONFIGMAPS,
    WIDGETS,
    Informer,
    call,
    child_of,
    ensure,
    serve,
    set_finalizer,
    work,
)


def generated_name(mistaken):
    """It remembers its child in the status, which it may not live to write."""

    def reconcile(cached):
        name = cached["metadata"]["name"]
        widget = call("GET", f"{WIDGETS}/{name}", allow=[404])
        if widget is None:
            return
        child = remembered = widget.get("status", {}).get("child")
        if not child and not mistaken:
            found = call("GET", f"{CONFIGMAPS}?labelSelector=widget={name}")["items"]
            child = found[0]["metadata"]["name"] if found else None
        if child:
            ensure(child_of(widget, name=child))
        else:
            made = call("POST", CONFIGMAPS, child_of(widget, generateName=f"{name}-"))
            child = made["metadata"]["name"]
        if child != remembered:
            call("PATCH", f"{WIDGETS}/{name}/status", {"status": {"child": child}})

    work(reconcile)


def no_precondition(mistaken):
    """It deletes by name what its caches show, and those may be old after a restart."""

    def reconcile(widget):
        name = widget["metadata"]["name"]
        if "deletionTimestamp" not in widget["metadata"]:
            set_finalizer(widget, True)
            ensure(child_of(widget))
        elif child := children.objects.get(name):
            options = {} if mistaken else {"preconditions": {"uid": child["metadata"]["uid"]}}
            call("DELETE", f"{CONFIGMAPS}/{name}", options, allow=[404, 409])
        else:
            set_finalizer(widget, False)

    def tell(_, obj):
        names.put(obj["metadata"]["name"])

    names = queue.Queue()
    widgets, children = Informer(WIDGETS, tell, "0"), Informer(CONFIGMAPS, tell, "0")
    children.synced.wait()
    serve(names, widgets, reconcile)


def edges(mistaken):
    """It updates its child when it hears of a change, and not when it finds a difference."""

    def reconcile(widget):
        name = widget["metadata"]["name"]
        if name in modified or not mistaken:
            ensure(child_of(widget))
        else:
            call("POST", CONFIGMAPS, child_of(widget), allow=[409])

    def tell(event, obj):
        if event == "MODIFIED":
            modified.add(obj["metadata"]["name"])
        names.put(obj["metadata"]["name"])

    names, modified = queue.Queue(), set()
    serve(names, Informer(WIDGETS, tell), reconcile)


def blind_overwrite(mistaken):
    """It writes back what it has read, whatever has happened in between."""

    def reconcile(widget):
        wanted = child_of(widget)
        path = f"{CONFIGMAPS}/{wanted['metadata']['name']}"
        child = call("GET", path, allow=[404])
        if child is None or child["metadata"]["ownerReferences"][0]["uid"] != uid_of(widget):
            ensure(wanted)
        elif child["data"] != wanted["data"]:
            if mistaken:
                del child["metadata"]["resourceVersion"]
            call("PUT", path, {**child, "data": wanted["data"]})

    work(reconcile)


def early_finalizer(mistaken):
    """It lets the Widget go before it has removed a child that no owner takes along."""

    def reconcile(widget):
        if "deletionTimestamp" not in widget["metadata"]:
            set_finalizer(widget, True)
            ensure(child_of(widget, owned=False))
            return
        if mistaken:
            set_finalizer(widget, False)
        call("DELETE", f"{CONFIGMAPS}/{widget['metadata']['name']}", allow=[404])
        if not mistaken:
            set_finalizer(widget, False)

    work(reconcile)


def no_retry(mistaken):
    """It logs an error, and waits for the next event."""
    work(lambda widget: ensure(child_of(widget)), retry=not mistaken)


def uid_of(obj):
    return obj["metadata"]["uid"]


MISTAKES = (generated_name, no_precondition, edges, blind_overwrite, early_finalizer, no_retry)

if __name__ == "__main__":
    operator = {each.__name__: each for each in MISTAKES}[sys.argv[1].replace("-", "_")]
    operator({"mistaken": True, "corrected": False}[sys.argv[2]])
