"""One seeded run of two stores with the same name, of which the second takes freed addresses.

In each round a member of the first store ends, often the leader, and a member of another store
starts at its addresses. The first store's load comes from clients, and from each member's
forwarder, as the requests of etcd's API do. Every write must end up in the store that acknowledged
it, once, and no member of either store may give up because of the other.
"""

import contextlib
import itertools
from collections import Counter
from typing import NamedTuple

import attrs
import trio

from netsim.link import LinkSettings
from netsim.seeds import stream
from netsim.world import run
from raftkv.base.host import Address
from raftkv.client import open_client, prefix_end
from raftkv.client.forwarding import open_forwarder
from raftkv.errors import KvError, NotApplied, UnknownOutcome
from raftkv.server import ServerConfig, open_server
from tests.sim.members import CLIENT_PORT, PEER_PORT
from tests.sim.operating import within

ROUNDS = 3
IDS = (1, 2, 3, 4, 5)


class Round(NamedTuple):
    """`size`: of the other store. `same_id`: its member has the id of the one that it replaces."""

    victim: str
    is_removed: bool
    size: int
    same_id: bool


def plan_of(seed):
    rng = stream(seed, "plan")
    choices = (("leader", "leader", "any"), (False, False, True), (1, 1, 3), (False, True))
    return [Round(*map(rng.choice, choices)) for _ in range(ROUNDS)]


def play(seed, *, without=(), trace_to=None):
    story = Story([each for number, each in enumerate(plan_of(seed)) if number not in without])
    return run(seed, story.tell, links=LinkSettings(latency=0.002, jitter=0.004), trace_to=trace_to)


def forwarder_of(server, host):
    return open_forwarder(server.forwarding, host.rng)


def config_of(id_, machines, directory):
    """`machines`: the name of each member's machine, by id."""
    return ServerConfig(
        id=id_,
        data_dir=directory,
        client_address=Address(machines[id_], CLIENT_PORT),
        peer_address=Address(machines[id_], PEER_PORT),
        peers={each: Address(name, PEER_PORT) for each, name in machines.items()},
        snapshot_entries=40,
        catch_up_entries=5,
    )


@attrs.define
class Store:
    """The running members by id, and the keys whose writes were acknowledged."""

    owner: bytes
    servers: dict = attrs.field(factory=dict)
    acknowledged: list = attrs.field(factory=list)

    def leader(self):
        leaders = [(each.term, id_) for id_, each in self.servers.items() if each.is_leader]
        return max(leaders)[1] if leaders else None

    async def check(self):
        """All members run, and have the acknowledged writes, once, and only their store's."""
        wanted = list(self.acknowledged)

        def keys_of(server):
            return {pair[0]: pair[4] for pair in server.replica.machine.range(b"\0", b"\0").kvs}

        for id_, server in list(self.servers.items()):
            with trio.move_on_after(20):
                while not keys_of(server).keys() >= set(wanted):
                    await trio.sleep(0.1)
            keys = keys_of(server)
            assert not server.integrity.data_lost, (self.owner, id_, server.integrity.data_lost)
            lost = [key for key in wanted if key not in keys]
            assert not lost, f"member {id_} of {self.owner} lacks acknowledged writes: {lost}"
            foreign = [key for key in keys if not key.startswith(self.owner)]
            assert not foreign, f"{self.owner} has writes of another store: {foreign}"
            assert set(keys.values()) <= {1}, f"{self.owner} has applied a write twice"


class Story:
    def __init__(self, plan):
        self.plan = plan
        self.reached = Counter()
        self.numbers = itertools.count(1)
        self.ours = Store(b"ours/")

    def summary(self):
        return str(dict(self.reached))

    async def tell(self, world):
        self.world, self.rng = world, world.rng("strangers")
        machines = {id_: world.host(f"h{id_}").name for id_ in IDS}
        for id_ in IDS:
            self.start(self.ours, f"m{id_}", config_of(id_, machines, "ours"))
        endpoints = [Address(name, CLIENT_PORT) for name in machines.values()]
        host = world.host("client")
        async with (
            open_client(endpoints, host.net, rng=host.rng) as self.kv,
            trio.open_nursery() as nursery,
        ):
            with within("the first write"):
                await self.write(self.ours, self.kv)
            nursery.start_soon(self.keep_writing, self.ours, self.kv, host.rng, "of a client")
            await trio.sleep(3)
            for number, each in enumerate(self.plan):
                await self.play_round(each, Store(b"theirs-%d/" % number))
            nursery.cancel_scope.cancel()
        return self

    def start(self, store, name, config):
        host = self.world.process(name, config.client_address.host)

        async def serve():
            async with open_server(config, host) as server, forwarder_of(server, host) as kv:
                store.servers[config.id] = server
                await self.keep_writing(store, kv, host.rng, "forwarded")

        host.start(serve)

    async def keep_writing(self, store, kv, rng, way):
        while True:
            # A client that pauses for long has not noticed what became of the leader.
            await trio.sleep(rng.choice((0.1, 0.5, 6)) * rng.random())
            with trio.move_on_after(5), contextlib.suppress(NotApplied, UnknownOutcome):
                key = await self.write(store, kv)
                found = await kv.range(key, prefix_end(key))
                assert found.count, f"{key} was acknowledged, and then not read"
                self.reached[f"writes {way}"] += 1

    async def write(self, store, kv):
        key = b"%b%d." % (store.owner, next(self.numbers))
        await kv.put(key, b"")
        store.acknowledged.append(key)
        return key

    async def play_round(self, this, theirs):
        world, ours = self.world, self.ours
        victim = (this.victim == "leader" and ours.leader()) or self.rng.choice(list(ours.servers))
        world.note(f"{this} with the victim {victim}")
        world.crash(f"m{victim}", power=False)
        del ours.servers[victim]
        await trio.sleep(self.rng.random() / 2)
        names = self.start_stranger(theirs, this, victim)
        is_removed = this.is_removed and len(ours.servers) >= 3 and await self.remove(victim)
        with within("the other store has taken writes"):
            while len(theirs.acknowledged) < 3:
                await trio.sleep(0.1)
        await trio.sleep(self.rng.uniform(2, 8))
        await theirs.check()
        await ours.check()
        for name in names:
            world.crash(name, power=False)
        if not is_removed:
            await world.restart(f"m{victim}")
        with within("the store has taken a write"):
            while not (is_removed or victim in ours.servers):
                await trio.sleep(0.1)
            await self.write(ours, self.kv)
        await trio.sleep(2)
        await ours.check()
        self.reached[f"other stores of {this.size}"] += 1

    def start_stranger(self, theirs, this, victim):
        """Start another store, with one member on the victim's machine. Returns the processes."""
        name = theirs.owner.decode().strip("/")
        own = victim if this.same_id else victim % len(IDS) + 1
        machines = {own: f"h{victim}"}
        for id_ in [each for each in IDS if each != own][: this.size - 1]:
            machines[id_] = self.world.host(f"{name}-{id_}").name
        for id_ in machines:
            self.start(theirs, f"{name}-member-{id_}", config_of(id_, machines, name))
        return [f"{name}-member-{id_}" for id_ in machines]

    async def remove(self, victim):
        """Remove a member, unless that is refused. Returns whether it is gone."""
        with within("a member was removed"):
            with contextlib.suppress(KvError):
                await self.kv.member_remove(victim)
            await self.write(self.ours, self.kv)
            is_gone = all(each["id"] != victim for each in await self.kv.members())
        self.reached["members removed"] += is_gone
        return is_gone
