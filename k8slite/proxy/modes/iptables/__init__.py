"""The iptables proxy mode."""
