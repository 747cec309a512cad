"""A ReadWriteOnce volume follows its pods to another node, also in `test_storms`."""

from k8slite.api import meta
from k8slite.api.helpers.volume_match import ATTACHED_TO
from k8slite.api.kinds import PERSISTENT_VOLUMES, PODS
from tests.k8slite.controllers.memory_volumes import MemoryVolumes
from tests.k8slite.controllers.storms import Scenario, run_scenario
from tests.safety.test_volumes import BOUND, user, volume
from tests.safety.test_volumes_data import OURS


def arrange(api):
    api.add(PERSISTENT_VOLUMES, volume(notes=OURS, claimRef=BOUND, accessModes=["ReadWriteOnce"]))
    api.add(PODS, user("old", node="a"))


def replace_the_pod(api):
    api.add(PODS, user("new", node="b"))
    api.remove(PODS, "n/old")


SCENARIO = Scenario(
    name="local-attacher",
    controllers=("local-attacher-controller",),
    arrange=arrange,
    outcome=lambda api: meta.annotations(api.read(PERSISTENT_VOLUMES, "pv")).get(ATTACHED_TO),
    act=replace_the_pod,
    config={"volumes": MemoryVolumes(), "zonal_volumes": True},
)


async def test_the_volume_moves_to_the_node_of_the_new_pod(autojump_clock):
    assert (await run_scenario(SCENARIO)).outcome == "b"
