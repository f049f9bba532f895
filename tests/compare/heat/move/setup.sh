#!/bin/sh
echo ready > "$heat_outputs_path.result"
