"""The parts of scripts/kafka-suites."""
