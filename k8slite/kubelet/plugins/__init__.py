"""The registration of CSI and DRA drivers."""
