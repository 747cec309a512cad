"""The programs under test, and their variants that follow k8slite's advice."""

from typing import NamedTuple

from tests.accuracy.programs import packages

USUAL_TESTS = ("crash", "freeze", "partition", "renewal", "slow-api", "rollout")
ALL_TESTS = ("crash", "node", *USUAL_TESTS[1:], "control-plane")


class Program(NamedTuple):
    name: str
    package: packages.Package
    command: str
    switches: tuple[str, ...] = ()
    """The environment variables that switch on parts of a driver."""
    tests: tuple[str, ...] = USUAL_TESTS
    lease: str = "controller"
    lease_seconds: int = 9
    work: str = ""
    work_log: str = "working"
    fixed_by: str = ""
    """The program that this one becomes with the printed fixes. It must pass every test."""
    advice: tuple[tuple[str, str], ...] = ()
    """For each cause, the words of the printed fix that `fixed_by` follows."""

    @property
    def deadline_seconds(self):
        return self.lease_seconds * 10 / 15  # the proportions of client-go's defaults

    @property
    def retry_seconds(self):
        return self.lease_seconds * 2 / 15


FIXES = {
    "WATCHDOG": {"stopsLate": "exit from a timer when no renewal has succeeded"},
    "SUFFIX": {"workWithoutLease": "add a random suffix to the identity"},
    "CAMPAIGN": {
        "standbyIdle": "retry the election every few seconds",
        "standbyQuit": "retry the election after any error",
    },
    "PATIENT": {"givesUpEarly": "retry failed renewals until the renew deadline"},
    "STOP_FIRST": {
        "releasesEarly": "wait for the workers to stop, and only then release the Lease"
    },
}


def with_fixed_variant(program, *switches):
    fixed = program._replace(name=f"{program.name}-fixed", switches=program.switches + switches)
    advice = tuple(fix for switch in switches for fix in FIXES[switch].items())
    return program._replace(fixed_by=fixed.name, advice=advice), fixed


CLIENT_GO = Program("client-go", packages.CLIENT_GO, "/package/controller", tests=ALL_TESTS)
RELEASING = CLIENT_GO._replace(
    name="client-go-release",
    switches=("RELEASE",),
    tests=USUAL_TESTS,
    fixed_by="client-go-fixed",
    advice=(("stopsLate", "turn off ReleaseOnCancel"),),
)
# It keeps the quick rollouts of ReleaseOnCancel by following the fix for `leaseNotReleased`.
HANDOVER = CLIENT_GO._replace(name="client-go-fixed", switches=("HANDOVER",), tests=USUAL_TESTS)
ARGOCD = Program(
    "argocd",
    packages.ARGOCD,
    "sh /drivers/argocd.sh",
    tests=ALL_TESTS,
    lease="58ac56fa.applicationsets.argoproj.io",
    lease_seconds=15,
    work=f"sh '{packages.DRIVERS}/argocd-work.sh'",
    work_log="apps from generator",
)
JAVA = "java -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -cp /package:/package/flink.jar"
PYTHON = f"env PYTHONPATH=/package LD_LIBRARY_PATH=/package {packages.PYTHON.runtime}"
FABRIC8 = Program("fabric8", packages.FABRIC8, f"{JAVA} Fabric8")
# With a long Lease, even a slow JVM has restarted before the standby takes over.
RESTARTING = FABRIC8._replace(
    name="fabric8-watchdog", switches=("WATCHDOG",), tests=("renewal",), lease_seconds=45
)
THREADS = Program("python", packages.PYTHON, f"{PYTHON} /drivers/python_threads.py")
ASYNCIO = Program("asyncio", packages.PYTHON, f"{PYTHON} /drivers/python_asyncio.py")
NPM = Program("npm", packages.NODE, "env NODE_PATH=/package/node_modules node /drivers/node.cjs")
NPM_RESTARTING = NPM._replace(
    name="npm-watchdog",
    switches=("WATCHDOG", "CAMPAIGN", "STOP_FIRST"),
    tests=("renewal",),
    lease_seconds=21,
)

PROGRAMS = {
    program.name: program
    for program in (
        CLIENT_GO,
        RELEASING,
        HANDOVER,
        ARGOCD,
        *with_fixed_variant(FABRIC8, "WATCHDOG", "SUFFIX"),
        *with_fixed_variant(RESTARTING, "SUFFIX"),
        *with_fixed_variant(THREADS, "WATCHDOG"),
        *with_fixed_variant(ASYNCIO, "WATCHDOG"),
        *with_fixed_variant(NPM, "WATCHDOG", "CAMPAIGN", "STOP_FIRST", "SUFFIX", "PATIENT"),
        *with_fixed_variant(NPM_RESTARTING, "SUFFIX"),
    )
}
