"""Usage: celery_jobs.py PORT work FILE, or celery_jobs.py PORT enqueue COUNT. JobQueueTests runs this script."""
import sys

from celery import Celery

port, role, argument = sys.argv[1:]
url = f"redis://127.0.0.1:{port}/0"
app = Celery("jobs", broker=url, backend=url)


@app.task(name="record")
def record(number):
    with open(argument, "a") as file:
        file.write(f"{number}\n")
    return number


if role == "work":
    app.worker_main(["worker", "--concurrency=4", f"--hostname=worker{port}"])
else:
    last = int(argument)
    for number in range(1, last):
        record.apply_async([number], ignore_result=True)
    assert record.apply_async([last], countdown=1).get(timeout=240) == last
