#!/usr/bin/env python3
"""Runs runc without resource limits (rlimits), because a test host that is itself a container may not be allowed to set them."""
import json
import os
import sys

arguments = sys.argv[1:]
if "--bundle" in arguments and "create" in arguments:
    file = os.path.join(arguments[arguments.index("--bundle") + 1], "config.json")
    with open(file) as text:
        config = json.load(text)
    config["process"].pop("rlimits", None)
    with open(file, "w") as text:
        json.dump(config, text)
os.execvp("runc", ["runc", *arguments])
