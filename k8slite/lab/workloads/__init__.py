"""The workloads that put load on a cluster. Each has its own file and is listed in `table`.

workload.py table.py            the base classes, and the table of workloads
loads.py schedule.py            start and stop a run's loads, and pace their requests
api.py store.py registers.py    registers in the API or in the store
http.py dialing.py connection_pool.py
                                requests to a Service, and their connections
grpc_calls.py grpc_requests.py  gRPC requests of the `http` workload
command.py                      runs a command repeatedly
application/ clients/           the base of an application's workloads, and database clients
"""

from k8slite.lab.workloads.loads import Loads, open_loads
from k8slite.lab.workloads.workload import NotReady

__all__ = ["Loads", "NotReady", "open_loads"]
