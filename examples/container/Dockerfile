# k8slite with its optional programs and clients. Build it from the top of the source tree.
ARG BASE=debian:13-slim
FROM $BASE

RUN apt-get update \
    && apt-get install -y --no-install-recommends \
        busybox-static ca-certificates containernetworking-plugins \
        curl e2fsprogs git iproute2 iptables jq kmod make nftables \
        python3-venv runc slirp4netns tini \
    && rm -rf /var/lib/apt/lists/*

# The locked dependencies come first, so that a change to the source does not install them again.
COPY .ci/demo.lock requirements.lock /src/
RUN python3 -m venv /opt/k8slite \
    && /opt/k8slite/bin/pip install --no-cache-dir --no-deps --require-hashes -r /src/demo.lock \
    && grep -o '^[a-z][^\\]*' /src/requirements.lock >/src/constraints.txt \
    && /opt/k8slite/bin/pip install --no-cache-dir -c /src/constraints.txt \
        etcd3gw psycopg2-binary pymongo PyMySQL redis

COPY pyproject.toml README.md LICENSE NOTICE /src/
COPY bench /src/bench
COPY netsim /src/netsim
COPY raftkv /src/raftkv
COPY k8slite /src/k8slite
COPY examples/container/serve.sh /usr/local/bin/serve
# Git on Windows may have changed the script's mode and line endings.
RUN /opt/k8slite/bin/pip install --no-cache-dir --no-index --no-build-isolation '/src[kubectl,clients]' \
    && ln -s /opt/k8slite/bin/k8slite /opt/k8slite/bin/raftkv /opt/k8slite/bin/kubectl /usr/local/bin \
    && sed -i 's/\r$//' /usr/local/bin/serve \
    && chmod 755 /usr/local/bin/serve

ENV LANG=C.UTF-8 \
    K8SLITE_HOME=/var/lib/k8slite/clusters \
    K8SLITE_CACHE=/var/lib/k8slite/cache \
    KUBECONFIG=/var/lib/k8slite/clusters/local/kubeconfig
# Pods use overlayfs, which cannot be nested in the container's own overlayfs.
VOLUME /var/lib/k8slite
WORKDIR /host
ENTRYPOINT ["tini", "--"]
CMD ["serve"]
