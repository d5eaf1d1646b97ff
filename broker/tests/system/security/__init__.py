"""TLS, authentication, authorization and hostile input."""
