"""Usage: defaults.py redis-py/(sentinel|cluster) FILE CA PASSWORD HOST:PORT...

Runs the workload that DefaultClient.cs describes.
"""
import itertools
import os
import sys
import threading
import time

import redis

variant, path, ca_file, password, *addresses = sys.argv[1:]
library, mode = variant.split("/")
nodes = [(address.split(":")[0], int(address.split(":")[1])) for address in addresses]
options = {"username": "app", "password": password, "ssl": True, "ssl_ca_certs": ca_file}
if mode == "cluster":
    client = redis.RedisCluster(startup_nodes=[redis.cluster.ClusterNode(*node) for node in nodes], **options)
else:
    client = redis.Sentinel(nodes, sentinel_kwargs=options, **options).master_for("firecloud")


def repeat(worker, pause_ms, operation):
    for step in itertools.count(1):
        started = time.time()
        try:
            result = operation(step)
        except Exception as error:
            result = f"error {error!r}"
        with open(path, "a") as file:
            file.write(f"{worker} {started * 1000:.0f} {time.time() * 1000:.0f} {result}\n")
        time.sleep(pause_ms / 1000)


workers = [(counter, 20, lambda _, key=f"app:{library}:{counter}": client.incr(key)) for counter in "abcd"]
workers.append(("push", 50, lambda job: client.lpush(f"app:{library}:jobs", job) and job))
workers.append(("pop", 10, lambda _: int((client.brpop(f"app:{library}:jobs", 1) or [0, 0])[1])))
for arguments in workers:
    threading.Thread(target=repeat, args=arguments).start()
while mode == "cluster":
    time.sleep(0.1)
    if os.path.exists(f"{path}.scan"):
        try:
            keys = [key.decode() for key in client.scan_iter()]
        except Exception as error:
            keys = [f"error {error!r}"]
        with open(f"{path}.keys", "w") as file:
            file.write("\n".join(keys))
        os.remove(f"{path}.scan")
