"""The parts of scripts/schema-suites."""
