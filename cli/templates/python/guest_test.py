import unittest

from greeting import decode, encode, greeting


class GreetingTest(unittest.TestCase):
    def test_greeting_is_a_text_in_cbor(self) -> None:
        self.assertEqual(encode(greeting("Ann")), b"\x7a\0\0\0\x09Hello Ann")

    def test_text_comes_back_from_any_form(self) -> None:
        self.assertEqual([decode(cbor) for cbor in (encode("é" * 300), b"\x62Hi", b"\x78\x02Hi")], ["é" * 300, "Hi", "Hi"])
        self.assertRaises(ValueError, decode, b"\x07")
