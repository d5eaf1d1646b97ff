"""Stand-ins on loopback for the services of Google and Azure, for credential endpoints, and for a proxy."""
