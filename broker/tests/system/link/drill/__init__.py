"""The drill of links: an operator moves a busy cluster into Flotilla again and again, and things go wrong."""
