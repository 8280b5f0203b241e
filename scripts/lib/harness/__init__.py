"""Starts nodes, forges and repositories for the tests and benchmarks in scripts/.

A script adds scripts/lib to `sys.path` before it imports this package or its own modules.
"""
