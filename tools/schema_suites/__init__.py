"""The parts of tools/schema-suites."""
