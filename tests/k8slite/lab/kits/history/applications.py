"""An application with three pods and its clients, as tasks on virtual time behind real pipes."""

import contextlib
import json
import os
import random
from types import SimpleNamespace

import trio

from k8slite.lab.checkers import judge
from k8slite.lab.journal import (
    AppState,
    End,
    FaultEnded,
    FaultEvidence,
    FaultStarted,
    Journal,
    JournalWriter,
    Phase,
    Run,
)
from k8slite.lab.targets.apps import App
from k8slite.lab.workloads import open_loads
from k8slite.lab.workloads.table import LOAD
from k8slite.lab.world import PodNetwork
from raftkv.base.nursery import open_background

PODS = ("db-0", "db-1", "db-2")
OK, FAIL, INFO = ({"type": word} for word in ("ok", "fail", "info"))


class Replica:
    """The data of all four workloads."""

    def __init__(self):
        self.set, self.registers, self.queue, self.holder, self.token = set(), {}, [], None, 0

    def apply(self, op, client):
        key, value, result = op.get("key"), op.get("value"), None
        match op["f"]:
            case "add":
                self.set.add(value)
            case "read":
                result = sorted(self.set) if key is None else self.registers.get(key)
            case "cas" if self.registers.get(key) != value[0]:
                return FAIL
            case "write" | "cas":
                self.registers[key] = value if op["f"] == "write" else value[1]
            case "enqueue":
                self.queue.append(value)
            case "dequeue":
                result = self.queue.pop(0) if self.queue else None
            case "acquire" if self.holder and self.holder.returncode is None:
                return {**FAIL, "error": "the lock is taken"}
            case "acquire":
                self.holder, self.token = client, self.token + 1
                result = self.token
            case "release":
                self.holder = None
        return {**OK, "value": result}


class Process:
    """Like a `trio.Process` of a launcher. `pod` and `environment` say where it runs."""

    def __init__(self, environment):
        self.environment, self.pod = environment, environment["K8SLITE_POD"]
        self.returncode, self._ended = None, trio.Event()
        self._input, self.stdin = pipe()
        self.stdout, self.output = pipe()
        self._errors_reader, self.errors = pipe()
        self._scope = trio.CancelScope()
        self.stderr = SimpleNamespace(
            receive_some=self._errors_reader.receive_some, aclose=self._kill
        )

    async def _kill(self):
        self._scope.cancel()
        await self._errors_reader.aclose()

    async def wait(self):
        await self._ended.wait()

    async def print(self, *lines):
        texts = (each if isinstance(each, str) else json.dumps(each) for each in lines)
        await self.output.send_all("".join(f"{text}\n" for text in texts).encode())

    async def operations(self):
        async for line in self._input:
            yield json.loads(line)

    async def run(self, program):
        with self._scope:
            code = await program(self)
        self.returncode = 0 if self._scope.cancelled_caught else code or 0
        self._ended.set()
        for stream in (self._input, self.output, self.errors):
            stream.close()


def pipe():
    return map(trio.lowlevel.FdStream, os.pipe())


class Application:
    """Also is the world and the launcher. All pods share one replica, until a test parts them."""

    host = SimpleNamespace(rng=random.Random(0))

    def __init__(self, answer=None, program=None):
        """`answer(app, client, op)` replaces the honest answer, unless it returns None."""
        self.data = Replica()
        self.replicas = dict.fromkeys(PODS, self.data)
        self.ips = {pod: f"192.0.2.{index}" for index, pod in enumerate(PODS)}
        self.is_faulty = self.is_healed = False
        self.processes, self.records = [], []
        self.journal = JournalWriter(None, trio.current_time)
        self.journal.listeners.append(self.records.append)
        self._answer, self._program = answer, program or self._serve

    def honest(self, client, op):
        return self.replicas[client.pod].apply(op, client)

    async def _serve(self, client):
        async with contextlib.aclosing(client.operations()) as operations:
            async for op in operations:
                await trio.sleep(0.002)
                try:
                    answer = self._answer and await self._answer(self, client, op)
                    answer = answer or self.honest(client, op)
                except (KeyError, TypeError):
                    if op["f"] != "setup":
                        raise
                    return 1  # a client that takes any unknown operation for a write crashes
                await client.print(answer)
        return 0

    async def before_fault(self, loads):
        """A test can override this to let the loads prepare for the fault, as the runner does."""

    def lead(self, *pods):
        leaders = [f"default/{pod}" for pod in pods]
        self.journal.write(AppState(self.journal.now(), "db", leaders=leaders))

    def open_api(self, _):
        return contextlib.nullcontext(self)

    async def list(self, *_, **__):
        meta = {"namespace": "default", "labels": {"app": "db"}}
        pods = ({"metadata": {**meta, "name": pod}} for pod in self.ips)
        return SimpleNamespace(items=list(pods))

    async def launcher(self, *_):
        return self

    def network_of(self, pod):
        ip = self.ips.get(pod.name)
        return ip and PodNetwork(pod.key, pod.uid, "node-1", ip, holder=1)

    async def start(self, network, environment):
        self.processes.append(Process(environment))
        self.nursery.start_soon(self.processes[-1].run, self._program)
        return self.processes[-1]

    async def run(self, kind, begin=None, heal=None, fault_seconds=2, is_dead=False, **options):
        """Cut db-0 off for some seconds, in which `is_faulty` is true. Returns the load's check."""
        load = LOAD.read({kind: {"client": {"run": "x"}, **options}})
        journal, apps = self.journal, [App(name="db", pods="default/app=db")]
        step = {"partition": {"target": "leader:db", "peers": "followers:db"}}
        own, *peers = (f"default/{pod}" for pod in PODS)
        journal.write(Run(always=False))
        async with (
            open_background() as self.nursery,
            open_loads([load], self, journal, 0, ".", apps) as loads,
        ):
            journal.write(Phase(journal.now(), "steps"))
            await trio.sleep(1)
            await self.before_fault(loads)
            journal.write(FaultStarted(journal.now(), 1, "partition", "the fault", step=step))
            self.is_faulty = True
            begin and begin(self)
            await trio.sleep(fault_seconds)
            self.is_faulty = False
            journal.write(FaultEvidence(journal.now(), 1, "", pods=[own], peers=peers))
            journal.write(FaultEnded(journal.now(), 1))
            journal.write(Phase(journal.now(), "recovery"))
            self.is_healed = True
            heal and heal(self)
            await trio.sleep(1)
            await loads.finish([kind] if is_dead else [])
        journal.write(End(journal.now()))
        assert all(process.returncode is not None for process in self.processes)
        return judge(Journal(self.records)).check(kind)

    def of(self, kind):
        return [record for record in self.records if type(record) is kind]
