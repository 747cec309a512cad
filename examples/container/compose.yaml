# In this directory: docker compose up. The manual's page is docs/start/install.md.
name: k8slite
services:
  k8slite:
    image: k8slite
    pull_policy: never
    build:
      context: ../..
      dockerfile: examples/container/Dockerfile
      args:
        BASE: ${K8SLITE_BASE:-debian:13-slim}
    container_name: k8slite
    hostname: k8slite
    privileged: true
    stop_grace_period: 2m
    ports:
      - 127.0.0.1:6443:7443
      - 127.0.0.1:8001:8001
    volumes:
      - data:/var/lib/k8slite
      - ${K8SLITE_FILES:-.}:/host
      - /lib/modules:/lib/modules:ro  # for IPVS
volumes:
  data:
