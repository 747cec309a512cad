"""Sends invoices from one replica at a time, using the Kubernetes client's leader election.

It has a bug that `k8slite chaos leader` finds. docs/testing/leaders.md shows how to fix it.
"""

import itertools
import os
import socket
import time

from kubernetes import config
from kubernetes.leaderelection.electionconfig import Config
from kubernetes.leaderelection.leaderelection import LeaderElection
from kubernetes.leaderelection.resourcelock.leaselock import LeaseLock


def send_invoices():
    for number in itertools.count(1):
        print(f"sent invoice {number}", flush=True)
        time.sleep(0.5)


def main(lock_class=LeaseLock):
    config.load_incluster_config()
    election = Config(
        lock_class("billing", "default", socket.gethostname()),
        lease_duration=15,
        renew_deadline=10,
        retry_period=2,
        onstarted_leading=send_invoices,
        onstopped_leading=lambda: os._exit(1),
    )
    LeaderElection(election).run()


if __name__ == "__main__":
    main()
