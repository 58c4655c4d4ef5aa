"""The conformance suite of the client libraries. docs/guides/clients.md describes it."""
