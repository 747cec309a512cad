"""The scheduler: a pure view of the cluster, plugins that filter and score nodes, and a loop that
binds.

scheduler.py                    the loop, which decides for one pod at a time; start here
handlers.py queue.py hints.py   turn watch events into pods to try, and wake rejected pods
cache/                          the view of the cluster
cycle/ extenders.py devices/    choose a node, ask external services, and allocate devices
binding.py bind/                the binding cycle, and what it waits for
plugins/ loader.py              the built-in plugins, and those of other packages
framework.py extension_points.py results.py plugin_api.py
                                the API of plugins
guard.py errors.py              make a plugin's error fail only one pod, and report it
config.py profile.py            the configuration, and the plugins of one scheduler name
metrics.py                      kube-scheduler's metrics
"""
