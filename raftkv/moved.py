"""Former names of modules, classes and functions, which stay importable."""

from typing import Final

MODULES: Final[dict[str, str]] = {
    "raftkv.base.http_server": "raftkv.base.http.server",
    "raftkv.bench.load.filling": "raftkv.bench.stores.filling",
    "raftkv.bench.progress": "raftkv.base.cli.progress",
    "raftkv.etcd.rpc": "raftkv.base.grpc.service",
    "raftkv.etcd.schema": "raftkv.base.grpc.etcd_messages",
    "raftkv.host": "raftkv.base.host",
    "raftkv.os_file": "raftkv.base.linux.file",
    "raftkv.os_host": "raftkv.base.linux.host",
    "raftkv.os_slices": "raftkv.base.linux.timeslice",
    "raftkv.os_sync": "raftkv.base.linux.fsync",
    "raftkv.plan.formulas": "raftkv.bench.sites.formulas",
    "raftkv.polling": "raftkv.base.polling",
    "raftkv.server.comparing": "raftkv.server.corruption",
    "raftkv.server.leasing": "raftkv.server.leases",
    "raftkv.server.sessions": "raftkv.server.connections",
    "raftkv.streams": "raftkv.base.streams",
    "raftkv.tls": "raftkv.base.tls",
}
"""The present module for each former one."""

NAMES: Final[dict[str, dict[str, str]]] = {
    "raftkv.base.grpc.protocol": {"Gathered": "MessageBuffer", "Unreached": "NotSent"},
    "raftkv.base.grpc.service": {
        "Headers": "raftkv.base.grpc.protocol:Headers",
        "MESSAGE_BYTES_MAX": "raftkv.base.grpc.protocol:MESSAGE_BYTES_MAX",
        "RpcError": "raftkv.base.grpc.protocol:GrpcError",
        "frame": "raftkv.base.grpc.protocol:frame_bytes",
        "outcome_headers": "raftkv.base.grpc.protocol:outcome_headers",
        "split_messages": "raftkv.base.grpc.protocol:split_messages",
    },
    "raftkv.base.linux.timeslice": {"step_back": "set_low_priority"},
    "raftkv.base.streams": {
        "CROWDED_BYTES": "raftkv.outbox:CROWDED_BYTES",
        "CROWDED_MESSAGES": "raftkv.outbox:CROWDED_MESSAGES",
        "Outbox": "raftkv.outbox:Outbox",
    },
    "raftkv.bench.load.closed_loop": {"Conversation": "LoadConnection"},
    "raftkv.bench.load.watch_receiver": {"Unsound": "WatchViolation"},
    "raftkv.bench.scenarios.catchup": {"Absence": "CatchupScenario"},
    "raftkv.server.batching": {"CommitNews": "CommitNotifier"},
    "raftkv.server.catch_up": {"CatchUp.look": "check"},
    "raftkv.server.corruption": {"Comparing": "CorruptionChecker"},
    "raftkv.server.incarnations": {"Incarnations.look": "observe"},
    "raftkv.server.leases": {"Leasing": "LeaseManager"},
    "raftkv.server.main": {"open_server": "raftkv.server.running:open_server"},
    "raftkv.server.reporting": {"Reporter.look": "check"},
    "raftkv.etcd.translate": {
        "range_operation": "raftkv.former:range_operation",
        "put_command": "raftkv.former:put_command",
        "delete_command": "raftkv.former:delete_command",
        "txn_command": "raftkv.former:txn_command",
    },
    "raftkv.etcd.users": {"user_methods": "raftkv.former:user_methods"},
    "raftkv.mvcc.sizes": {"check_answer": "raftkv.former:check_answer"},
    "raftkv.mvcc.snapshot": {"additions_of": "raftkv.former:additions_of"},
    "raftkv.mvcc.txn": {"check_operations": "raftkv.former:check_operations"},
    "raftkv.server.peer": {"read_greeting": "raftkv.former:read_greeting"},
}
"""By present module, the present name for each former one."""
