"""Keep every test from asking a cloud's metadata server, as Ray and the clients of buckets would."""

import os
import re
import socket
import subprocess
from functools import wraps

import pytest

ENVIRONMENT = {
    "AWS_EC2_METADATA_DISABLED": "true",
    "NO_GCE_CHECK": "true",
    "RAY_USAGE_STATS_ENABLED": "0",
    "RAY_ENABLE_WINDOWS_OR_OSX_CLUSTER": "0",  # only the loopback address, on Linux too
}
METADATA = r"169\.254\.|metadata\.google\.internal|fd00:ec2:"


def check_address(address):
    if re.search(METADATA, str(address)):
        pytest.fail(f"a test must not reach {address}")


def check_program(command):
    if re.search(r"ray[/\\]+dashboard[/\\]+dashboard\.py", str(command)):
        pytest.fail("Ray's dashboard would ask the metadata servers")
    if re.search(r"gcs[/\\]+gcs_server", str(command)) and "IN_RAY_CLUSTER_FIXTURE" not in os.environ:
        pytest.fail("start Ray only with the fixture ray_cluster")


def guard(patch):
    """Check the connections and programs of this process. `pytest.fail` passes ``except Exception``."""
    for name, value in ENVIRONMENT.items():
        patch.setenv(name, value)
    patch.setattr(socket, "getaddrinfo", _checked(socket.getaddrinfo, check_address))
    patch.setattr(socket.socket, "connect", _checked(socket.socket.connect, check_address))
    patch.setattr(subprocess.Popen, "__init__", _checked(subprocess.Popen.__init__, check_program))


def _checked(function, check):
    @wraps(function)
    def checking(*given, **named):
        values = [*given, named.get("host"), named.get("args")]
        check([value for value in values if isinstance(value, str | bytes | tuple | list)])
        return function(*given, **named)

    return checking
