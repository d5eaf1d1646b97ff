"""The data and the interface of earlier releases."""
