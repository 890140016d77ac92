"""The guard of all tests, tried on a server of our own and on programs that do not exist."""

import socket
import subprocess

import pytest

from . import offline


def test_a_forbidden_address_fails_the_test(monkeypatch):
    with socket.create_server(("127.0.0.1", 0)) as server, socket.socket() as client:
        socket.create_connection(address := server.getsockname()).close()
        monkeypatch.setattr(offline, "METADATA", r"127\.0\.0\.1")
        for connect in (socket.create_connection, client.connect):
            with pytest.raises(pytest.fail.Exception, match="must not reach"):
                connect(address)


@pytest.mark.parametrize("program", ["ray/dashboard/dashboard.py", "ray/gcs/gcs_server"])
def test_ray_without_its_fixture_fails_the_test(program, tmp_path):
    with pytest.raises(pytest.fail.Exception, match="Ray"):
        subprocess.run([tmp_path / program], check=False)
