"""Services by relays in the proxy's own process."""
