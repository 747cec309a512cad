#!/bin/sh
# Runs a cluster and its dashboard until the container stops. The arguments are flags of `k8slite up`.
set -eu

stop() {
    if [ -n "${dashboard:-}" ] && kill "$dashboard" 2>/dev/null; then
        wait "$dashboard" || true
    fi
    k8slite stop
    exit 0  # in a trap, a bare exit would give the code of the interrupted wait
}
trap stop TERM INT

# Docker forwards the host's port 6443 to 7443, so one kubeconfig works in and outside the
# container.
k8slite up --detach --port 6443 --publish 0.0.0.0:7443:apiserver "$@"
install -m 600 "$KUBECONFIG" kubeconfig
chown --reference=. kubeconfig || true
echo "On the host, the file kubeconfig is in the directory that is mounted at $PWD."

k8slite dashboard --all-addresses --port 8001 --rate 0 &
dashboard=$!

# The container outlives the dashboard, so that `k8slite stop` and `k8slite down` work in it.
sleep infinity &
wait $!
