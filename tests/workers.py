"""Less overhead in the processes of pytest-xdist. Without ``-n``, these hooks do nothing."""

import atexit
import os

import pytest
from _pytest.runner import runtestprotocol

NOTABLE = 0.1
"""Seconds from which a set-up or tear-down is reported, for ``--durations``."""


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_protocol(item, nextitem):
    """Do not report a quick set-up or tear-down that has passed. Sending that costs more than many tests."""
    if not hasattr(item.config, "workerinput") or item.config.getoption("xmlpath", None):
        return None
    hook = item.ihook
    hook.pytest_runtest_logstart(nodeid=item.nodeid, location=item.location)
    for report in runtestprotocol(item, log=False, nextitem=nextitem):
        if report.when == "call" or not report.passed or report.duration >= NOTABLE:
            hook.pytest_runtest_logreport(report=report)
    hook.pytest_runtest_logfinish(nodeid=item.nodeid, location=item.location)
    return True


def pytest_unconfigure(config):
    """A worker has nothing more to report. Freeing its objects one by one would keep the others waiting."""

    def end():
        atexit.unregister(end)
        atexit._run_exitfuncs()
        os._exit(0)

    if hasattr(config, "workerinput"):
        atexit.register(end)
