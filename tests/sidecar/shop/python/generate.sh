#!/bin/sh
# Generates the package `shop_client`.
exec openapi-python-client generate --path ../openapi.json --meta none --output-path shop_client --overwrite --fail-on-warning
