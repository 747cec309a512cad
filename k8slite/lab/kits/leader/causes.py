"""The causes of failed leader elections. docs/reference/leader-tests.md lists them."""

from __future__ import annotations

from k8slite.lab.journal.diagnosis import Causes


class ElectionCause(Causes):
    """Each member also has the text of its diagnosis, in which `{}` stands for a pod."""

    def __init__(self, name: str, evidence: str, usual_fix: str, text: str) -> None:
        self.text = text

    STOPS_LATE = (
        "stopsLate",
        "A leader worked after its Lease had expired.",
        "exit from a timer when no renewal has succeeded for the renew deadline; with client-go "
        "or controller-runtime, turn off ReleaseOnCancel",
        "{} did not stop before its Lease expired",
    )
    RELEASES_EARLY = (
        "releasesEarly",
        "A leader worked after it had released its Lease.",
        "wait for the workers to stop, and only then release the Lease",
        "{} released the Lease before it had stopped working",
    )
    KEEPS_WORKING = (
        "keepsWorking",
        "After a freeze, the former leader worked for more than one Lease duration.",
        "exit as soon as the leadership is lost, for example in OnStoppedLeading",
        "{} does not stop when it has lost the leadership",
    )
    NOTICES_LATE = (
        "noticesLate",
        "After a freeze, the former leader stopped, but later than `--max-overlap` allows.",
        "check the time of the last renewal before each action, or make late actions harmless",
        "{} notices a lost Lease only at its renew deadline, as client-go does",
    )
    RELEASES_OTHERS_LEASE = (
        "releasesOthersLease",
        "A pod cleared a Lease that another pod held.",
        "release the Lease only if you have just read your own identity in it; with client-go or "
        "controller-runtime, turn off ReleaseOnCancel",
        "{} released the Lease after another pod had taken it",
    )
    WORK_WITHOUT_LEASE = (
        "workWithoutLease",
        "A process worked before it had won the election.",
        "start the workers only after the Lease is acquired",
        "{} works without having won the election",
    )
    WORKS_AT_SHUTDOWN = (
        "worksAtShutdown",
        "A standby did a leader's work while its pod was terminating.",
        "on SIGTERM, start no workers and run their clean-up only if this process is the leader",
        "{} does the leader's work as it shuts down, although it is a standby",
    )
    SHARED_IDENTITY = (
        "sharedIdentity",
        "Several pods used one identity, so each took the Lease for its own.",
        "use the pod's name, with a random suffix, as the identity",
        "the replicas use the same identity, so each takes the Lease for its own",
    )
    EARLY_TAKEOVER = (
        "earlyTakeover",
        "A pod took the Lease more than a second before it expired.",
        "wait until the Lease has not changed for its whole duration, by the standby's own clock",
        "a standby does not wait for the Lease to expire",
    )
    IDLE_LEADER = (
        "idleLeader",
        "The leader kept its Lease, but stopped working.",
        "retry failed API requests and watches, and exit if a worker dies",
        "the work of {} has stopped, while its election goes on",
    )
    LEFT_ELECTION = (
        "leftElection",
        "A former leader kept running, but never tried to lead again.",
        "exit after losing the Lease, so that the container restarts and rejoins the election",
        "{} runs, but has not campaigned again since it lost the Lease",
    )
    STANDBY_IDLE = (
        "standbyIdle",
        "A standby did not take the expired Lease.",
        "retry the election every few seconds and after any error; see its log for denied requests",
        "{} was running, but did not take the expired Lease",
    )
    STANDBY_QUIT = (
        "standbyQuit",
        "A standby kept running, but stopped asking for the Lease.",
        "retry the election after any error, set a timeout on its requests, and exit if it ends",
        "{} has stopped competing, so it would not take over from the leader",
    )
    SLOW_WARM_UP = (
        "slowWarmUp",
        "A new leader began to work so long after its election that it exceeded `--max-work-gap`.",
        "let standbys fill their caches in advance, as controller-runtime does with EnableWarmup",
        "{} won the election, but began to work only much later",
    )
    GIVES_UP_EARLY = (
        "givesUpEarly",
        "A leader gave up during a fault that its Lease should outlast.",
        "retry failed renewals until the renew deadline, and raise that deadline (RenewDeadline, "
        "--leader-elect-renew-deadline) and the timeout of Lease requests",
        "{} gives up leading long before its Lease expires",
    )
    MISSES_WORK = (
        "missesWork",
        "Objects that were created while nobody led were never handled.",
        "list and reconcile all objects after winning the election, instead of only new events",
        "a new leader does not handle what was created before it was elected",
    )
    STALE_LABEL = (
        "staleLabel",
        "The leader's Service still reaches a former leader, which has kept its label.",
        "let each new leader remove the label from all other pods, and remove it at start-up",
        "{} has kept the label that marks the leader",
    )
    STALE_READINESS = (
        "staleReadiness",
        "The leader's Service still reaches a former leader, which is still ready.",
        "fail the readiness probe or exit as soon as the leadership is lost",
        "{} is still ready, although only a leader should be",
    )
    MISSING_LABEL = (
        "missingLabel",
        "The new leader lacks the label that the leader's Service selects.",
        "set the label after each election, and retry until that succeeds",
        "the new leader lacks the label that marks the leader",
    )
    SLOW_START = (
        "slowStart",
        "The only pod that could have taken over was still starting.",
        "keep a standby that has finished starting; in a rollout, that needs a readiness probe",
        "{} was still starting, and had not yet asked for the Lease",
    )
    NO_STANDBY = (
        "noStandby",
        "There was no standby.",
        "run at least two replicas",
        "no other replica was running",
    )
    SAME_NODE = (
        "sameNode",
        "There was no standby on another node.",
        "spread the replicas over nodes with topologySpreadConstraints",
        "all replicas were on the leader's node",
    )
    LEASE_NOT_RELEASED = (
        "leaseNotReleased",
        "A leader shut down without releasing its Lease, and the wait for the expiry exceeded "
        "your limit.",
        "on SIGTERM, but not after a failed renewal, stop the workers and then release the Lease",
        "{} exited without releasing the Lease, so its successor had to wait for it to expire",
    )
    LONG_LEASE = (
        "longLease",
        "A leader failed, and the wait for its Lease to expire exceeded your limit.",
        "shorten the Lease's duration, together with the renew deadline and the retry period",
        "the successor had to wait for the Lease to expire",
    )
    READY_ONLY_AS_LEADER = (
        "readyOnlyAsLeader",
        "A rollout stalled because only leaders become ready.",
        "let standbys pass the readiness probe too",
        "the new pod {} runs but is not ready, and only leaders have ever been ready",
    )
