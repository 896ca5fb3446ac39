"""Only a request imports this module."""

NAME = "later"
