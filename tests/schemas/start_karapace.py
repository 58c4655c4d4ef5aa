"""Runs Karapace from a checkout, without two modules that its build makes."""

import runpy
import sys
from unittest.mock import Mock

# The formatter for Protobuf is written in Go, and is off by default.
sys.modules["karapace.core.protobuf.protopace.protopace"] = Mock()
sys.modules["karapace.version"] = Mock(__version__="checkout")
runpy.run_module("karapace", run_name="__main__", alter_sys=True)
