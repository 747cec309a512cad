"""The clients of an application on a real cluster, as root and as an ordinary user."""

import re
import shutil

import pytest
import yaml

from k8slite.lab.checkers import judge
from k8slite.lab.journal import Call, ClientStarted, Step, read_journal
from tests.k8slite.cluster.real import cluster
from tests.needs import require_privileges
from tests.ordinary import as_user, make_home

pytestmark = [pytest.mark.long, pytest.mark.machine, pytest.mark.slow]

# kv-1 has the data. A client writes to its own pod and then, if it can, to kv-1.
SCENARIO = yaml.safe_load(r"""
apiVersion: k8slite.io/v1
kind: Scenario
spec:
  setup:
  - apiVersion: v1
    kind: Service
    metadata: {name: kv}
    spec: {clusterIP: None, selector: {app: kv}}
  - apiVersion: apps/v1
    kind: StatefulSet
    metadata: {name: kv}
    spec:
      serviceName: kv
      replicas: 2
      podManagementPolicy: Parallel
      selector: {matchLabels: {app: kv}}
      template:
        metadata: {labels: {app: kv}}
        spec:
          terminationGracePeriodSeconds: 0
          containers:
          - name: kv
            image: busybox
            command:
            - sh
            - -c
            - |
              mkdir -p /www/cgi-bin; cd /www; touch set
              printf '#!/bin/sh\necho $QUERY_STRING >> /www/set; echo' > cgi-bin/add
              chmod +x cgi-bin/add; exec httpd -f -p 8080
  apps: [{name: kv, pods: default/app=kv}]
  load:
  - set:
      rate: 4
      concurrency: 2
      client:
        run: |
          get() { busybox timeout $1 busybox wget -qO- "http://$2:8080/$3"; }
          while read -r line; do
            value=${line##* }; add=cgi-bin/add?${value%?}
            case $line in
              *add*) get 4 127.0.0.1 $add && { get 1 kv-1.kv $add || true; } ;;
              *) all=$(get 4 kv-1.kv set) ;;
            esac && type=ok || type=info
            echo "{\"type\": \"$type\", \"value\": [$(echo $all | tr ' ' ,)]}"
          done
  - lock:
      rate: 10
      concurrency: 1
      client:
        image: busybox
        env: {LOCK: /in-the-image}
        command: |
          test ! -e /sys/kernel -a "$(hostname)" = $K8SLITE_POD || exit
          grep -q svc /etc/resolv.conf || exit
          while read -r line; do
            case $line in *acquire*) mkdir $LOCK ;; *) rmdir $LOCK ;; esac || exit
            echo '{"type": "ok"}'
          done
  steps:
  - wait: 1s
  - partition: {target: "pod:default/kv-0", peers: "pod:default/kv-1", for: 4s}
  - wait: 5s
  - delete: {apiVersion: v1, kind: Pod, metadata: {name: kv-0}}
  - wait: 2s
""")


@pytest.mark.tool("busybox")
@pytest.mark.parametrize("user", [pytest.param("root", marks=pytest.mark.campaign), "ordinary"])
def test_clients_are_on_the_side_of_their_pod_and_follow_it(user):
    if user == "root":
        require_privileges()
    home = make_home(0) if user == "root" else make_home()
    (home / "s.yaml").write_text(yaml.safe_dump(SCENARIO))
    (home / "s.yaml").chmod(0o644)
    try:
        with cluster(home / "c", "clients", () if user == "root" else as_user()) as made:
            flags = ("--control-planes", "1", "--nodes", "1", "--runtime", "oci")
            code, words = made.run("up", "--detach", "--fast", *flags)
            if "--runtime oci is not available" in words:
                pytest.skip(words)
            assert code == 0, words
            code, words = made.run("chaos", "run", f"{home}/s.yaml", "--report", f"{home}/out")
        assert code == 1, words
        journal = read_journal(home / "out/journal.jsonl")
    finally:
        shutil.rmtree(home)
    verdict = judge(journal)
    assert re.match(r"kv lost \d+ of \d+ acknowledged writes", verdict.check("set").text), words
    assert verdict.check("lock").result == "pass", words
    assert "was not checked" not in words
    pods = {each.process: each for each in journal.of(ClientStarted) if each.load == "set"}
    calls = {call.invoked: call for call in journal.of(Call) if call.load == "set"}
    lost = [calls[mark.invoked] for mark in verdict.check("set").marks if mark.label == "lost"]
    assert any(pods[call.process].pod == "default/kv-0" for call in lost)
    (deleted,) = (step.t for step in journal.of(Step) if step.text.startswith("delete"))
    served = (pods[call.process] for call in calls.values() if call.outcome == "ok")
    assert any(each.pod == "default/kv-0" and each.t > deleted for each in served)
