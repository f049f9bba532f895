#!python
"""The wheel's `anneal` command, which executes the bundled binary. The installer rewrites the first line."""

import importlib.util
import os
import signal
import sys

# Locate the package without importing it, because gRPC is slow to load.
binary = os.path.join(os.path.dirname(importlib.util.find_spec("anneal").origin), "bin", "anneal")
# Python ignores these signals, and the binary would inherit that setting.
for number in (signal.SIGPIPE, signal.SIGXFSZ):
    signal.signal(number, signal.SIG_DFL)
os.execv(binary, [binary, *sys.argv[1:]])
