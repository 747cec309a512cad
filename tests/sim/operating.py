"""One seeded run of a store whose operator acts right after faults, and makes the usual mistakes.

In each round a member fails that the store can do without, and moments later the operator gives a
command. Whether that is refused or not, the store must take writes while the fault still lasts.
After healing, all started members must agree, and have every write that was acknowledged.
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
from raftkv.errors import KvError, MemberRemoved, UnknownOutcome, WrongCluster
from raftkv.mvcc.members import MemberInfo
from raftkv.recovery import restore_member
from tests.sim.members import CLIENT_PORT, PEER_PORT, Members

ROUNDS = 8
PATIENCE_SECONDS = 40
FAULTS = ("kill", "power loss", "pause", "isolate", "mute", "deaf", "hung disk")
COMMANDS = ("add", "add", "remove", "remove", "promote", "move", "move", "move_leader", "restore")


class Round(NamedTuple):
    fault: str
    delay: float
    command: str


def plan_of(seed):
    rng = stream(seed, "plan")
    delays = (0, 0.001, 0.03, 0.3, 1.5)
    return [Round(*map(rng.choice, (FAULTS, delays, COMMANDS))) for _ in range(ROUNDS)]


def play(seed, *, without=(), trace_to=None):
    story = Story([each for number, each in enumerate(plan_of(seed)) if number not in without])
    return run(seed, story.tell, links=LinkSettings(latency=0.002, jitter=0.004), trace_to=trace_to)


@contextlib.contextmanager
def within(what):
    with trio.move_on_after(PATIENCE_SECONDS) as scope:
        yield
    assert not scope.cancelled_caught, f"waited in vain until {what}"


class Story:
    def __init__(self, plan):
        self.plan = plan
        self.reached = Counter()
        self.acknowledged = set()
        self.numbers = itertools.count(1)
        self.writing = trio.Lock()
        self.victim = None

    def summary(self):
        return str(dict(self.reached))

    async def tell(self, world):
        self.world, self.rng = world, world.rng("operating")
        members = self.members = Members.draw(
            world, self.rng, self.rng.choice((1, 3, 3, 4, 5)), peers_always=True
        )
        members.exits = (MemberRemoved, WrongCluster)
        for name, config in members.configs.items():
            members.configs[name] = attrs.evolve(config, finish_upgrade=True)
        members.start()
        self.ids = itertools.count(len(members.configs) + 1)
        host = world.host("operator")
        endpoints = [Address(f"m{id_}", CLIENT_PORT) for id_ in range(1, 6 + ROUNDS)]
        async with (
            open_client(endpoints, host.net, rng=host.rng) as self.kv,
            trio.open_nursery() as nursery,
        ):
            if self.rng.random() < 0.7:  # An idle leader knows less about who is alive.
                nursery.start_soon(self.keep_writing)
            await self.settle()
            for each in self.plan:
                await self.play_round(each)
            nursery.cancel_scope.cancel()
        return self

    async def play_round(self, this):
        await trio.sleep(self.rng.random())
        dispensable = [row for row in self.started if row["learner"] or len(self.voters) >= 3]
        self.victim = f"m{self.rng.choice(dispensable)['id']}" if dispensable else None
        self.world.note(f"{this} with the victim {self.victim}")
        async with contextlib.AsyncExitStack() as healing:
            if self.victim:
                self.inflict(this.fault, self.victim, healing)
            await trio.sleep(this.delay)
            try:
                with within(f"{this} was answered"):
                    await getattr(self, this.command)()
                self.reached[this.command] += 1
            except KvError as error:
                self.reached[f"{this.command}: {error.code}"] += 1
            with within(f"the store took a write after {this}"):
                await self.write()
        await self.settle()

    def inflict(self, fault, name, healing):
        world = self.world
        others = [each for each in world.hosts if each != name]
        match fault:
            case "kill" | "power loss":
                world.crash(name, power=fault != "kill")
                healing.push_async_callback(world.restart, name)
            case "pause":
                world.pause(name)
                healing.callback(world.resume, name)
            case "isolate":
                healing.enter_context(world.isolate(name))
            case "mute":
                healing.enter_context(world.one_way(name, others))
            case "deaf":
                healing.enter_context(world.one_way(others, name))
            case "hung disk":
                healing.enter_context(world.hung_disk(name))

    # --- the load and the checks ----------------------------------------------------------------

    async def write(self):
        while True:
            key = b"k/%d" % next(self.numbers)
            with contextlib.suppress(UnknownOutcome):
                await self.kv.put(key, b"")
                self.acknowledged.add(key)
                return

    async def keep_writing(self):
        while True:
            async with self.writing:
                await self.write()
            await trio.sleep(0.2)

    async def settle(self):
        with within("all started members agreed"):
            await self.write()
            while not await self.is_settled():
                await trio.sleep(0.13)
            expected = set(self.acknowledged)
            found = await self.kv.range(b"k/", prefix_end(b"k/"))
        assert expected <= {pair.key for pair in found.kvs}, "acknowledged writes are lost"

    async def is_settled(self):
        self.rows = await self.kv.members()
        self.voters = [row["id"] for row in self.rows if not row["learner"]]
        self.started = [row for row in self.rows if f"m{row['id']}" in self.members.configs]
        states = set()
        for row in self.started:
            server = self.members.running.get(f"m{row['id']}")
            info = server and server.replica.machine.members.get(row["id"])
            if not info or not info.incarnation or (row["learner"] and info.promote):
                return False
            states.add((server.leader, server.replica.applied, server.replica.machine.hash()))
        return len(states) == 1

    # --- the commands ---------------------------------------------------------------------------

    def mistake(self, name, probability=0.2):
        is_made = self.rng.random() < probability
        if is_made:
            self.reached[f"mistake: {name}"] += 1
            self.world.note(f"mistake: {name}")
        return is_made

    def any_id(self):
        return 99 if self.mistake("unknown member", 0.1) else self.rng.choice(self.rows)["id"]

    def addresses(self):
        return {
            row["id"]: self.members.configs[f"m{row['id']}"].peer_address for row in self.started
        }

    async def stop(self, name):
        if self.world.hosts[name].alive:
            self.world.crash(name, power=False)
        await self.world.restart(name, programs=False)

    async def add(self):
        id_ = next(self.ids)
        name, address = f"m{id_}", Address(f"m{id_}", PEER_PORT)
        if self.mistake("taken address"):
            await self.kv.member_add(id_, name, self.rng.choice(self.rows)["peer_address"])
            raise AssertionError("two members have one address")
        await self.kv.member_add(id_, name, str(address), learner=self.rng.random() < 0.5)
        if not self.mistake("never started"):
            config = attrs.evolve(
                self.members.configs["m1"],
                id=id_,
                name=name,
                client_address=Address(name, CLIENT_PORT),
                peer_address=address,
                peers={**self.addresses(), id_: address},
                peer_names={},
                join=True,
                campaign_at_start=False,
            )
            self.members.add(name, config)

    async def remove(self):
        await self.kv.member_remove(self.any_id())

    async def promote(self):
        learners = [row["id"] for row in self.rows if row["learner"]]
        await self.kv.member_promote(self.rng.choice(learners) if learners else self.any_id())

    async def move_leader(self):
        await self.kv.move_leader(self.any_id())

    async def move(self):
        id_ = self.rng.choice(self.started)["id"]
        name, address = f"m{id_}", Address(f"m{id_}", 3000 + next(self.numbers))
        if not self.mistake("moved without update"):
            await self.kv.member_update(id_, str(address))
        if name != self.victim and not self.mistake("updated without moving"):
            old = self.members.configs[name]
            await self.stop(name)
            self.members.add(
                name, attrs.evolve(old, peer_address=address, peers={**old.peers, id_: address})
            )

    async def restore(self):
        """Restore the members that are within reach. The victim comes back with its old data."""
        peers = {id_: at for id_, at in self.addresses().items() if f"m{id_}" != self.victim}
        async with self.writing:  # A backup cannot have later writes.
            pieces = []
            await self.kv.save_snapshot(pieces.append)
            for id_ in peers:
                await self.stop(f"m{id_}")
            for id_ in peers:
                if len(peers) > 1 and self.mistake("restored without peers"):
                    await self.restore_one(id_, b"".join(pieces), {id_: peers[id_]}, peers)
                    await trio.sleep(2)
                    assert f"m{id_}" not in self.members.running, "it became a store of its own"
                    await self.stop(f"m{id_}")
                await self.restore_one(id_, b"".join(pieces), peers, peers)

    async def restore_one(self, id_, backup, restored_with, started_with):
        name, directory = f"m{id_}", f"restored-{next(self.numbers)}"
        host = self.world.host(name)
        await restore_member(
            host.disk(directory),
            backup,
            cluster="raftkv",
            member=id_,
            voters=list(restored_with),
            bump_revision=1000,
            rng=host.rng,
            members=[MemberInfo(n, f"m{n}", str(at)) for n, at in restored_with.items()],
            term=int(host.now()),
        )
        names = {n: f"m{n}" for n in started_with if n != id_}
        old = self.members.configs[name]
        self.members.add(
            name, attrs.evolve(old, data_dir=directory, peers=started_with, peer_names=names)
        )
