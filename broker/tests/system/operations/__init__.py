"""Growing, maintaining and recovering a cluster."""
