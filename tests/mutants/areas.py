"""The code that is mutated, and the tests that should notice."""

from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).parents[2]


class Area(NamedTuple):
    """Each field lists patterns, separated by spaces."""

    sources: str
    safety_tests: str
    other_tests: str
    ignored: str = ""
    """The functions and classes in `sources` that enforce no safety rule."""


def files_of(patterns):
    """Expand glob patterns into paths relative to the repository."""
    found = []
    for pattern in patterns.split():
        matches = sorted(str(path.relative_to(ROOT)) for path in ROOT.glob(pattern))
        if not matches:
            raise SystemExit(f"no file matches {pattern}: correct it in tests/mutants/areas.py")
        found += matches
    return found


def within(directory, names):
    return " ".join(f"{directory}/{name}.py" for name in names.split()) + " "


AREAS = {
    "raft": Area(
        within("raftkv/raft", "candidate core follower leader log membership node progress")
        + within("raftkv/raft", "quorum reads replication turns voter"),
        "tests/safety/test_raft*.py",
        "tests/raftkv/raft/test_*.py",
    ),
    "wal": Area(
        within("raftkv/storage", "wal replay records snapshots"),
        "tests/safety/test_wal*.py",
        "tests/raftkv/storage/test_*.py "
        + within("tests/raftkv/server", "test_disk test_transfers"),
    ),
    "sessions": Area(
        within("raftkv", "mvcc/sessions client/session server/pending server/session_expiry"),
        "tests/safety/test_sessions*.py",
        within("tests/raftkv", "*/test_sessions client/test_outcomes server/test_disk")
        + within("tests/raftkv", "server/test_three_members server/test_batching"),
    ),
    "election": Area(
        within("k8slite", "client/leader client/fence api/fencing apiserver/registry/verbs/fencing")
        + within("raftkv/client", "election lease"),
        within("tests/safety", "test_election* test_fencing test_locks"),
        within("tests/k8slite", "client/test_leader apiserver/test_claims")
        + within("tests/raftkv/client", "test_election test_known_bugs"),
        ignored="why_vacant",
    ),
    "auth": Area(
        within("k8slite/apiserver/auth", "accounts authenticate authorize bootstrap_tokens")
        + within("k8slite/apiserver/auth", "front_proxy impersonation jose jwt nodes oidc rbac")
        + within("k8slite/apiserver/auth", "webhooks")
        + within("raftkv", "mvcc/permissions server/access server/tokens"),
        "tests/safety/test_*auth*.py",
        within("tests/k8slite/apiserver", "test_identity test_impersonation test_nodes")
        + within("tests/k8slite/apiserver", "test_tokens test_reviews test_escalation test_tls")
        + within("tests/raftkv", "mvcc/test_permissions"),
        ignored="refusal Replies",
    ),
    "verdicts": Area(
        within("k8slite/lab", "checkers/verdicts checkers/checker journal/verdict")
        + within("k8slite/lab/checkers", "control_plane/* run/*"),
        "tests/k8slite/lab/checkers/test_verdict*.py",
        "tests/k8slite/lab/checkers/test_*.py",
        ignored="*json seconds show __str__ Failover _in_context _first_difference _sum_text",
    ),
    "scheduler": Area(
        within("k8slite/scheduler/plugins", "basics node_affinity pod_affinity resources spread")
        + within("k8slite/scheduler/plugins", "taints volume_limits volumes"),
        "tests/safety/test_scheduling*.py",
        within("tests/k8slite/scheduler", "test_plugins test_decide test_volumes test_counters")
        + within("tests/k8slite/scheduler", "test_config test_extended test_preemption"),
        # Scores choose among the nodes that fit, and hints only tell when to try again.
        ignored="__init__ *score* normalize concerns PrioritySort BalancedAllocation balance "
        "read_weights interpolated _least _most _by_shape _wish _weigh _on_* _frees* _finds _hint "
        "_opens _suits _offers _backs _counts _places _lets_in _shares_volumes _is_elsewhere "
        "_waits_for_consumer _allows_more _had_volumes is_its_claim _other_topologies _grew "
        "_publishes_no_capacity",
    ),
    "garbage": Area(
        within("k8slite/controllers/objects", "garbage_collector ownership_graph namespaces"),
        "tests/safety/test_garbage*.py",
        within("tests/k8slite/controllers", "test_garbage test_custom_garbage test_deletion_order"),
        ignored="_warn _condition*",
    ),
    "mvcc": Area(
        within("raftkv/mvcc", "keyindex machine paging ranges snapshot steps store txn"),
        within("tests/safety", "test_mvcc test_permissions test_watches"),
        "tests/raftkv/mvcc/test_*.py",
        # These only choose how the work is split.
        ignored="is_long _count_deleted changes_since",
    ),
    "permissions": Area(
        within("raftkv/mvcc", "auth permissions"),
        within("tests/safety", "test_permissions test_store_auth*"),
        "tests/raftkv/mvcc/test_permissions.py",
    ),
    "leases": Area(
        within("raftkv", "mvcc/leases server/leases"),
        within("tests/safety", "test_leases*"),
        within("tests/raftkv", "*/test_lease* mvcc/test_machine"),
    ),
    "watches": Area(
        within("raftkv", "mvcc/watchers server/watch_streams"),
        within("tests/safety", "test_watches"),
        within("tests/raftkv", "mvcc/test_watchers mvcc/test_steps server/test_watch_rounds"),
    ),
    "cache": Area(
        within("k8slite/apiserver/watching", "cache entry events index subscription watch*"),
        within("tests/safety", "test_watch_cache*"),
        "tests/k8slite/apiserver/test_cache.py",
    ),
    "stateful": Area(
        within("k8slite/controllers/workloads", "stateful*"),
        within("tests/safety", "test_stateful"),
        within("tests/k8slite/controllers", "test_stateful test_claim_owners"),
        ignored="_recreation",
    ),
    "volumes": Area(
        within("k8slite", "controllers/storage/*volume* api/helpers/volume_match"),
        within("tests/safety", "test_volumes*"),
        within("tests/k8slite/controllers", "test_volumes test_attachments"),
        ignored="why_blocked _news",
    ),
    "attacher": Area(
        within("k8slite", "controllers/storage/local_attacher kubelet/volumes/attached"),
        within("tests/safety", "test_volumes_attacher*"),
        within("tests/k8slite", "controllers/test_local_attacher kubelet/test_attached_volumes"),
    ),
    "cleanup": Area(
        within("k8slite/lab/objects", "cleanup cleanup_plan impact ownership provenance removal")
        + within("k8slite/cluster", "state/creation_log trash"),
        within("tests/k8slite/lab/objects", "test_cleanup* test_impact")
        + within("tests/k8slite/cluster", "test_trash"),
        within("tests/k8slite/lab/objects", "test_ownership test_origins"),
    ),
    "restore": Area(
        within("k8slite/lab/objects", "restore_plan restoring")
        + within("k8slite/lab/worlds/processes", "restored_files restorer trash_of_runs")
        + within("k8slite/cluster", "trash"),
        within("tests/k8slite/lab/objects", "test_restore_plan")
        + within("tests/k8slite/cluster", "test_trash")
        + within("tests/k8slite/lab/worlds/processes", "test_restored_files test_trash_of_runs"),
        within("tests/k8slite/lab/objects", "test_cleanup_trash"),
    ),
    "backups": Area(
        within("k8slite/cluster/backup", "archive contents manifest objects relocation restoring")
        + within("k8slite/cluster/backup", "saving settings sparse trees")
        + within("raftkv", "server/backups storage/backup"),
        within("tests/safety", "test_backup*"),
        "tests/k8slite/cluster/test_backup_sparse.py",
    ),
    "histories": Area(
        within("k8slite/lab", "checkers/histories/history kits/history/checks/*")
        + within("k8slite/lab/kits/history/transactions", "appends cycles dependencies")
        + within("k8slite/lab/kits/history/transactions", "graph levels lists unread")
        + within("k8slite/lab/checkers", "changes linearizability"),
        within("tests/k8slite/lab/kits/history", "test_histories*"),
        within("tests/k8slite/lab/checkers", "test_*histor*")
        + within("tests/k8slite/lab/kits/history", "test_client_histories test_history_causes")
        + within("tests/k8slite/lab/kits/history", "transactions/test_*"),
        ignored="shown when *describe* call_text _remarks _violation _absence",
    ),
    "databases": Area(
        within("k8slite/lab/kits/database", "failovers losses runs"),
        within("tests/k8slite/lab/kits/database", "test_losses"),
        within("tests/k8slite/lab/kits/database", "test_endpoints test_members"),
    ),
    "leaders": Area(
        within("k8slite/lab/journal/leadership", "leases lease_updates elections work")
        + within("k8slite/lab/kits/leader", "excuses"),
        within("tests/k8slite/lab", "journal/leadership/test_lease_terms")
        + within("tests/k8slite/lab", "kits/leader/test_late_work"),
        within("tests/k8slite/lab", "kits/leader/test_leader_work runner/test_lease_holders")
        + within("tests/k8slite/lab", "kits/leader/test_work_model"),
    ),
    "diagnoses": Area(
        within("k8slite/lab/kits/service", "episodes explaining fixes launchers notes outages")
        + within("k8slite/lab/kits/service", "probe_failures restarts rules turnover upstreams"),
        within("tests/k8slite/lab/kits/service", "test_diagnoses*"),
        within("tests/k8slite/lab/kits/service", "test_unknown_pods test_notes test_outage_causes"),
        ignored="text who who_was short",
    ),
}
