"""The conformance suite of the client libraries. docs/internals/conformance.md describes it."""
