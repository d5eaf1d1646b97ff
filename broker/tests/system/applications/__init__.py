"""Two applications whose state must survive a restore or a promotion. The backup drill and the link drill run them."""
