"""Client for the Kubernetes API: requests, informers, work queues, leader election, events.

Names are imported when they are first used, so that a component loads only what it needs.

    Requests:
    api.py client.py                    the interface that components use, and its REST client;
                                        start here
    errors.py responses.py watch.py execution.py
                                        failures and retries, streamed responses, and exec
    kubeconfig.py endpoints.py pool.py  find the API servers, choose one, and reuse connections
    dialler.py proxy.py sockets.py      connect with TLS, through a proxy, or from another namespace

    Building a controller:
    informer.py cache.py selector_index.py
                                        a local copy of all objects of a kind, and its indexes
    workqueue.py controller.py          the keys that need work, and the workers that reconcile them
    item_errors.py handler_errors.py    keep an exception from failing more than one object
    concurrency.py throttle.py          limit how many steps run at a time, and per second
    leader.py fence.py                  leader election, and stopping a former leader's writes
    events.py                           Kubernetes Events
    metrics.py build_info.py queue_metrics.py rest_metrics.py
                                        the metrics that Kubernetes components export
"""

from typing import TYPE_CHECKING

from raftkv.base.exports import lazily

if TYPE_CHECKING:
    from k8slite.api.kinds import KIND, Kind
    from k8slite.api.meta import Obj
    from k8slite.api.status import ApiError
    from k8slite.client.api import Api, ObjList
    from k8slite.client.client import Client, ClientConfig, open_client
    from k8slite.client.controller import run_workers
    from k8slite.client.errors import REQUEST_ERRORS, ClientError, UnknownOutcome, Unreachable
    from k8slite.client.events import EventRecorder, open_event_recorder
    from k8slite.client.informer import Informer, SharedInformers, open_informer, open_informers
    from k8slite.client.kubeconfig import connect, read_kubeconfig
    from k8slite.client.leader import LeaderElectionConfig, LeaderState, run_leader_elected
    from k8slite.client.watch import Watch
    from k8slite.client.workqueue import WorkQueue
    from raftkv.base.host import Host
    from raftkv.base.linux.host import OsHost
else:
    __getattr__ = lazily(__name__)

__all__ = [
    "Api", "ApiError", "Client", "ClientConfig", "ClientError", "EventRecorder", "Host", "Informer",
    "KIND", "Kind", "LeaderElectionConfig", "LeaderState", "Obj", "ObjList", "OsHost",
    "REQUEST_ERRORS", "SharedInformers", "UnknownOutcome", "Unreachable", "Watch", "WorkQueue",
    "connect", "open_client", "open_event_recorder", "open_informer", "open_informers",
    "read_kubeconfig", "run_leader_elected", "run_workers",
]  # fmt: skip
