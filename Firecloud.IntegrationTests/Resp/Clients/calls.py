"""Runs the steps in calls.json against one server with the redis-py client. Usage: calls.py PORT"""
import json
import pathlib
import sys

import redis


def plain(response):
    """Converts the tuples in a response to lists, so that the response can be compared with the JSON in calls.json."""
    return [plain(each) for each in response] if isinstance(response, (list, tuple)) else response


def fits(response, expected):
    """Returns True if a response matches the expected value. redis-py converts OK and PONG to True, and decimal numbers to floats."""
    return plain(response) == expected or (response is True and expected in ("OK", "PONG"))


def run(client, step):
    if "raw" in step:
        return client.execute_command(*step["raw"])
    if "pipeline" in step:
        with client.pipeline(transaction=False) as pipe:
            for words in step["pipeline"]:
                pipe.execute_command(*words)
            return pipe.execute()
    name, *arguments = step["call"]
    if name == "scan":
        return sorted(client.scan_iter(match="c:*", count=3))
    if arguments and isinstance(arguments[0], list) and name != "mget":
        arguments = arguments[0]
    return getattr(client, {"del": "delete"}.get(name, name))(*arguments, **step.get("options", {}))


def main():
    client = redis.Redis(port=int(sys.argv[1]), decode_responses=True)
    steps = json.loads(pathlib.Path(__file__).with_name("calls.json").read_text(encoding="utf-8"))
    for step in steps:
        try:
            response = run(client, step)
        except redis.ResponseError as e:
            # redis-py strips the ERR prefix from error messages.
            assert "error" in step and step["error"].removeprefix("ERR ") in str(e), f"{step}: {e}"
            continue
        expected = step.get("responses", step.get("keys", step.get("response")))
        both = zip(response, expected) if "pipeline" in step else [(response, expected)]
        assert "error" not in step and all(fits(a, e) for a, e in both), f"{step}: {response!r}"
    client.close()
    print(f"{len(steps)} steps played by redis-py {redis.__version__}")


main()
