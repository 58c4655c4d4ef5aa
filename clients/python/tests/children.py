"""Runs jobs in children of multiprocessing, with the start method in the argument. Prints their exit codes as JSON."""

import json
import multiprocessing
import os
import sys
import threading
from concurrent.futures import ProcessPoolExecutor
from contextlib import suppress

import thalweg

TOO_LARGE = "x" * 2_000_000
# More than a pipe holds, so a child must run its finalizers to deliver it.
RESULT = "x" * 1_000_000


def producer() -> thalweg.Producer:
    return thalweg.Client().producer(os.environ["TOPIC"])


def loses() -> None:
    producer().send(TOO_LARGE)


def loses_in_a_late_thread() -> None:
    def later() -> None:
        threading.main_thread().join()
        loses()

    threading.Thread(target=later).start()


def writes() -> None:
    producer().send("small")


def sees_the_loss() -> None:
    with suppress(thalweg.Error):
        producer().send(TOO_LARGE).result()
    with suppress(thalweg.Error), producer() as closed:
        closed.send(TOO_LARGE)


def exits_with_7() -> None:
    writes()
    sys.exit(7)


def exits_immediately() -> None:
    loses()
    os._exit(3)


def returns_a_result_and_loses(results: multiprocessing.Queue[str]) -> None:
    loses()
    results.put(RESULT)


def main() -> None:
    multiprocessing.set_start_method(sys.argv[1])
    jobs = (loses_in_a_late_thread, writes, sees_the_loss, exits_with_7, exits_immediately)
    children = {job.__name__: multiprocessing.Process(target=job) for job in jobs}
    results: multiprocessing.Queue[str] = multiprocessing.Queue()
    children["loses"] = multiprocessing.Process(target=returns_a_result_and_loses, args=[results])
    for child in children.values():
        child.start()
    assert results.get(timeout=60) == RESULT
    for child in children.values():
        child.join()
    with ProcessPoolExecutor(1) as pool:
        pool.submit(loses).result()
        [children["pool_worker"]] = multiprocessing.active_children()
    print(json.dumps({name: child.exitcode for name, child in children.items()}))


if __name__ == "__main__":
    main()
