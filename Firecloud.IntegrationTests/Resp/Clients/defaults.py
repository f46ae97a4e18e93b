"""Usage: defaults.py redis-py FILE CA PASSWORD HOST:PORT...

Runs the workload that DefaultClient.cs describes.
"""
import itertools
import sys
import threading
import time

import redis

_, path, ca_file, password, *addresses = sys.argv[1:]
nodes = [(address.split(":")[0], int(address.split(":")[1])) for address in addresses]
options = {"username": "app", "password": password, "ssl": True, "ssl_ca_certs": ca_file}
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


workers = [(counter, 20, lambda _, key=f"app:{counter}": client.incr(key)) for counter in "abcd"]
workers.append(("push", 50, lambda job: client.lpush("app:jobs", job) and job))
workers.append(("pop", 10, lambda _: int((client.brpop("app:jobs", 1) or [0, 0])[1])))
for arguments in workers:
    threading.Thread(target=repeat, args=arguments).start()
