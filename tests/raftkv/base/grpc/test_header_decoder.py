"""Our HPACK decoder agrees with the `hpack` library on valid and on damaged blocks."""

import random

import pytest
from hpack import Decoder, Encoder, HPACKError

from raftkv.base.grpc.header_decoder import HeaderDecoder

BYTES_MAX = 8_000


def blocks(rng, count):
    encoder = Encoder()
    for _ in range(count):
        if rng.random() < 0.005:
            encoder.header_table_size = rng.choice([0, 100, 4_096, 4_096])
        fields = [(b":method", b"POST"), (b"te", b"trailers")]
        for _ in range(rng.randrange(3)):
            value = b"%d" % rng.randrange(60) if rng.random() < 0.98 else rng.randbytes(300)
            fields.append((rng.choice([b"x", b":path", b"via"]), value, rng.random() < 0.1))
        yield encoder.encode(fields, huffman=rng.random() < 0.5)


def outcome(decode, block, **options):
    try:
        return dict(decode(block, **options))
    except HPACKError:
        return None


@pytest.mark.parametrize("seed", range(3))
def test_valid_blocks(seed):
    ours, theirs = HeaderDecoder(BYTES_MAX), Decoder(BYTES_MAX)
    for block in blocks(random.Random(seed), 600):
        assert ours.decode(block) == dict(theirs.decode(block, raw=True))


def test_damaged_blocks():
    rng = random.Random(0)
    for _ in range(1_000):
        ours, theirs = HeaderDecoder(BYTES_MAX), Decoder(BYTES_MAX)
        for block in blocks(rng, 5):
            at = rng.randrange(2 * len(block))
            damaged = block[:at] + rng.randbytes(rng.randrange(2)) + block[at + 1 :]
            expected = outcome(theirs.decode, damaged, raw=True)
            assert outcome(ours.decode, damaged) == expected
            if expected is None:
                break


def test_a_small_block_cannot_expand_beyond_the_limit():
    with pytest.raises(HPACKError, match="larger than"):
        HeaderDecoder(BYTES_MAX).decode(Encoder().encode([(b"x", b"a" * 1_000)] * 8))
