#!/bin/sh
# Runs Argo CD's ApplicationSet controller as the container's main process, and keeps its log.
export ARGOCD_BINARY_NAME=argocd-applicationset-controller
export ARGOCD_LOG_FORMAT_TIMESTAMP=2006-01-02T15:04:05.000Z07:00
mkfifo /tmp/output
tee -a "/logs/$POD.log" </tmp/output &
exec /package/env/bin/argocd --enable-leader-election --loglevel debug >/tmp/output 2>&1
