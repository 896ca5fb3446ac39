#!/bin/sh
# Generates the packages `admin_client` and `shop_client`.
set -e
generate() {
    openapi-python-client generate --path /dev/stdin --meta none --output-path "$1" --overwrite --fail-on-warning
}
bellwether openapi --admin | generate admin_client
bellwether openapi --world shop.wit | generate shop_client
