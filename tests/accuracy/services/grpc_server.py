"""A grpcio server whose health check takes LATENCY seconds, except for the kubelet."""

import os
import signal
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import grpc

SERVING = b"\x08\x01"


def check(request, context):
    if "kube-probe" not in dict(context.invocation_metadata())["user-agent"]:
        time.sleep(float(os.environ["LATENCY"]))
    return SERVING


def main():
    stopping = threading.Event()
    signal.signal(signal.SIGTERM, lambda *_: stopping.set())
    methods = {"Check": grpc.unary_unary_rpc_method_handler(check)}
    health = grpc.method_handlers_generic_handler("grpc.health.v1.Health", methods)
    server = grpc.server(ThreadPoolExecutor(64), [health])
    address = f"0.0.0.0:{os.environ['PORT']}"
    if os.environ["TLS"]:
        pem = Path(os.environ["TLS"]).read_bytes()
        server.add_secure_port(address, grpc.ssl_server_credentials([(pem, pem)]))
    else:
        server.add_insecure_port(address)
    server.start()
    while not stopping.wait(0.05):
        continue
    server.stop(20 if os.environ["GRACEFUL"] else None).wait()


if __name__ == "__main__":
    main()
