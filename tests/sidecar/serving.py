"""Runs `bellwether serve`. `cargo xtask release-check sidecar` names the program and the components in the environment."""

import os
import re
import subprocess
import time
from contextlib import contextmanager
from pathlib import Path
from tempfile import NamedTemporaryFile

BELLWETHER = os.environ["BELLWETHER"]
TICKETS = Path(os.environ["BELLWETHER_TEST_COMPONENTS"], "example_tickets.wasm")
JSON = TICKETS.with_name("test_json.wasm")
MARGIN = TICKETS.with_name("example_margin.wasm")
EXTREMES = TICKETS.with_name("test_extremes.wasm")

# The one limit for hangs, in seconds. The first load of a plugin in Python compiles an interpreter.
PATIENCE = 600


class Server:
    def __init__(self, process, log):
        self.process, self.log = process, log
        self.url = self.wait_for(r"listening on (http://[\d.:]+)")[1]

    def wait_for(self, pattern):
        deadline = time.monotonic() + PATIENCE
        while not (found := re.search(pattern, self.log.read_text())):
            assert self.process.poll() is None and time.monotonic() < deadline, f"the server has not printed {pattern}"
            time.sleep(0.05)
        return found


@contextmanager
def serve(*arguments, **options):
    """A server on a free port. pytest shows its log if a test fails."""
    with NamedTemporaryFile() as log:
        process = subprocess.Popen([BELLWETHER, "serve", *arguments, "--listen", "127.0.0.1:0"], stderr=log, **options)
        try:
            yield Server(process, Path(log.name))
        finally:
            process.kill()
            process.wait()
            print(Path(log.name).read_text())
