"""A watcher that uses etcd's gRPC API, and resumes as etcd's Go client does.

raftkv's own client never moves a watch backwards, which would hide a wrong progress notification.
The Go client trusts the server: it resumes after the revision of the last response.
"""

import contextlib

import attrs
import trio

from k8slite.lab.checkers.store.replayed import Change
from k8slite.lab.checkers.store.watches import WatchViolation, check_watch
from raftkv.base.grpc.channel import open_channel, tcp
from raftkv.base.grpc.etcd_messages import MESSAGES
from raftkv.base.grpc.protocol import Method
from raftkv.base.grpc.status import GrpcError

WATCH = Method("/etcdserverpb.Watch/Watch", MESSAGES["WatchResponse"])
WatchRequest = MESSAGES["WatchRequest"]
BROADCAST = -1


@attrs.define
class EtcdWatch:
    key: bytes
    end: bytes
    start: int
    next_revision: int = attrs.Factory(lambda watch: watch.start, takes_self=True)
    batches: list = attrs.Factory(list)
    compacted_at: int = 0

    def receive(self, response):
        if response.canceled:
            assert response.compact_revision > self.next_revision, response
            self.compacted_at = response.compact_revision
        elif response.events:
            changes = [change_of(event) for event in response.events]
            if changes[0].revision < self.next_revision:
                raise WatchViolation(f"{changes[0]} after all before {self.next_revision}")
            self.batches.append(changes)
            self.next_revision = changes[-1].revision + 1
        elif not self.compacted_at:
            self.next_revision = response.header.revision + 1

    def check(self, changes):
        check_watch(
            self.batches,
            changes,
            start=self.start,
            key=self.key,
            end=self.end,
            complete_to=self.next_revision - 1,
        )


def change_of(event):
    pair = event.kv
    value = None if event.type else pair.value
    return Change(pair.mod_revision, pair.key, value, pair.create_revision)


async def watch_for(seconds, watches, host, address):
    """Resume the watches on one stream to a member, and keep requesting their progress."""

    async def ask_progress(call):
        with contextlib.suppress(GrpcError):
            while True:
                await trio.sleep(host.rng.random() * 0.5)
                await call.send(WatchRequest(progress_request={}))

    async def receive(call):
        created = {}
        async for response in call:
            number = response.watch_id
            if response.created and not response.canceled:
                created[number] = watches[number - 1]
            elif not response.created:
                for watch in created.values() if number == BROADCAST else [created[number]]:
                    watch.receive(response)

    async with open_channel(tcp(host.net, address)) as channel:
        with trio.move_on_after(seconds), contextlib.suppress(GrpcError):
            async with channel.stream(WATCH) as call:
                for number, watch in enumerate(watches, 1):
                    await call.send(create_request(number, watch))
                async with trio.open_nursery() as nursery:
                    nursery.start_soon(ask_progress, call)
                    with contextlib.suppress(GrpcError):
                        await receive(call)
                    nursery.cancel_scope.cancel()


def create_request(number, watch):
    request = MESSAGES["WatchCreateRequest"](
        watch_id=number,
        key=watch.key,
        range_end=watch.end,
        start_revision=watch.next_revision,
        progress_notify=True,
    )
    return WatchRequest(create_request=request)
