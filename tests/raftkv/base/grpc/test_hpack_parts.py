"""HPACK's tables and codes are available without the internals of the `hpack` library."""

import sys

import pytest
from hpack import HPACKDecodingError

from raftkv.base.grpc import hpack_parts as parts

EXAMPLE = bytes.fromhex("f1e3c2e5f23a6ba0ab90f4ff")  # www.example.com in RFC 7541, C.4.1


def test_tables_and_codes_are_those_of_the_rfc():
    assert len(parts.STATIC_TABLE) == 61
    assert parts.STATIC_TABLE[1] == (b":method", b"GET")
    assert parts.STATIC_TABLE[-1] == (b"www-authenticate", b"")
    assert parts.encode_integer(1337, 5) == bytes([0x3F, 0x9A, 0x0A])
    assert parts.encode_huffman(b"www.example.com") == b"\x8c" + EXAMPLE
    assert parts.encode_huffman(b"") == b"\x80"


def test_huffman_strings_are_decoded_if_the_library_moves_its_decoder(monkeypatch):
    monkeypatch.setitem(sys.modules, "hpack.huffman_table", None)
    decode = parts._fastest_huffman_decoder()
    assert decode(EXAMPLE) == b"www.example.com"
    assert decode(bytes(500)) == b"0" * 800
    with pytest.raises(HPACKDecodingError):
        decode(b"\xff" * 5)
