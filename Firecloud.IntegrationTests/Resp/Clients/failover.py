"""Usage: failover.py redis-py|celery|celery-worker sentinel|proxy FILE HOST:PORT...

Uses the settings of docs/guides/redis-clients.md, and appends the start and end time of each successful operation to FILE.
ClientFailoverTests runs this script.
"""
import socket
import sys
import time

import redis

library, route, path, *addresses = sys.argv[1:]
nodes = [(address.split(":")[0], int(address.split(":")[1])) for address in addresses]
keepalive = {socket.TCP_KEEPIDLE: 1, socket.TCP_KEEPINTVL: 1, socket.TCP_USER_TIMEOUT: 2000}
timeouts = {"socket_connect_timeout": 0.25, "socket_timeout": 2, "socket_keepalive": True, "socket_keepalive_options": keepalive}
sentinel_timeouts = {"socket_connect_timeout": 0.25, "socket_timeout": 0.5}


def log(started):
    with open(path, "a") as file:
        file.write(f"{started * 1000:.0f} {time.time() * 1000:.0f}\n")


def repeat(operation):
    while True:
        try:
            operation(time.time())
        except Exception as error:
            print(repr(error), flush=True)
        time.sleep(0.25)


if library == "redis-py":
    if route == "sentinel":
        client = redis.Sentinel(nodes, sentinel_kwargs=sentinel_timeouts, **timeouts).master_for("firecloud")
    else:
        client = redis.Redis(*nodes[0], **timeouts)
    repeat(lambda started: (client.incr("redis-py"), log(started)))

from celery import Celery

app = Celery("jobs", broker=";".join(f"{'sentinel' if route == 'sentinel' else 'redis'}://{address}" for address in addresses))
app.conf.broker_transport_options = {"master_name": "firecloud", "sentinel_kwargs": sentinel_timeouts, **timeouts}
app.conf.broker_connection_max_retries = None
app.conf.worker_prefetch_multiplier = 100  # Otherwise, the worker would be slower than the producer.
app.conf.task_default_queue = f"celery-{route}"
record = app.task(name="record")(log)
if library == "celery-worker":
    app.worker_main(["worker", "--concurrency=1", f"--hostname={route}", "--without-mingle", "--without-gossip"])
else:
    repeat(lambda started: record.apply_async([started], retry=False))
