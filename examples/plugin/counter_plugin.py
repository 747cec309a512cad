"""A fault, a workload and a checker of your own. docs/scenarios/plugins.md explains them."""

from collections.abc import AsyncIterator

import attrs

import k8slite.experiments as lab
from k8slite.client import KIND, REQUEST_ERRORS, ApiError, Client

CONFIG_MAPS, NODES, PODS = KIND["configmaps"], KIND["nodes"], KIND["pods"]


@attrs.frozen(kw_only=True)
class Drain(lab.ScriptedFault):
    """Cordon nodes and delete their pods, as an upgrade of the nodes does."""

    kind = "drain"
    on_pods = False
    target: lab.Target = lab.option(lab.TARGET, "the nodes")

    async def act(self, context: lab.FaultContext) -> AsyncIterator[None]:
        api = context.api
        for node in context.targets:
            await api.patch(NODES, node, None, {"spec": {"unschedulable": True}})
            pods = (await api.list(PODS, fields=f"spec.nodeName={node}")).items
            for pod in pods:
                await api.delete(PODS, pod["metadata"]["name"], pod["metadata"]["namespace"])
            context.observe(f"cordoned {node}, pods deleted: {len(pods)}")
        yield  # the fault is now active; the code below heals it
        for node in context.targets:
            await api.patch(NODES, node, None, {"spec": {"unschedulable": None}})


@attrs.frozen(kw_only=True)
class Counted(lab.Checker):
    """A counter has every acknowledged increment, and none that was refused."""

    kind = "counted"
    safety = True
    load: str = lab.option(lab.TEXT, "the name of a load `counter`", "counter")

    def check(self, journal: lab.Journal) -> lab.Check:
        outcomes = [op.outcome for op in journal.ops.get(self.load, ())]
        least, unknown = outcomes.count("ok"), outcomes.count("unknown")
        reads = journal.observations(f"final {self.load}")
        if not least or not reads:
            return self.conclude("", doubt="the counter was not incremented, or not read")
        value, wrong = reads[-1].data["value"], []
        if not least <= value <= least + unknown:
            text = f"the counter is {value} after {least} acknowledged increments"
            wrong.append(lab.Violation(reads[-1].t, text))
        measured = [lab.Measurement("counter", value), lab.Measurement("acknowledged", least)]
        return self.conclude("each increment counts once", wrong, measured)


@attrs.frozen(kw_only=True)
class Counter(lab.Workload):
    """Increments a number in a ConfigMap, by reading it and writing it back."""

    kind = "counter"
    careful: bool = lab.option(lab.BOOLEAN, "write only if nobody else has written", True)

    async def open(self, context: lab.LoadContext) -> lab.LoadClient:
        api = await context.stack.enter_async_context(context.world.open_api(self.concurrency))
        return CounterClient(self, context, api, context.unique_name())

    def checkers(self) -> list[lab.Checker]:
        return [Counted(load=self.name)]


@attrs.define
class CounterClient(lab.LoadClient):
    load: Counter
    context: lab.LoadContext
    api: Client
    name: str

    async def prepare(self) -> None:
        counter = {"metadata": {"name": self.name}, "data": {"value": "0"}}
        await self.api.create(CONFIG_MAPS, counter, namespace="default")

    async def invoke(self, op: lab.Op) -> lab.Op:
        counter = await self.read()
        counter["data"]["value"] = str(int(counter["data"]["value"]) + 1)
        if not self.load.careful:
            del counter["metadata"]["resourceVersion"]
        try:
            await self.api.update(CONFIG_MAPS, counter)
        except REQUEST_ERRORS as error:
            if isinstance(error, ApiError) and error.reason == "Conflict":
                return await self.invoke(op)  # another client wrote first, so retry
            refused = isinstance(error, ApiError) and error.code < 500
            raise lab.Failed(str(error), certain=refused) from None
        return op

    async def finish(self) -> None:
        value, journal = int((await self.read())["data"]["value"]), self.context.journal
        journal.write(lab.Observation(journal.now(), f"final {self.load.name}", {"value": value}))
        await self.api.delete(CONFIG_MAPS, self.name, "default")

    async def read(self) -> dict:
        try:
            return await self.api.get(CONFIG_MAPS, self.name, "default")
        except REQUEST_ERRORS as error:
            raise lab.Failed(str(error), certain=True) from None
