"""Usage: redis-load.py CLUSTER_DIRECTORY MACHINE...

Increments one counter through each machine over TLS until the file CLUSTER_DIRECTORY/stop exists. Exits with code 1 if a call to
a running node fails or a counter is wrong. The file MACHINE/stopped marks a node that is not running. Each connection logs in
with the content of app-password, and then copies the password to MACHINE/password-in-use.
"""
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import redis

CALLS_PER_CONNECTION = 20
cluster = Path(sys.argv[1])


def run(machine):
    stopped, last, unknown = cluster / machine / "stopped", 0, 0
    while not (cluster / "stop").exists():
        if stopped.exists():
            time.sleep(0.02)
            continue
        password = (cluster / "app-password").read_text()
        client = redis.Redis(
            machine, 7379, username="app", password=password.strip(), ssl=True, ssl_ca_certs=cluster / "ca.crt", socket_timeout=30
        )
        try:
            for _ in range(CALLS_PER_CONNECTION):
                value = client.incr(f"app:{machine}")
                assert last < value <= last + 1 + unknown, f"{machine}: the counter went from {last} to {value}."
                last, unknown = value, 0
                time.sleep(0.03)
            (cluster / machine / "password-in-use").write_text(password)
        except redis.RedisError as error:
            assert stopped.exists(), f"{machine}: {error!r}"
            unknown += 1
        finally:
            client.connection_pool.disconnect()
    assert last > 0, f"{machine}: no call succeeded."


with ThreadPoolExecutor(len(sys.argv)) as pool:
    list(pool.map(run, sys.argv[2:]))
