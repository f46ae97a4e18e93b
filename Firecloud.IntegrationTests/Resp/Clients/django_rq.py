"""Usage: django_rq.py PORT. Checks django-redis and RQ, which share a server with the settings of their quick starts."""
import sys

from django.conf import settings
from django.core.cache import cache
from redis import Redis
from rq import Queue, Retry, Worker

port = int(sys.argv[1])
settings.configure(
    CACHES={
        "default": {
            "BACKEND": "django_redis.cache.RedisCache",
            "LOCATION": f"redis://127.0.0.1:{port}/1",
            "OPTIONS": {"CLIENT_CLASS": "django_redis.client.DefaultClient"},
        }
    }
)
queue = Queue(connection=Redis(port=port))
first = queue.enqueue("math.factorial", 5)
dependent = queue.enqueue("math.factorial", 6, depends_on=first)
failing = queue.enqueue("math.factorial", -1, retry=Retry(max=1))

cache.set("user", {"name": "Ada"}, timeout=3600)
assert cache.get("user") == {"name": "Ada"}
assert 0 < cache.ttl("user") <= 3600
assert not cache.add("user", "other")
cache.set_many({"page:1": 1, "page:2": 2})
assert cache.incr("page:1", 10) == 11
assert cache.get_many(["page:1", "page:2", "page:3"]) == {"page:1": 11, "page:2": 2}
with cache.lock("report"):
    assert not cache.lock("report").acquire(blocking=False)
assert cache.delete_pattern("page:*") == 2
assert cache.keys("*") == ["user"]
cache.clear()
assert cache.get("user") is None

assert queue.job_ids == [first.id, failing.id]
Worker([queue], connection=queue.connection).work(burst=True)
assert first.return_value() == 120
assert dependent.latest_result(timeout=60).return_value == 720
assert "ValueError" in failing.latest_result().exc_string
assert queue.failed_job_registry.get_job_ids() == [failing.id]
assert queue.finished_job_registry.count == 2
print("passed")
