"""Services by iptables."""
