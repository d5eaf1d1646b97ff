"""The fault drill: small faults on small clusters, while a probe uses every partition."""
