"""Records with schemas: a registry, real serializers, and the parts of the point `schemas`."""
