"""Stubs that are generated from the protos of the API."""
