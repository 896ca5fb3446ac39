"""Sells a ticket for each show on stdin, and prints its price. `generate.sh` generates `shop_client`."""

import os
import sys

from shop_client import AuthenticatedClient
from shop_client.api.default import sell
from shop_client.models import Problem, SellBody, SellErr, SellOk

client = AuthenticatedClient(os.environ["SHOP_URL"], token=os.environ["SHOP_TOKEN"], raise_on_unexpected_status=True)

for line in sys.stdin:
    match sell.sync(client=client, body=SellBody(show=line.strip())):
        case SellOk(ok=price):
            print(price, flush=True)
        case SellErr(err=why):
            sys.exit(f"the plugin has sold no ticket: {why}")
        case Problem() as problem:
            # Only `urn:bellwether:refused` is worth a retry. After a timeout or a trap, the ticket may be sold.
            sys.exit(f"{problem.type_}: {problem.detail}")
