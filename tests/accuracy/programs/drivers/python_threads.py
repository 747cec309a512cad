"""A controller that follows the leader election example of the official Python client."""

import contextlib
import time

import recording
from kubernetes import client, config
from kubernetes.leaderelection import electionconfig, leaderelection
from kubernetes.leaderelection.resourcelock.leaselock import LeaseLock


class RecordingLock(LeaseLock):
    def create(self, *arguments, **options):
        return recording.record_write(super().create(*arguments, **options))

    def update(self, *arguments):
        return recording.record_write(super().update(*arguments))


def work(api):
    while True:
        recording.record("working")
        patch = {"data": {"at": str(time.time())}}
        with contextlib.suppress(Exception):
            api.patch_namespaced_config_map("work", "default", patch, _request_timeout=1)
        time.sleep(0.5)


def main():
    recording.start()
    config.load_incluster_config()
    without_retries = client.Configuration.get_default_copy()
    without_retries.retries = 0  # A retry would be work that the log does not show.
    api = client.CoreV1Api(client.ApiClient(without_retries))
    lock = RecordingLock("controller", "default", recording.POD)
    times = recording.LEASE, recording.DEADLINE, recording.RETRY
    settings = electionconfig.Config(lock, *times, lambda: work(api), recording.exit_after_loss)
    leaderelection.LeaderElection(settings).run()


main()
