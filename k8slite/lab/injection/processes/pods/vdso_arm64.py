"""The machine code with which `vdso.py` shifts a clock on arm64. Pure."""

from __future__ import annotations

from typing import Final

# The addresses in the comments count from the start of the settings, which precede the code.
CODE: Final = bytes.fromhex(
    # 0x10 clock_gettime(w0: clock, x1: timespec)
    "bf2303d5"  # autiasp
    "e403002a 280e80d2 010000d4"  # mov w4, w0; mov x8, SYS_clock_gettime; svc 0
    "250080d2 64010034"  # mov x5, 1; cbz w4, shift (CLOCK_REALTIME)
    "9f140071 20010054 c0035fd6"  # cmp w4, 5; b.eq shift (CLOCK_REALTIME_COARSE); ret
    # 0x34 gettimeofday(x0: timeval or null, x1: timezone)
    "bf2303d5"  # autiasp
    "e40300aa 281580d2 010000d4"  # mov x4, x0; mov x8, SYS_gettimeofday; svc 0
    "057d80d2 e10304aa e10100b4"  # mov x5, 1000; mov x1, x4; cbz x1, done
    # 0x50 shift(x0: error, x1: seconds and fraction, x5: nanoseconds in a unit of the fraction)
    "c00100b5 220c40a9"  # cbnz x0, done; ldp x2, x3, [x1]
    "86fdff58 5f0006eb 4a010054"  # ldr x6, expiry; cmp x2, x6; b.ge done
    "074099d2 4773a7f2"  # mov x7, 0xca00; movk x7, 0x3b9a, lsl 16 (1000000000)
    "a6fcff58 4618079b 6618059b"  # ldr x6, offset; madd x6, x2, x7, x6; madd x6, x3, x5, x6
    "c208c79a 4398079b 6308c59a"  # udiv x2, x6, x7; msub x3, x2, x7, x6; udiv x3, x3, x5
    "220c00a9 c0035fd6"  # stp x2, x3, [x1]; done: ret
)
REPLACEMENTS: Final = {b"__kernel_clock_gettime": 0x10, b"__kernel_gettimeofday": 0x34}
"""The C library derives `time` from clock_gettime."""
INSTRUCTION_BYTES: Final = 4
BTI_C, PACIASP, BRANCH, BRANCH_DISTANCE = 0xD503245F, 0xD503233F, 0x14000000, 0x3FFFFFF


def jump(image: bytes, entry: int, replacement: int) -> tuple[int, bytes]:
    """Return the offset and instruction that redirect the function at `entry` to `replacement`.

    With branch protection, a function must keep its first instruction, or else calling it is an
    error. If that one signs the return address, the replacement's first must undo it.
    """
    first = int.from_bytes(image[entry : entry + INSTRUCTION_BYTES], "little")
    if first in (BTI_C, PACIASP):
        entry += INSTRUCTION_BYTES
    if first != PACIASP:
        replacement += INSTRUCTION_BYTES
    distance = (replacement - entry) // INSTRUCTION_BYTES
    return entry, (BRANCH | distance & BRANCH_DISTANCE).to_bytes(INSTRUCTION_BYTES, "little")
