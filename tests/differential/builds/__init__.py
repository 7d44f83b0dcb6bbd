"""Differential test of builds: generated Dockerfiles on our engine and on the reference. See ../README.md."""
