"""A program with the SDK and its last release. Its arguments are `COMPARISON SEEDS`, or `speed RECORDS ROUNDS`."""

import sys

import comparisons
import speed

from bellwether_guest import exports


def main():
    if sys.argv[1] == "speed":
        speed.main(*sys.argv[2:])
    else:
        comparisons.main(*sys.argv[1:])


Run = exports.program(main)
