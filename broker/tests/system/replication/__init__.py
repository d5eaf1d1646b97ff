"""Elections and replication while nodes are killed, paused or cut off."""
