"""Drop-in replacements for the binaries of envtest, controller-runtime's test environment.

envtest runs `etcd`, then `kube-apiserver --help` to see whether there is an --insecure-port, then
`kube-apiserver`. It passes flags as --name=value, waits for 200 from etcd's /health and from the
API server's /healthz, and ends both with SIGTERM. The certificates are its own.
"""
