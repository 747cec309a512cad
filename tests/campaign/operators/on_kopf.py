"""A kopf operator that keeps a ConfigMap for each Widget.

MISTAKE=generated-name makes it create the child as kopf's own example of children does, and
MISTAKE=edges makes it hear of a deletion only while it runs.
"""

import os

import api
import kopf

MISTAKE = os.environ.get("MISTAKE", "")
WIDGETS = "example.com", "v1", "widgets"


@kopf.on.create(*WIDGETS, backoff=1)
@kopf.on.update(*WIDGETS, backoff=1)
def reconcile(body, name, reason, **_):
    if MISTAKE != "generated-name":
        api.ensure(api.child_of(body, owned=False))
    elif reason == "create":
        api.call("POST", api.CONFIGMAPS, api.child_of(body, generateName=f"{name}-"))
    return {"color": body["spec"]["color"]}


@kopf.on.delete(*WIDGETS, backoff=1, optional=MISTAKE == "edges")
def clean_up(name, **_):
    api.call("DELETE", f"{api.CONFIGMAPS}/{name}", allow=[404])


if MISTAKE == "edges":

    @kopf.on.event(*WIDGETS)
    def clean_up_if_seen(type, name, **_):  # noqa: A002
        if type == "DELETED":
            clean_up(name=name)
