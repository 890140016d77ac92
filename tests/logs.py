"""What a test logs: the fixture `caplog`, and a section in the report of a failed test.

This replaces the logging plugin of pytest, which visits each of PyTorch's many loggers three times a test.
"""

import logging
from contextlib import contextmanager

import pytest


class Log(logging.Handler):
    """The records of the running test. A message whose arguments do not fit it fails that test."""

    def __init__(self):
        super().__init__()
        self.setFormatter(logging.Formatter("%(levelname)-8s %(name)s %(message)s"))
        self.clear()

    def clear(self):
        self.records, self.text = [], ""

    def emit(self, record):
        self.records.append(record)
        self.text += self.format(record) + "\n"

    @contextmanager
    def at_level(self, level, logger=None):
        named = logging.getLogger(logger)
        of_logger, own = named.level, self.level
        named.setLevel(level)
        self.setLevel(level)
        try:
            yield
        finally:
            named.setLevel(of_logger)
            self.setLevel(own)


_LOG = Log()
logging.getLogger().addHandler(_LOG)


@pytest.fixture
def caplog():
    """Gets the records of all loggers, also of those that do not pass them on to the root."""
    loggers = logging.getLogger().manager.loggerDict.values()
    apart = [logger for logger in loggers if isinstance(logger, logging.Logger) and not logger.propagate]
    for logger in apart:
        logger.addHandler(_LOG)
    yield _LOG
    for logger in apart:
        logger.removeHandler(_LOG)


def _logged(item, phase):
    _LOG.clear()
    try:
        return (yield)
    except BaseException:
        item.add_report_section(phase, "log", _LOG.text)
        raise


@pytest.hookimpl(wrapper=True)
def pytest_runtest_setup(item):
    return (yield from _logged(item, "setup"))


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item):
    return (yield from _logged(item, "call"))
