#!/bin/sh
# Changes the ApplicationSet, so that its controller updates the Application.
exec kubectl patch applicationset work --type merge \
    --patch "spec: {template: {spec: {source: {path: p$(date +%s%N)}}}}"
