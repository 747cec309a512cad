"""Publishes the ConfigMap from which aggregated API servers read the CA certificates to trust.

It contains the certificates with which this server was started.
"""

from __future__ import annotations

import orjson

from k8slite.api.kinds import CONFIG_MAPS
from k8slite.api.meta import Obj
from k8slite.apiserver.bootstrap.objects import new_object
from k8slite.apiserver.objects import encode, storage_key
from k8slite.apiserver.request.call import Context
from k8slite.apiserver.request.negotiation import read
from k8slite.apiserver.store.base import Changed, Write

NAMESPACE, NAME = "kube-system", "extension-apiserver-authentication"
FRONT_PROXY = "front-proxy-client"
_LISTS = {
    "requestheader-allowed-names": FRONT_PROXY,
    "requestheader-extra-headers-prefix": "X-Remote-Extra-",
    "requestheader-group-headers": "X-Remote-Group",
    "requestheader-uid-headers": "X-Remote-Uid",
    "requestheader-username-headers": "X-Remote-User",
}


def _data(context: Context) -> Obj:
    config, data = context.config, {}
    if config.client_ca:
        data["client-ca-file"] = config.client_ca.decode()
    if config.proxy_client_ca:
        data["requestheader-client-ca-file"] = config.proxy_client_ca.decode()
        data |= {key: orjson.dumps([value]).decode() for key, value in _LISTS.items()}
    return data


async def publish_trust(context: Context) -> None:
    """Write the ConfigMap if it has changed. Raises KvError."""
    data = _data(context)
    if not data:
        return
    entry = context.watch_cache.cache(CONFIG_MAPS).get(NAMESPACE, NAME)
    if entry is None:
        metadata = {"name": NAME, "namespace": NAMESPACE}
        obj = new_object(context, CONFIG_MAPS, {"metadata": metadata, "data": data})
    else:
        obj = read(CONFIG_MAPS, entry)
        if obj.get("data") == data:
            return
        obj["data"] = data
    key = storage_key(CONFIG_MAPS, NAMESPACE, NAME)
    try:
        await context.store.commit([Write(key, encode(obj), entry.revision if entry else 0)])
    except Changed:
        return  # another server with the same certificates was faster
