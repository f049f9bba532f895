"""A script that the tests run, kill and run again: `script.py SIZE…`."""

import sys

from cloud import make_box, make_lid

import anneal

if len(sys.argv) == 1:
    anneal.flow("boxes").undo()
    sys.exit()
with anneal.flow("boxes") as flow:
    for size in sys.argv[1:]:
        make_lid(make_box(int(size)))
print(flow.wait())
