"""What every HTTP client has to do. The references run the same table, which shows that it expects the usual behaviour.

A driver gets a list of orders as JSON, and carries them out in one instance. For each order it returns the different outcomes.
An outcome is "STATUS BODY", with "N bytes" for a body over 100 bytes. Or it is "KIND: MESSAGE" for an error that the driver has
caught, where KIND is `timeout`, `aborted` or `failed`.
"""

from dataclasses import dataclass, field
from typing import Literal

Ability = Literal["redirects", "streams", "aborts", "gzip", "reads while it writes", "sandbox"]


@dataclass(frozen=True)
class Order:
    # {up} is a server of upstream.py. {closed} refuses connections, {denied} is not allowed, and nobody trusts {tls}.
    url: str
    method: str = "GET"
    # The size of the body.
    body: int | None = None
    headers: dict[str, str] = field(default_factory=dict)
    # In seconds.
    timeout: float = 60
    # After how many seconds the caller aborts the request.
    abort: float | None = None
    # `first` reads one part of the body and then closes the reply. `cancel` closes it unread, and `none` only forgets it.
    read: Literal["all", "first", "cancel", "none"] = "all"
    times: int = 1


@dataclass(frozen=True)
class Situation:
    order: Order
    # A pattern for the whole outcome.
    outcome: str
    # A pattern that an error in a component has to contain.
    why: str = ""
    needs: tuple[Ability, ...] = ()
    # The outcome of a client that lacks an ability. Without it, the situation is not for such a client.
    otherwise: str | None = None


FAILED, TIMEOUT = "failed: .*", "timeout: .*"
DENIED, REFUSED, ENDED = "--allow", "refused", "terminated|incomplete|closed"
# More than the system's buffers take.
UPLOAD = 30_000_000

SITUATIONS = {
    "get": Situation(Order("http://{up}/echo"), "200 GET 0"),
    "post": Situation(Order("http://{up}/echo", "POST", 3_000_000), "200 POST 3000000"),
    "user agent": Situation(Order("http://{up}/agent"), "200 "),
    "status 500": Situation(Order("http://{up}/status/500"), "500 text"),
    "large reply": Situation(Order("http://{up}/bytes/3000000"), "200 3000000 bytes"),
    "reply without a length": Situation(Order("http://{up}/until_close"), "200 text"),
    # Refusals
    "denied get": Situation(Order("http://{denied}/echo"), FAILED, DENIED, ("sandbox",)),
    "denied posts": Situation(Order("http://{denied}/echo", "POST", 20, times=600), FAILED, DENIED, ("sandbox",)),
    "denied upload": Situation(Order("http://{denied}/echo", "POST", 3_000_000), FAILED, DENIED, ("sandbox",)),
    "closed port get": Situation(Order("http://{closed}/"), FAILED, REFUSED),
    "closed port posts": Situation(Order("http://{closed}/", "POST", 20, times=600), FAILED, REFUSED),
    "closed port upload": Situation(Order("http://{closed}/", "POST", 3_000_000), FAILED, REFUSED),
    "unknown certificate": Situation(Order("https://{tls}/echo", "POST", 300_000), FAILED, "certificate"),
    # Servers that break off
    "hang-up": Situation(Order("http://{up}/hang_up", "POST", 20), FAILED, ENDED),
    "no HTTP": Situation(Order("http://{up}/garbage"), FAILED, "protocol"),
    "cut body": Situation(Order("http://{up}/cut"), FAILED, ENDED),
    "cut chunks": Situation(Order("http://{up}/cut_chunks"), FAILED, ENDED),
    # Early answers to uploads
    "early answer": Situation(Order("http://{up}/early", "POST", UPLOAD, times=3), "401 who"),
    "early answer and reset": Situation(Order("http://{up}/early_close", "POST", UPLOAD, times=3), "401 who", needs=("sandbox",)),
    "early answer and stall": Situation(Order("http://{up}/early_stall", "POST", UPLOAD), "401 who", needs=("reads while it writes",)),
    "early success": Situation(Order("http://{up}/early_accept", "POST", UPLOAD), "202 ", needs=("sandbox",)),
    "early success and reset": Situation(Order("http://{up}/early_loss", "POST", UPLOAD), FAILED, "during the upload", ("sandbox",)),
    # Timeouts and aborts
    "timeouts": Situation(Order("http://{up}/silence", timeout=0.3, times=3), TIMEOUT),
    "timeouts of posts": Situation(Order("http://{up}/silence", "POST", 20, timeout=0.3, times=3), TIMEOUT),
    "timeout in the body": Situation(Order("http://{up}/events", timeout=1), TIMEOUT),
    # The clients for CPython do not all call this a timeout.
    "timeout in the upload": Situation(Order("http://{up}/early_silence", "POST", UPLOAD, timeout=1), "timeout: .*|failed: .*timed out.*"),
    "aborts": Situation(Order("http://{up}/silence", "POST", 20, abort=0.005, times=600), "aborted: .*", needs=("aborts",)),
    "abort in the body": Situation(Order("http://{up}/events", abort=1), "aborted: .*", needs=("aborts",)),
    # Redirects
    "302": Situation(Order("http://{up}/redirect/302", times=600), "200 GET 0", needs=("redirects",), otherwise="302 moved"),
    "303 of a post": Situation(Order("http://{up}/redirect/303", "POST", 20), "200 GET 0", needs=("redirects",), otherwise="303 moved"),
    "307 of a post": Situation(Order("http://{up}/redirect/307", "POST", 20), "200 POST 20", needs=("redirects",), otherwise="307 moved"),
    "endless redirects": Situation(Order("http://{up}/loop"), FAILED, "redirect", ("redirects",), "302 moved"),
    # Empty bodies
    "empty post": Situation(Order("http://{up}/echo", "POST"), "200 POST 0"),
    "empty put": Situation(Order("http://{up}/echo", "PUT", 0), "200 PUT 0"),
    "delete": Situation(Order("http://{up}/echo", "DELETE"), "200 DELETE 0"),
    "options": Situation(Order("http://{up}/echo", "OPTIONS"), "200 OPTIONS 0"),
    "head": Situation(Order("http://{up}/status/200", "HEAD"), "200 "),
    "204": Situation(Order("http://{up}/status/204"), "204 "),
    "304": Situation(Order("http://{up}/status/304"), "304 "),
    # Compressed replies
    "gzip on offer": Situation(Order("http://{up}/gzip"), "200 4000 bytes"),
    "gzip on request": Situation(Order("http://{up}/gzip", headers={"accept-encoding": "gzip"}), "200 4000 bytes", needs=("gzip",)),
    # Streams
    "live streams": Situation(Order("http://{up}/events", read="first", times=600), "200 data: one\n\n", needs=("streams",)),
    "cancelled streams": Situation(Order("http://{up}/events", read="cancel", times=600), "200 ", needs=("streams",)),
    # Unread replies
    "unread replies": Situation(Order("http://{up}/bytes/2", "POST", 20, read="none", times=1000), "200 "),
    "unread pages": Situation(Order("http://{up}/bytes/50000", read="none", times=1000), "200 "),
    "unread 204": Situation(Order("http://{up}/status/204", read="none", times=1000), "204 "),
}
