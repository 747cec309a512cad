"""Metrics with upstream's names have the labels that `metrics.py` recorded from Kubernetes 1.34."""

import json

from k8slite.client.queue_metrics import watch_queue
from k8slite.client.rest_metrics import RestMetrics, export_leadership
from k8slite.client.workqueue import WorkQueue
from k8slite.controllers.manager import ControllerManager
from k8slite.controllers.queue_names import UPSTREAM_NAMES
from raftkv.base.host import Address
from tests.differential.metrics import RECORD, REQUESTS, compare, counted_requests, label_names
from tests.k8slite.apiserver.support import open_session, open_test_apiserver, open_watch

UPSTREAM = json.loads(RECORD.read_text())


async def test_the_api_server_labels_its_metrics_and_requests_as_upstream():
    async with open_test_apiserver() as server, open_session(server) as session:
        for method, path, body, media in REQUESTS:
            if "watch=" in path:
                async with open_watch(server, path):
                    await session.call("GET", "/version")
            else:
                await session.call(method, path, body, content_type=media)
        _, text = await session.call("GET", "/metrics")
    assert counted_requests(text) == UPSTREAM["requests"]
    assert compare("apiserver", text) >= {
        "apiserver_flowcontrol_current_executing_seats",
        "apiserver_flowcontrol_dispatched_requests_total",
        "apiserver_longrunning_requests",
        "apiserver_request_sli_duration_seconds_count",
    }


async def test_the_controller_manager_labels_its_metrics_as_upstream():
    metrics, queue = ControllerManager().metrics, WorkQueue()
    watch_queue(metrics, {}, "deployment", queue)
    queue.add("a")
    queue.done(await queue.get())
    queue.add_rate_limited("a")
    export_leadership(metrics, "kube-controller-manager", lambda: True)
    RestMetrics(metrics).observe(Address("a", 1), "GET", 200, 0.1)
    text = metrics.text()
    assert compare("controller-manager", text) == label_names(text).keys()
    assert {*UPSTREAM_NAMES.values()} <= {*UPSTREAM["queues"]}
