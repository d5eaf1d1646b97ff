"""Raw requests for transactions."""
