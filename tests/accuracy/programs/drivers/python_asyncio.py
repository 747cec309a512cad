"""A controller that follows the leader election example of kubernetes_asyncio."""

import asyncio
import contextlib
import time

import recording
from kubernetes_asyncio import client, config
from kubernetes_asyncio.leaderelection import electionconfig, leaderelection
from kubernetes_asyncio.leaderelection.resourcelock.leaselock import LeaseLock


class RecordingLock(LeaseLock):
    async def create(self, *arguments, **options):
        return recording.record_write(await super().create(*arguments, **options))

    async def update(self, *arguments):
        return recording.record_write(await super().update(*arguments))


async def work(api):
    while True:
        recording.record("working")
        patch = {"data": {"at": str(time.time())}}
        with contextlib.suppress(Exception):
            await api.patch_namespaced_config_map("work", "default", patch, _request_timeout=1)
        await asyncio.sleep(0.5)


async def main():
    recording.start()
    config.load_incluster_config()
    async with client.ApiClient() as session:
        api = client.CoreV1Api(session)
        lock = RecordingLock("controller", "default", recording.POD, session)
        times = recording.LEASE, recording.DEADLINE, recording.RETRY
        settings = electionconfig.Config(lock, *times, lambda: work(api), recording.exit_after_loss)
        await leaderelection.LeaderElection(settings).run()


asyncio.run(main())
