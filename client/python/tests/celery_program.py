"""Tasks for a worker of Celery, and a program that calls them.

`tasks.py` is the program of the guide. Call `main`, kill the worker when it prints "hanging", and start
another one without HANG.
"""

import os
import signal

from celery import chord, group
from tasks import add, app

app.conf.broker_transport_options = {"claim_timeout": 3}
app.conf.worker_redirect_stdouts = False


@app.task
def collect(results):
    return results


@app.task
def hang():
    if os.environ.get("HANG"):
        print("hanging", flush=True)
        signal.pause()
    return "done"


def main():
    assert add.delay(2, 3).get(timeout=120) == 5
    while not (answers := app.control.broadcast("ping", reply=True, limit=1, timeout=10)):
        pass
    assert list(answers[0].values()) == [{"ok": "pong"}], answers
    later = add.si(0, 1).set(countdown=1)
    header = [later, add.si(0, 0) | group(add.si(1, 1), add.si(1, 2)), hang.si()]
    assert chord(header)(collect.s()).get(timeout=120) == [1, [2, 3], "done"]
