"""The former place of `raftkv.base.linux.netns`, which the kubelet needs too."""

from raftkv.base.linux.netns import HERE, NetnsThread

__all__ = ["HERE", "NetnsThread"]
