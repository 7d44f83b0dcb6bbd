"""One recording plugin of every kind, and the calls that it gets from each engine."""
