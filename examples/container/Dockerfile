# k8slite with all that it can use. The context of the build is the top of k8slite's source.
ARG BASE=debian:13-slim
FROM $BASE

RUN apt-get update \
    && apt-get install -y --no-install-recommends \
        busybox-static ca-certificates curl e2fsprogs iproute2 iptables jq kmod nftables \
        python3-venv runc slirp4netns tini \
    && rm -rf /var/lib/apt/lists/*

COPY pyproject.toml README.md LICENSE NOTICE /src/
COPY bench /src/bench
COPY netsim /src/netsim
COPY raftkv /src/raftkv
COPY k8slite /src/k8slite
COPY examples/container/serve.sh /usr/local/bin/serve
# Git on Windows may have changed the script's mode, and the ends of its lines.
RUN python3 -m venv /opt/k8slite \
    && /opt/k8slite/bin/pip install --no-cache-dir '/src[kubectl,clients]' \
    && ln -s /opt/k8slite/bin/k8slite /opt/k8slite/bin/raftkv /opt/k8slite/bin/kubectl /usr/local/bin \
    && sed -i 's/\r$//' /usr/local/bin/serve \
    && chmod 755 /usr/local/bin/serve

ENV LANG=C.UTF-8 \
    K8SLITE_HOME=/var/lib/k8slite/clusters \
    K8SLITE_CACHE=/var/lib/k8slite/cache \
    KUBECONFIG=/var/lib/k8slite/clusters/local/kubeconfig
# Pods cannot have their overlays on the container's own.
VOLUME /var/lib/k8slite
WORKDIR /host
ENTRYPOINT ["tini", "--"]
CMD ["serve"]
