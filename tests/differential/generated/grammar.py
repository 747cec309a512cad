"""Random CEL expressions that are mostly well typed.

In a form, `$i` stands for an expression of the type `i`. `$b@is` is a `b` that can use the loop
variables `x` of type `i` and `y` of type `s`. `$*` has any type, and `<uri>` is a string literal
of that format. No result depends on the order of a map, which is random in Go. The lists extension
(`sort`, `slice` and others) is left out, because kube-apiserver 1.34 refuses it in new expressions.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from random import Random

import orjson

from tests.differential.generated.texts import text

_ORDER = " ; ".join(f"${t} {op} ${t}" for t in "idste" for op in ("<", ">="))
_EQUAL = " ; ".join(f"${t} == ${t} ; ${t} != ${t}" for t in "biudsyteISMopQUVACOLN")
_NAMED = "dns1123Label dns1123Subdomain dns1035Label qualifiedName dns1123LabelPrefix labelValue"
_FORMATS = " ; ".join(
    f"format.{name}().validate({sample}).hasValue()"
    for name, sample in {
        **dict.fromkeys(_NAMED.split(), "<k8s-long-name>"),
        **{name: f"<{name}>" for name in ("uri", "uuid", "byte", "date")},
        "datetime": "<date-time>",
    }.items()
)
LITERALS = {
    "b": "true ; false",
    "i": "0 ; 1 ; 2 ; 3 ; -1 ; 10 ; 1234567 ; 9223372036854775807",
    "u": "0u ; 1u ; 7u",
    "d": "0.0 ; 1.0 ; 1.5 ; -2.25 ; 1e21 ; 1234567.125 ; 0.00001",
    "s": "<text>",
    "y": r"b'' ; b'ab' ; b'\xff'",
    "t": "timestamp('2020-01-31T22:30:00Z') ; timestamp('1999-12-31T10:00:00.5-03:00')",
    "e": "duration('90m') ; duration('-1.5s') ; duration('0s')",
    "I": "[1, 2] ; [3, 1, 3] ; []",
    "S": "['a', 'b'] ; ['b', '', 'a']",
    "M": "{'a': 1} ; {'a': 1, 'b': 2} ; {}",
    "N": "[[1], [2, 3]]",
    "o": "optional.none() ; optional.of(1)",
    "p": "optional.of('a')",
    "Q": "quantity(<quantity>)",
    "U": "url(<uri>)",
    "V": "semver(<semver>) ; semver(<semver>, true)",
    "A": "ip(<ipv4>) ; ip(<ipv6>)",
    "C": "cidr(<cidr>)",
    "O": "dyn({'name': 'a', 'size': 1})",
    "L": "[]",
}
"""Besides scalars: lists of integers (I), strings (S), lists (N) and objects (L), a map (M), an
object (O), optionals (o, p), and quantities, URLs, versions, addresses and CIDRs.
"""
FORMS = {
    "b": f"""{_ORDER} ; {_EQUAL} ; {_FORMATS} ; $i < $d ; $u <= $i ; $y < $y ; $b > $b ; !$b
    $b && $b ; $b || $b ; $b && $b || $b ; $i in $I ; $s in $S ; $s in $M ; $O in $L ; has($O.size)
    has($M.a) ; $s.contains($s) ; $s.startsWith($s) ; $s.endsWith($s) ; $s.matches(<pattern>)
    matches($s, $s) ; $I.all(x, $b@i) ; $S.exists(x, $b@s) ; $L.all(x, $b@O) ; $M.all(x, $b@s)
    $I.exists_one(x, $b@i) ; $S.existsOne(x, $b@s) ; $N.all(x, $b@I) ; $S.all(x, y, $b@is)
    $M.exists(x, y, $b@si) ; $I.existsOne(x, y, $b@ii) ; $I.exists_one(x, y, $b@ii) ; $I.isSorted()
    $S.isSorted() ; sets.contains($I, $I) ; sets.equivalent($S, $S) ; sets.intersects($I, $I)
    $o.hasValue() ; isURL(<uri>) ; isURL($s) ; isIP(<ipv4>) ; isIP(<ipv6>) ; isIP($s) ; isCIDR($s)
    isCIDR(<cidr>) ; isQuantity(<quantity>) ; isQuantity($s) ; isSemver(<semver>) ; isSemver($s)
    isSemver(<semver>, $b) ; ip.isCanonical(<ipv6>) ; ip.isCanonical($s) ; $A.isLoopback()
    $A.isUnspecified() ; $A.isGlobalUnicast() ; $A.isLinkLocalUnicast() ; $A.isLinkLocalMulticast()
    $C.containsIP($A) ; $C.containsIP(<ipv4>) ; $C.containsCIDR($C) ; $C.containsCIDR($s)
    $Q.isInteger() ; $Q.isLessThan($Q) ; $V.isGreaterThan($V) ; bool(<number>) ; $* == null
    type($*) == int ; type($*) == string ; type($*) == type($*) ; dyn($*) == $* ; $b ? $b : $b
    format.named($s).hasValue() ; format.dns1123Label().validate($s).hasValue()
    optional.ofNonZeroValue($*).hasValue() ; [$*, $*].size() > 0 ; {{$s: $*, $s: $*}}.size() > 0""",
    "i": """$i + $i ; $i - $i ; $i * $i ; $i / $i ; $i % $i ; -($i) ; size($s) ; $S.size()
    size($M)
    $y.size() ; $I[$i] ; $I[0] ; $M[$s] ; $M.a ; $O.size ; $I.sum() ; $I.min() ; $I.max() ; int($d)
    int($u) ; int(<number>) ; int($t) ; int($e) ; $s.indexOf($s) ; $s.indexOf($s, $i) ; $o.value()
    $s.lastIndexOf($s) ; $s.lastIndexOf($s, $i) ; $I.indexOf($i) ; $S.lastIndexOf($s) ; $b ? $i : $i
    $o.orValue($i) ; dyn($i).orValue($i) ; $t.getFullYear() ; $t.getDayOfWeek('+05:30')
    $t.getDate()
    $t.getHours('America/New_York') ; $t.getDayOfYear() ; $t.getMilliseconds() ; $e.getMinutes()
    $e.getMilliseconds() ; $t.getMonth($s) ; $Q.asInteger() ; sign($Q) ; $Q.sign()
    $Q.compareTo($Q)
    $V.major() ; $V.patch() ; $V.compareTo($V) ; $A.family() ; $C.prefixLength() ; size($L)
    cel.bind(x, $i, $i@i) ; $O.`size` ; google.protobuf.Int64Value{value: $i}""",
    "u": "$u + $u ; $u - $u ; $u / $u ; uint($i) ; uint($d) ; uint(<number>) ; [$u, $u].sum()",
    "d": """$d + $d ; $d * $d ; $d / $d ; -($d) ; double($i) ; double(<number>) ; [$d, $d].max()
    [$d, $d].sum() ; $Q.asApproximateFloat()""",
    "s": """$s + $s ; $S[0] ; $O.name ; $s.charAt($i) ; $s.lowerAscii() ; $s.upperAscii()
    $s.trim()
    $s.replace($s, $s) ; $s.replace($s, $s, $i) ; $s.substring($i) ; $s.substring($i, $i)
    $S.join()
    $S.join($s) ; $S.min() ; $s.find(<pattern>) ; strings.quote($s) ; string($i) ; string($d)
    string($y) ; string($t) ; string($e) ; string($b) ; string($A) ; string($C) ; $b ? $s : $s
    $p.orValue($s) ; $U.getScheme() ; $U.getHost() ; $U.getHostname() ; $U.getPort() ; $s.reverse()
    $U.getEscapedPath() ; '%s'.format([$*]) ; '%d %s'.format([$i, $s]) ; '%.2f'.format([$d])
    '%f'.format([$*]) ; '%e'.format([$d]) ; '%x'.format([$*]) ; '%b'.format([$*])
    '%o'.format([$i])
    '%d'.format([$*]) ; '%s %s'.format([$s]) ; '%%'.format([$i]) ; '%s'.format($S) ; $s.format([])
    '%s'.format([$U.getQuery()]) ; jsonpatch.escapeKey($s)""",
    "y": "bytes($s) ; $y + $y",
    "t": "$t + $e ; $e + $t ; $t - $e ; timestamp(<date-time>) ; timestamp($s) ; timestamp($i)",
    "e": "$e + $e ; $t - $t ; $e - $e ; duration(<duration>) ; duration($s) ; [$e, $e].sum()",
    "I": """$I + $I ; [$i] ; [$i, $i] ; [?$o, $i] ; [?dyn($o)] ; $I.map(x, $i@i)
    $I.filter(x, $b@i)
    $L.map(x, $b@O, $i@O) ; $S.transformList(x, y, $i@is) ; $N[0]
    [$o, $o].unwrapOpt() ; optional.unwrap([$o]) ; $b ? $I : $I""",
    "S": """$S + $S ; [$s, $s] ; $s.split($s) ; $s.split($s, $i) ; $s.findAll(<pattern>)
    $s.findAll(<pattern>, $i) ; $S.map(x, $s@s) ; $L.map(x, x.name)
    $S.filter(x, $b@s)""",
    "M": """{$s: $i} ; {'a': $i, 'b': $i} ; {?'a': $o} ; {?'a': dyn($o)}
    $M.transformMap(x, y, $i@si)
    $S.transformMapEntry(x, y, {y: x}) ; $M.transformMap(x, y, $b@si, y)""",
    "N": "[$I, $I] ; $I.map(x, [x])",
    "o": """$O.?size ; $M[?$s] ; $I[?$i] ; $M.?a ; optional.of($i) ; $o.or($o) ; $I.first()
    $I.last()
    optional.ofNonZeroValue($i) ; $o.optMap(x, $i@i) ; $p.optFlatMap(x, $o@s) ; $L[?0].size""",
    "p": "$O.?name ; $S[?0] ; optional.ofNonZeroValue($s) ; $p.or($p)",
    "Q": "$Q.add($Q) ; $Q.sub($i) ; $Q.add($i) ; quantity($s) ; quantity(<quantity>)",
    "U": "url($s) ; url(<uri>) ; url(<uri>)",
    "V": "semver($s) ; semver(<semver>, true)",
    "A": "$C.ip() ; ip($s) ; ip(<ipv6>)",
    "C": "$C.masked() ; cidr($s) ; cidr(<cidr>)",
    "O": "$L[0] ; $b ? $O : $O",
    "L": "$L + $L ; $L.filter(x, $b@O) ; [$O]",
}
PRINTABLE = "biiudsssteIISSM"
"""The types that `format` can print, some repeated because they have more forms."""
_HOLE = re.compile(r"\$([\w*])(?:@(\w+))?|<([\w-]+)>")

Names = Mapping[str, str]
"""The type of each variable or field that an expression may use."""


def pick(rng: Random, forms: str) -> str:
    return rng.choice(re.split(r" ; |\n +", forms))


def expression(rng: Random, type_: str, names: Names, depth: int = 2) -> str:
    """Return an expression that is usually of this type."""
    if type_ == "*" or rng.random() < 0.015:
        type_ = rng.choice([*FORMS])
    if depth > 0:
        return fill(rng, pick(rng, FORMS[type_]), names, depth - 1)
    fitting = [name for name, its in names.items() if its == type_]
    local = [name for name in fitting if name in "xy"]
    if fitting and (type_ in "OL" or rng.random() < 0.6):
        return rng.choice(local if local and rng.random() < 0.7 else fitting)
    return fill(rng, pick(rng, LITERALS[type_]), names, 0)


def fill(rng: Random, form: str, names: Names, depth: int) -> str:
    """Replace the placeholders of a form by expressions of at most this depth."""

    def hole(match: re.Match[str]) -> str:
        if match[3]:
            return orjson.dumps(text(rng, match[3], 0.2)).decode()
        inner = {**names, **dict(zip("xy", match[2] or "", strict=False))}
        found = expression(rng, match[1], inner, rng.randint(0, depth))
        if rng.random() < 0.03:
            return f"dyn({found})"
        return f"({found})" if re.search(r"^[-!]| [-+*/%<>=!&|?i]", found) else found

    return _HOLE.sub(hole, form)
