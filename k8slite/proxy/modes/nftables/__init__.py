"""Services by nftables."""
