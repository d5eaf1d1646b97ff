"""Transfers over slow links: each must finish, cross its link once, and depose no leader."""
