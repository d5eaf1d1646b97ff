"""Large loads and scarce resources."""
