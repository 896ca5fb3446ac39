"""A program with the SDK and its last release. Its arguments are `COMPARISON SEEDS`."""

import sys

import comparisons

from bellwether_guest import exports


def main():
    comparisons.main(*sys.argv[1:])


Run = exports.program(main)
