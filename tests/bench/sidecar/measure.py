"""`sidecar-*`: what it costs to call a plugin through `bellwether serve`. `cargo xtask bench --sidecar` builds all parts, and runs this.

Three sides sell tickets with the README's plugin: `serve`, the axum service beside this file, and Extism's Python SDK. They take turns
on one Redis, in an order that changes with each round. A figure is the median of the rounds, after one that warms up. Each caller has
a show, a lock and a connection of its own, and checks each price.

- `sidecar-cpu-*` is the server's CPU time for a sale, in all its threads, against that of the axum service.
- `sidecar-sale-*` is the time from one sale to the next, against Extism. Its host functions are those of
  `../peers/extism/src/bin/tickets/caller.rs`, on redis-py with hiredis. Both plugins encode their values themselves.
  `…-floor` is the same time with the axum service.
- `sidecar-memory-*` is the peak RSS of a new server after one call with 10 MB, less its RSS before that call.
- `sidecar-import-*` is the server's CPU time for a call whose plugin asks a backend, against the same requests by `wasi:http`.
- `sidecar-add-tenant` is the time to add a tenant and upload its plugin beside 1,000 tenants, against 10. `sidecar-restart` is the time
  until a server with 1,000 tenants listens again, against 100. All tenants have one build, which is in the code cache.

The callers of `-16` are threads of one process. Those of `-16-processes` have a process each, and so an interpreter lock each.
"""

import argparse
import base64
import ctypes
import json
import multiprocessing
import os
import re
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from dataclasses import asdict, dataclass, field
from fnmatch import fnmatchcase
from functools import partial
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from multiprocessing.connection import Connection
from pathlib import Path
from statistics import median
from threading import Thread
from typing import Any, Protocol

import extism  # type: ignore[import-untyped]
import redis
from extism.extism import CompiledPlugin  # type: ignore[import-untyped]
from redis.utils import HIREDIS_AVAILABLE

HOST = "127.0.0.1"
BASE_PRICE = 40

# Seconds. The limit of a call is the default of `serve --timeout`, and a lease outlasts it.
TURN = 0.4
TIMEOUT = 30
LEASE = 60
START_TIMEOUT = 120
# All workers have their order before a turn begins.
NOTICE = 0.02

# The suffix of the case, the processes, and the threads of each.
LOADS = [("", 1, 1), ("-16", 1, 16), ("-16-processes", 16, 1)]

# The name, the calls of an instance, and the goals against Extism by load. The reuse is that of the templates.
INSTANCES = [("new", 1, {"": 0.75, "-16": 0.3}), ("reuse", 1000, {"": 1.0, "-16": 0.3})]
CPU_GOAL = 1.25

# The variable that names a file which gets each figure as a line of JSON, as in `../src/measure.rs`.
RECORD = "BELLWETHER_BENCH_RECORD"

PAYLOAD = 10_000_000
MEMORY_GOAL = 8.0
MEMORY_ROUNDS = 3

# The suffix of the case, the requests of a call, and the length of their argument.
IMPORTS = [("once", 1, 3), ("often", 50, 3), ("large", 5, 100_000)]
IMPORT_GOAL = 1.3
RESTART_GOAL = 10.0
ADMIN_TOKEN = "token-of-the-bench"

SWAP = """
if redis.call('GET', KEYS[1]) ~= ARGV[1] then return redis.error_reply('the lock is lost') end
if (redis.call('GET', KEYS[2]) or '') ~= ARGV[2] then return 0 end
redis.call('SET', KEYS[2], ARGV[3])
return 1
"""
RELEASE = "if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.call('DEL', KEYS[1]) end return 0"


def ensure(condition: object, problem: str) -> None:
    if not condition:
        raise RuntimeError(problem)


# Callers


class Caller(Protocol):
    def sell(self, show: str) -> int: ...

    def close(self) -> None: ...


class HttpCaller:
    def __init__(self, port: int) -> None:
        self.connection = HTTPConnection(HOST, port, timeout=TIMEOUT)

    def call(self, function: str, arguments: dict[str, Any]) -> Any:
        self.connection.request("POST", f"/{function}", json.dumps(arguments).encode(), {"Content-Type": "application/json"})
        response = self.connection.getresponse()
        body = response.read()
        if response.status != 200:
            raise RuntimeError(f"{function} has the status {response.status}: {body!r}")
        return json.loads(body)

    def sell(self, show: str) -> int:
        result = self.call("sell", {"show": show})
        if "ok" not in result:
            raise RuntimeError(f"a sale of {show} has failed: {result}")
        return int(result["ok"])

    def close(self) -> None:
        self.connection.close()


class ExtismCaller:
    """Also the context of the host functions. A kept instance is never replaced."""

    compiled: Any = None

    def __init__(self, plugin: Path, redis_port: int, keeps_instance: bool) -> None:
        # Extism has one registry of host functions for the process.
        ExtismCaller.compiled = ExtismCaller.compiled or compile_for_extism(plugin)
        self.kept = extism.Plugin(self.compiled) if keeps_instance else None
        # This spares each command the pool of connections.
        self.redis = redis.Redis(HOST, redis_port, socket_timeout=TIMEOUT, single_connection_client=True)
        self.swap_script, self.release_script = (str(self.redis.script_load(script)) for script in (SWAP, RELEASE))
        self.lock, self.token = b"", b""

    def sell(self, show: str) -> int:
        if self.kept:
            price = self.kept.call("sell", show, host_context=self)
        else:
            with extism.Plugin(self.compiled) as plugin:
                price = plugin.call("sell", show, host_context=self)
        # Extism only prints what a host function raises.
        ensure(not self.lock, "the plugin for Extism has not released its lock")
        return int.from_bytes(price, "little")

    def close(self) -> None:
        self.redis.close()

    def get(self, key: bytes) -> Any:
        return self.redis.get(key) or b""

    def acquire(self, name: bytes) -> None:
        self.lock, self.token = b"locks:" + name, os.urandom(16)
        # Nobody else wants this lock, so there is nothing to wait for.
        ensure(self.redis.set(self.lock, self.token, nx=True, px=LEASE * 1000), "the lock is taken")

    def swap(self, key: bytes, old: bytes, new: bytes) -> bytes:
        is_written: bool = self.redis.evalsha(self.swap_script, 2, self.lock, key, self.token, old, new) == 1
        return is_written.to_bytes(4, "little")

    def release(self) -> None:
        ensure(self.redis.evalsha(self.release_script, 1, self.lock, self.token), "the lock is lost")
        self.lock = b""


def compile_for_extism(file: Path) -> Any:
    def host_function(method: Callable[..., Any], parameters: int, results: int) -> Any:
        def call(plugin: Any, inputs: list[Any], outputs: list[Any]) -> None:
            result = method(plugin.host_context(), *map(plugin.input_bytes, inputs))
            if outputs:
                plugin.return_bytes(outputs[0], result)

        pointer = [extism.ValType.PTR]
        return extism.host_fn(method.__name__, signature=(pointer * parameters, pointer * results))(call)

    functions = [
        host_function(ExtismCaller.get, 1, 1),
        host_function(ExtismCaller.acquire, 1, 0),
        host_function(ExtismCaller.swap, 3, 1),
        host_function(ExtismCaller.release, 0, 0),
    ]
    # Each instance gets a copy of the manifest, so that has the file's name and not its bytes.
    return CompiledPlugin({"wasm": [{"path": str(file)}], "timeout_ms": TIMEOUT * 1000}, functions=functions)


# Workers: the processes that the callers run in


@dataclass
class Seats:
    """Orders a worker to replace its callers. Each side gets a caller for each show."""

    sides: dict[str, Callable[[], Caller]]
    shows: list[str]


@dataclass
class Turn:
    """Orders a worker to sell. All processes of a machine share the monotonic clock."""

    side: str
    begin: float


@dataclass
class Seat:
    caller: Caller
    show: str
    price: int = BASE_PRICE

    def take_turn(self, begin: float) -> tuple[int, float]:
        """Returns the number of sales, and when the last one has ended."""
        time.sleep(max(0, begin - time.monotonic()))
        first, end = self.price, begin + TURN
        while True:
            if (price := self.caller.sell(self.show)) != self.price:
                raise RuntimeError(f"{self.show} costs {price} instead of {self.price}")
            self.price += 1
            if (now := time.monotonic()) >= end:
                return self.price - first, now


def work(orders: Connection) -> None:
    seats: dict[str, list[Seat]] = {}
    with ThreadPoolExecutor(max(threads for _, _, threads in LOADS)) as pool:
        while True:
            try:
                order: Seats | Turn = orders.recv()
            except EOFError:
                return
            if isinstance(order, Turn):
                orders.send(list(pool.map(partial(Seat.take_turn, begin=order.begin), seats[order.side])))
                continue
            for side in seats.values():
                for seat in side:
                    seat.caller.close()
            seats = {side: [Seat(connect(), f"{side}-{show}") for show in order.shows] for side, connect in order.sides.items()}
            orders.send([])


@contextmanager
def worker() -> Iterator[Connection]:
    # A fork would copy a process that has loaded Extism.
    context = multiprocessing.get_context("spawn")
    ours, theirs = context.Pipe()
    process = context.Process(target=work, args=(theirs,))
    process.start()
    theirs.close()
    try:
        yield ours
    finally:
        process.kill()
        process.join()


def ask(workers: list[Connection], orders: list[Seats] | list[Turn]) -> list[tuple[int, float]]:
    for connection, order in zip(workers, orders, strict=True):
        connection.send(order)
    try:
        return [sales for connection in workers for sales in connection.recv()]
    except EOFError:
        raise RuntimeError("a worker has failed: its error is above") from None


# Servers


@dataclass
class Server:
    pid: int
    port: int

    def cpu_seconds(self) -> float:
        # `/proc` has this time only in ticks of 10 ms.
        clock = ctypes.c_int()
        ensure(ctypes.CDLL(None).clock_getcpuclockid(self.pid, ctypes.byref(clock)) == 0, "a server has ended")
        return time.clock_gettime(clock.value)

    def memory(self, name: str) -> int:
        status = dict(line.split(":", 1) for line in Path(f"/proc/{self.pid}/status").read_text().splitlines())
        return int(status[name].removesuffix("kB")) * 1024


@contextmanager
def server(command: list[str | Path], ready: str = r"listening on http://[\d.]+:(\d+)\s") -> Iterator[Server]:
    """Runs a server. `ready` finds its port in its output."""
    # The user's own settings would change what is measured.
    environment = {name: value for name, value in os.environ.items() if not name.startswith(("BELLWETHER_", "OTEL_"))}
    with tempfile.NamedTemporaryFile() as log:
        process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=environment)
        try:
            deadline = time.monotonic() + START_TIMEOUT
            while not (found := re.search(ready, Path(log.name).read_text())):
                ensure(process.poll() is None and time.monotonic() < deadline, f"{command[0]} does not start")
                time.sleep(0.02)
            yield Server(process.pid, int(found[1]))
        except Exception:
            print(f"the output of {command[0]}:\n{Path(log.name).read_text()}", file=sys.stderr)
            raise
        finally:
            process.kill()
            process.wait()


@contextmanager
def redis_server() -> Iterator[Server]:
    with socket.create_server((HOST, 0)) as probe:
        port = probe.getsockname()[1]
    with tempfile.TemporaryDirectory() as folder:
        command: list[str | Path] = ["redis-server", "--bind", HOST, "--port", str(port), "--save", "", "--dir", folder]
        with server(command, r"(?s)port=(\d+).*Ready to accept connections") as started:
            yield started


def serve_command(program: Path, plugin: Path, store: str, reuse: int) -> list[str | Path]:
    return [program, "serve", plugin, f"--store={store}", f"--reuse={reuse}", f"--listen={HOST}:0"]


# Figures


@dataclass
class Figure:
    """It has the fields of the other benchmarks' `--json`."""

    case: str
    value: float
    unit: str
    reference: float
    n: int
    ratio: float = field(init=False)
    goal: str = "none"
    missed: bool = False

    def __post_init__(self) -> None:
        self.ratio = self.value / self.reference

    def print(self, against: str, goal: float | None, args: argparse.Namespace) -> None:
        if args.case and not any(fnmatchcase(self.case, name) for name in args.case):
            return
        if goal is not None:
            self.goal, self.missed = f"≤ {goal:g} ×", self.ratio > goal
        text = f"{self.case:<38}{self.value:7.0f} {self.unit}  {self.ratio:5.2f} × {against} ({self.reference:.0f} {self.unit}), goal: {self.goal}"
        line = json.dumps(asdict(self), ensure_ascii=False, separators=(",", ":"))
        if record := os.environ.get(RECORD):
            with open(record, "a", encoding="utf-8") as file:
                print(line, file=file)
        print(line if args.json else text + ", missed" * self.missed, flush=True)


def take_turns(workers: list[Connection], sides: list[str], servers: dict[str, Server], rounds: int) -> tuple[dict[str, float], dict[str, float]]:
    """Returns the µs of a sale for each side, and the µs of CPU time for each server."""
    times: dict[str, list[float]] = {side: [] for side in sides}
    cpu_times: dict[str, list[float]] = {side: [] for side in servers}
    for number in range(rounds + 1):
        first = number % len(sides)
        for side in sides[first:] + sides[:first]:
            cpu_before = servers[side].cpu_seconds() if side in servers else 0
            turn = Turn(side, time.monotonic() + NOTICE)
            counts, ends = zip(*ask(workers, [turn] * len(workers)), strict=True)
            times[side].append((max(ends) - turn.begin) / sum(counts))
            if side in servers:
                cpu_times[side].append((servers[side].cpu_seconds() - cpu_before) / sum(counts))

    def medians(seconds: dict[str, list[float]]) -> dict[str, float]:
        return {side: median(of_rounds[1:]) * 1e6 for side, of_rounds in seconds.items()}

    return medians(times), medians(cpu_times)


def measure_sales(args: argparse.Namespace, redis_port: int, store: str) -> None:
    with ExitStack() as stack:
        all_workers = [stack.enter_context(worker()) for _ in range(max(processes for _, processes, _ in LOADS))]
        # Workers that still start would disturb the first case.
        ask(all_workers, [Seats({}, [])] * len(all_workers))
        for instances, reuse, goals in INSTANCES:
            with (
                server(serve_command(args.bellwether, args.tickets, store, reuse)) as ours,
                server([args.axum, args.tickets, store, str(reuse)]) as axum,
            ):
                sides: dict[str, Callable[[], Caller]] = {
                    "serve": partial(HttpCaller, ours.port),
                    "axum": partial(HttpCaller, axum.port),
                    "extism": partial(ExtismCaller, args.extism_tickets, redis_port, reuse > 1),
                }
                for load, processes, threads in LOADS:
                    case, workers = instances + load, all_workers[:processes]
                    ask(workers, [Seats(sides, [f"{case}-{process}-{thread}" for thread in range(threads)]) for process in range(processes)])
                    times, cpu = take_turns(workers, list(sides), {"serve": ours, "axum": axum}, args.rounds)
                    Figure(f"sidecar-cpu-{case}", cpu["serve"], "µs", cpu["axum"], args.rounds).print("axum", CPU_GOAL, args)
                    Figure(f"sidecar-sale-{case}", times["serve"], "µs", times["extism"], args.rounds).print("Extism", goals.get(load), args)
                    Figure(f"sidecar-sale-{case}-floor", times["axum"], "µs", times["extism"], args.rounds).print("Extism", None, args)


def measure_memory(args: argparse.Namespace, store: str) -> None:
    data, rounds = base64.b64encode(os.urandom(PAYLOAD)).decode(), min(args.rounds, MEMORY_ROUNDS)
    for function, expected in [("bytes", data), ("checked", {"ok": data})]:
        growths = []
        for _ in range(rounds):
            with server(serve_command(args.bellwether, args.echo, store, 1)) as ours, closing(HttpCaller(ours.port)) as caller:
                caller.call(f"echo.{function}", {"data": data[:4]})
                before = ours.memory("VmRSS")
                ensure(caller.call(f"echo.{function}", {"data": data}) == expected, f"echo.{function} has returned other bytes")
                growths.append(ours.memory("VmHWM") - before)
        Figure(f"sidecar-memory-{function}", median(growths) / 1e6, "MB", PAYLOAD / 1e6, rounds).print("the bytes", MEMORY_GOAL, args)


class Backend(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_POST(self) -> None:
        body = b"%d" % len(json.loads(self.rfile.read(int(self.headers["Content-Length"])))["article"])
        self.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s" % (len(body), body))


def measure_imports(args: argparse.Namespace, store: str) -> None:
    backend = ThreadingHTTPServer((HOST, 0), Backend)
    Thread(target=backend.serve_forever, daemon=True).start()
    address = f"{HOST}:{backend.server_port}"
    command = [*serve_command(args.bellwether, args.asking, store, 1), f"--world={args.world}", f"--imports=http://{address}", f"--allow={address}"]
    with server(command) as ours, closing(HttpCaller(ours.port)) as caller:

        def cpu_time(times: int, length: int, url: str | None) -> float:
            before, end, calls = ours.cpu_seconds(), time.monotonic() + TURN, 0
            while time.monotonic() < end:
                ensure(caller.call("ask", {"times": times, "length": length, "url": url}) == times * length, "the plugin has got other answers")
                calls += 1
            return (ours.cpu_seconds() - before) / calls * 1e6

        for case, times, length in IMPORTS:
            rounds = [[cpu_time(times, length, url) for url in (None, f"http://{address}/stock")] for _ in range(args.rounds + 1)]
            by_import, by_request = map(median, zip(*rounds[1:], strict=True))
            Figure(f"sidecar-import-{case}", by_import, "µs", by_request, args.rounds).print("wasi:http", IMPORT_GOAL, args)
    backend.shutdown()


def add_tenant(port: int, name: str, build: bytes) -> float:
    """Returns the µs that it has taken."""
    began = time.monotonic()
    with closing(HTTPConnection(HOST, port, timeout=START_TIMEOUT)) as admin:
        for path, media_type, body in [("", "json", b'{"plan": "basic"}'), ("/plugins/main", "wasm", build)]:
            admin.request(
                "PUT", f"/tenants/{name}{path}", body, {"Authorization": f"Bearer {ADMIN_TOKEN}", "Content-Type": f"application/{media_type}"}
            )
            response = admin.getresponse()
            answer = response.read()
            ensure(response.status == 200, f"the tenant {name} is refused: {answer!r}")
    return (time.monotonic() - began) * 1e6


def measure_tenants(args: argparse.Namespace, store: str) -> None:
    build, starts, rounds = args.tickets.read_bytes(), {}, min(args.rounds, MEMORY_ROUNDS)
    additions: list[float] = []
    with tempfile.TemporaryDirectory() as folder:
        config = Path(folder, "bellwether.toml")
        config.write_text(f"version = 1\nadmin = {{ listen = '{HOST}:0', token = '{ADMIN_TOKEN}', directory = '.' }}\nplans.basic.caches = ['*']")
        command = [args.bellwether, "serve", f"--config={config}", f"--store={store}", f"--listen={HOST}:0"]
        ready = r"(?s)the admin API is at http://[\d.]+:(\d+)\s.*listening on"

        def start() -> float:
            began = time.monotonic()
            with server(command, ready):
                return (time.monotonic() - began) * 1e3

        for count in 100, 1000:
            with server(command, ready) as ours:
                additions += [add_tenant(ours.port, f"t{number}", build) for number in range(len(additions), count)]
            starts[count] = median(start() for _ in range(rounds))
    Figure("sidecar-add-tenant", median(additions[-19:]), "µs", median(additions[1:20]), 19).print("beside 10 tenants", None, args)
    Figure("sidecar-restart", starts[1000], "ms", starts[100], rounds).print("100 tenants", RESTART_GOAL, args)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    for option, what in [
        ("--bellwether", "the program"),
        ("--axum", "the program `bench-sidecar`"),
        ("--tickets", "the component `example-tickets`"),
        ("--echo", "the component `test-json`"),
        ("--asking", "the component `bench-asking`"),
        ("--world", "its WIT"),
        ("--extism-tickets", "the module `extism-tickets`"),
    ]:
        parser.add_argument(option, required=True, type=lambda file: Path(file).absolute(), metavar="FILE", help=what)
    parser.add_argument("--rounds", type=int, default=7, help="how often each measurement is repeated")
    parser.add_argument("--case", action="append", metavar="NAME", help="prints only this case, or all that begin so if it ends in `*`")
    parser.add_argument("--json", action="store_true", help="prints a line of JSON for each figure")
    args = parser.parse_args()
    for file in vars(args).values():
        if isinstance(file, Path) and not file.is_file():
            parser.error(f"{file} is missing: `cargo xtask bench --sidecar` builds it")
    if args.rounds < 1:
        parser.error("--rounds has to be at least 1")
    ensure(sys.platform == "linux", "the CPU time and the memory of a server are only read on Linux")
    ensure(HIREDIS_AVAILABLE, "redis-py is slower without hiredis: install it")
    with redis_server() as started:
        store = f"redis://{HOST}:{started.port}"
        measure_sales(args, started.port, store)
        measure_memory(args, store)
        measure_imports(args, store)
        measure_tenants(args, store)


if __name__ == "__main__":
    main()
