"""Calls of the standard library, as expressions. `test_host.py` evaluates them in CPython and in a component, and compares the results."""

import copy
import gc
import hashlib
import hmac
import http.client
import importlib
import io
import json
import random
import secrets  # noqa: F401 - the calls below use it
import socket
import sys
import urllib.parse
import urllib.request
import uuid
from urllib.error import HTTPError, URLError
from urllib.request import Request, build_opener, urlopen

from bellwether_guest import _exchange

# A component creates these while it is built.
DATA = bytes(range(256)) * 20
HASH, MAC = hashlib.sha256(DATA), hmac.new(bytearray(DATA[:40]), DATA, "sha256")
UNSEEDED, SEEDED, COPIED, SYSTEM = random.Random(), random.Random(7), copy.copy(random.Random(7)), random.SystemRandom()
OPENER = build_opener(urllib.request.ProxyHandler({}))
random.seed(7)

DIGESTS = ["md5", "sha1", "sha224", "sha256", "sha384", "sha512", "sha3_224", "sha3_256", "sha3_384", "sha3_512", "blake2b", "blake2s"]
DRAWS = ["random()", "getrandbits(200)", "randrange(2**70)", "randint(-5, 2**31)", "randbytes(9)", "choice(DATA)", "sample(range(10**9), 3)"]

SAME = [
    *(f"[hashlib.new('{name}', DATA[:size]).hexdigest() for size in (0, 55, 56, 64, 5000)]" for name in DIGESTS),
    *(
        f"[(hmac.digest(DATA[:size], DATA, '{name}'), hmac.new(DATA[:size], b'', hashlib.{name}).digest()) for size in (0, 64, 200)]"
        for name in DIGESTS
    ),
    "hashlib.shake_128(DATA).hexdigest(200), hashlib.shake_256(memoryview(DATA)[3:]).digest(9)",
    "hashlib.blake2b(DATA, key=b'k', salt=b's', person=b'p', digest_size=20, node_offset=2**40).digest()",
    "hashlib.new('SHA256').digest(), hashlib.md5(usedforsecurity=False).digest(), sorted(hashlib.algorithms_guaranteed)",
    "[(it.name, it.digest_size, it.block_size, fed(it.copy())) for it in (HASH, MAC)]",
    "fed(hmac.new(bytearray(DATA[:32]), digestmod='sha512')), fed(hashlib.blake2s(key=bytearray(DATA[:32])))",
    "hmac.digest(b'k', DATA, 'SHA256'), hmac.new(b'k', DATA, 'SHA1').digest()",
    "hashlib.sha256('text')",
    "hashlib.new('unknown')",
    "hmac.new('text', b'', 'sha256')",
    "hmac.new(b'k', b'', 'unknown')",
    "[hmac.compare_digest(b'ab', other) for other in (b'ab', b'ac', b'a')], secrets.compare_digest('a', 'a')",
    "hmac.compare_digest('é', 'é')",
    "len(secrets.token_bytes()), len(secrets.token_hex(5)), len(secrets.token_urlsafe(30)), len(set(secrets.token_bytes(100_000)[-20_000:]))",
    "sorted({secrets.randbelow(3) for _ in range(200)}), sorted({secrets.choice('ab') for _ in range(200)})",
    "secrets.randbelow(0)",
    *(f"[random.Random(seed).{draw} for seed in (0, -7, 2**80, 'text', b'bytes')]" for draw in DRAWS),
    "random.Random(1).choices('abc', [1, 2, 3], k=9), round(random.Random(1).gauss(0, 1), 12), round(random.Random(1).expovariate(2), 12)",
    "random.Random(1).shuffle(items := list(range(20))), items",
    "copy.copy(SEEDED).random(), copy.copy(COPIED).random()",
    "random.seed(3), random.random(), random.seed()",
    "random.choice([])",
    "urllib.parse.urlencode({'a b': ['é', '&']}, doseq=True), urllib.parse.parse_qs('a=%C3%A9&a=+'), urllib.parse.quote('/é ~')",
    "urllib.parse.urljoin(URL + '/a/b', '../c?d#e'), tuple(urllib.parse.urlsplit(URL + '/a?b#c'))",
    "urlopen('data:text/plain;base64,YQ==').read()",
    *(f"sent(URL + {path!r})" for path in ("", "?a", "/a?", "//a/../b;c?d=%2f+&e=[1]#f", "/{a}|^?b={c}|^\\")),
    *(f"sent(URL, {data}, method='{method}')" for method in ("GET", "POST", "PUT", "DELETE", "PURGE") for data in (None, b"", b"a=1")),
    *(f"sent(URL, {data})['body']" for data in ("DATA * 30", "memoryview(DATA)", "io.BytesIO(DATA)", "io.StringIO('é')", "[b'a', b'b']", "'text'")),
    *(f"sent(URL, headers={{'X-A': {value!r}, 'User-Agent': 'own', 'Authorization': 'a'}})" for value in ("", "é", b"\xe9", 7, "€", "a\nb")),
    *(f"sent(URL + '/status/{status}', {data}, {{'X-A': '1'}})" for status in (301, 302, 303, 307) for data in (None, b"a")),
    *(f"received(URL + '/status/{status}')" for status in (200, 204, 304, 404, 500)),
    *(f"received(URL + '/{path}')" for path in ("chunks", "gzip", "loop", "cut", "closed", "garbage")),
    "received(Request(URL + '/status/200', method='HEAD'))",
    "urlopen(URL + '/status/302').url, urlopen(URL + '/a#b').url",
    "(it := urlopen(URL + '/status/200')).getheader('Set-Cookie'), it.length, it.readline(), it.read1(1), list(it), it.read()",
    "isinstance(it := urlopen(URL + '/status/200'), http.client.HTTPResponse), io.TextIOWrapper(it, it.headers.get_content_charset()).read()",
    "urlopen(URL + '/silent', timeout=0.3)",
    "urlopen(URL + '/stalled', timeout=0.3).read()",
    "with_default_timeout(0.3, URL + '/silent')",
    "urlopen(URL, timeout=None).status",
    "urlopen(REFUSING)",
    "urlopen(URL.replace('http', 'unknown'))",
    "urlopen('/no/host')",
    "sent(SECURE, b'a')",
    "sent(SECURE, opener=build_opener(urllib.request.HTTPSHandler).open)",
    "json.load(urlopen(through_proxy(REFUSING, URL)))['path']",
    *(f"sent({url}, opener=OPENER.open)" for url in ("URL", "SECURE")),
    *(f"sent({url} + '/status/302', opener=build_opener(urllib.request.HTTPCookieProcessor).open)" for url in ("URL", "SECURE")),
]

# Each call in each instance has another result.
FRESH = ["secrets.token_hex()", "secrets.randbits(128)", "uuid.uuid4()", "random.Random().random()", "UNSEEDED.random()", "SYSTEM.random()"]

# For each row of the reference's table: calls, with a part of their result in a component that CPython's result lacks.
DIFFERENT = {
    "`hashlib.pbkdf2_hmac`, `hashlib.scrypt`": {f"hashlib.{name}": "AttributeError" for name in ("pbkdf2_hmac", "scrypt")},
    "digests and their names": {f"hashlib.new('{name}').name": "ValueError" for name in ("sha512_256", "SHA-256")},
    "a range of 2³¹ numbers or more": {f"random.{call}": "OverflowError" for call in ("choice(range(2**31))", "sample(range(2**31), 1)")},
    "a `float` as a seed": {"random.Random(0.1).random() == random.Random(230584300921369408).random()": "False"},
    "names of headers": {"json.load(urlopen(URL))['headers']": "'user-agent'", "urlopen(URL).headers.keys()": "'content-length'"},
    "`Host`, `Connection`, `Transfer-Encoding`": {
        "sent(URL, headers={'Host': 'other'})['headers']['host']": "127.0.0.1",
        "'Connection' in dict(json.load(urlopen(URL))['headers'])": "False",
        "urlopen(URL + '/chunks').headers['Transfer-Encoding']": "None",
    },
    "the method": {"sent(URL, method='purge')['method']": "PURGE"},
    "the URL": {"sent(URL + '/a é')['path']": "/a%20%C3%A9", "sent(URL + '/?\"<>`')['path']": "%22%3C%3E%60"},
    "the body of a request": {"sent(URL, [b'a', b'b'])['headers']": "'content-length': '2'"},
    "the body of a response": {
        "urlopen(URL + '/cut').status": "IncompleteRead",
        "(it := urlopen(URL)).read()[1:] == (it.seek(1 - it.tell(), 1) and it.read())": "True",
    },
    "`reason`, `version`": {"urlopen(URL + '/old').reason": "OK", "urlopen(URL + '/old').version": "11"},
    "no `timeout`": {"timeouts_for_the_host(URL)": "[30000]"},
    "a failed request": {"is_url_error(URL + '/closed')": "True"},
    "a host without `--allow`": {"urlopen(DENIED)": "DeniedError"},
    "`context=`, `HTTPSHandler`": {"urlopen(SECURE, context=unverified()).status": "ValueError"},
    "a proxy for HTTPS": {"urlopen(through_proxy(SECURE, REFUSING))": "ValueError"},
    "`urllib.request` that only a function imports": {"imported_late().urlopen(SECURE).status": "URLError"},
}

# The other rows: a call, and whether all instances have the same result. For processes of CPython, the opposite is true.
AT_THE_START = {
    "`hash` of a text": ("hash('text')", True),
    "`random.seed(…)` at the top of a module": ("random.random()", False),
}

KINDS = (http.client.IncompleteRead, http.client.RemoteDisconnected, http.client.HTTPException, TimeoutError, ConnectionRefusedError, ValueError)


def main():
    print(json.dumps(evaluate(*json.load(sys.stdin.buffer))))


def evaluate(calls, addresses):
    names = {module.__name__: module for module in (io, uuid)} | globals() | addresses
    results = {}
    for call in calls:
        try:
            results[call] = repr(eval(call, names))
        except Exception as error:  # noqa: BLE001 - an error is a result too
            results[call] = f"raises {kind_of(error)}"
    collect_garbage()
    return results


def kind_of(error):
    """What an `except` would name. Texts and subclasses differ between versions of Python."""
    known = next((kind.__name__ for kind in KINDS if isinstance(error, kind)), None)
    if isinstance(error, HTTPError):
        return f"HTTPError {error.code}"
    return known or (f"URLError of {kind_of(error.reason)}" if isinstance(error, URLError) else type(error).__name__)


def collect_garbage():
    """Also overwrites the memory that has become free."""
    gc.collect()
    garbage = [bytearray(b"\xaa" * (size % 1100)) for size in range(11_000)]
    garbage.append(garbage)


def fed(digest):
    digest.update(DATA)
    collect_garbage()
    digest.update(bytearray(DATA))
    return digest.hexdigest()


def sent(*arguments, opener=urlopen, **options):
    with opener(Request(*arguments, **options)) as response:
        seen = json.load(response)
    headers = sorted((name.lower(), value.replace(f"urllib/{urllib.request.__version__}", "urllib")) for name, value in seen["headers"])
    return seen | {"headers": {name: value for name, value in headers if name != "connection"}}


def received(request):
    try:
        response = urlopen(request)
    except HTTPError as error:
        response = error
    with response:
        headers = [response.headers.get_all(name) for name in ("Set-Cookie", "Content-Type", "Content-Length", "Content-Encoding", "X-A")]
        return isinstance(response, HTTPError), response.status, response.reason, response.url, headers, response.read()


def is_url_error(url):
    try:
        urlopen(url)
    except OSError as error:
        return isinstance(error, URLError)


def with_default_timeout(seconds, url):
    socket.setdefaulttimeout(seconds)
    try:
        return urlopen(url).status
    finally:
        socket.setdefaulttimeout(None)


def timeouts_for_the_host(url):
    """To wait for the timeout would take too long."""
    given, convert = [], _exchange._options
    _exchange._options = lambda timeouts: given.append(timeouts.read) or convert(timeouts)
    try:
        urlopen(url).close()
    finally:
        _exchange._options = convert
    return given


def unverified():
    # Not at the top, because a component of componentize-py alone has `ssl` only after the SDK.
    return importlib.import_module("ssl")._create_unverified_context()


def through_proxy(url, proxy):
    request = Request(url)
    request.set_proxy(proxy.removeprefix("http://"), "http")
    return request


def imported_late():
    early = sys.modules.pop("urllib.request")
    try:
        return importlib.import_module("urllib.request")
    finally:
        sys.modules["urllib.request"] = urllib.request = early


if __name__ == "__main__":
    main()
