"""The API server. It has no state of its own, so any number of them can use one store.

A request, in order:
listeners.py http/                    accept connections, and speak HTTP
pipeline.py                           the steps of every request, and its errors; start here
request/ routes.py                    parse it, and find its handler
auth/ user.py flow/ availability.py   authenticate, authorize and queue it
registry/ nonresource/                the handlers of resources, and of other URLs
admission/ strategies/ versions/      admit, prepare and convert an object
identity.py objects.py                the metadata that the server sets, and the stored format
store/ watching/                      the pluggable store, and the watch cache that serves reads
aggregation/ streaming/ outbound/     requests that go on to other servers
audit/ metrics.py observability/ watchdog.py
                                      audit logs, metrics, health, and runaway requests

The server:
server.py core.py shutdown.py         run it, hold its parts, and stop it gracefully
config.py flags.py checks.py features.py version.py
                                      its configuration, feature gates and version
admission_plugins.py admission_configuration.py
                                      which admission plugins run, and their settings
kind_table.py                         the kinds that it serves
bootstrap/ controllers/ loops.py housekeeping.py
                                      initial objects, and background work

Besides the differences in docs/evidence/limitations.md, these small ones are known:

- The OpenAPI documents omit the discovery paths and the deprecated `watch/` paths.
- `HEAD` works wherever `GET` does. kube-apiserver answers 405 for `/version` and for lists.
- The field manager of aggregated ClusterRole rules is `kube-controller-manager`.
"""

from k8slite.apiserver.config import ApiserverConfig, StaticToken, StoreConfig
from k8slite.apiserver.server import Apiserver, serve_api

__all__ = ["Apiserver", "ApiserverConfig", "StaticToken", "StoreConfig", "serve_api"]
