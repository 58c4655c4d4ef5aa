"""The parts of tools/kafka-suites."""
