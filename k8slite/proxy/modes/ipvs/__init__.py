"""Services by IPVS."""
