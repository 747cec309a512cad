"""`raftkv plan`: how many members, in which sites, and with which timeouts."""
