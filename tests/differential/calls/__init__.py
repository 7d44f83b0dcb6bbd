"""Differential test of the Engine API: generated sequences of calls, on the reference engine and on ours."""
