"""Each line of stdin has the name of a module and its arguments. They pass through the generated types, and so does the printed result."""

import json
import sys
from importlib import import_module
from typing import get_type_hints

from client import AuthenticatedClient
from client.models import Problem

client = AuthenticatedClient(sys.argv[1], token=sys.argv[2], raise_on_unexpected_status=True, httpx_args={"trust_env": False})

for line in sys.stdin:
    name, arguments = line.split(" ", 1)
    function = import_module(f"client.api.default.{name}").sync
    result = function(client=client, body=get_type_hints(function)["body"].from_dict(json.loads(arguments)))
    if isinstance(result, Problem):
        result = {"problem": result.type_, "detail": result.detail}
    print(json.dumps(result, default=lambda model: model.to_dict()))
