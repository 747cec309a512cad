"""The IPVS proxy mode."""
