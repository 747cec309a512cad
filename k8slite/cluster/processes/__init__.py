"""How the processes of a cluster are forked and how they are supervised."""
