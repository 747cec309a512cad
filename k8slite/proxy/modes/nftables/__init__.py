"""The nftables proxy mode."""
