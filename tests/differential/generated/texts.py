"""Strings on both sides of the border of each format."""

from __future__ import annotations

from random import Random

_UUID = "a8098c1a-f86e-{}1da-{}d1a-00112444be1e"
SAMPLES = {
    "bsonobjectid": "507f1f77bcf86cd799439011|507F1F77BCF86CD799439011",
    "uri": "https://u:p@a.io:80/x%20y/é?q=1&q=a+b&r#f|/a/b|//h/p|mailto:a@b|http://[::1]:8/|*|a:"
    "|HTTP://A.b:/a b|http://h?a;b=1&c=%zz|http://[fe80::1%25en0]/|file:///a%2Fb|a/b|http://h#f",
    "email": 'a@b.io|A B <a.b+c@d>|"a b"@c.d|a@[1.2.3.4]|a@b (c)|é@é.fr|<a@b>|"A" <a@b>|g: a@b;',
    "hostname": f"a|a-b|ab-c|example.com|a.b.cd|1.2.3.4|é.fr|a_b.io|a.io.|☃.net|{'a' * 63}.io",
    "ipv4": "1.2.3.4|010.0.0.1|255.255.255.255|::ffff:1.2.3.4|127.0.0.1|224.0.0.1|169.254.0.1",
    "ipv6": "::|::1|2001:DB8::1|1:2:3:4:5:6:7:8|::ffff:1.2.3.4|fe80::1%e|ff02::1|::1.2.3.4|0001::",
    "cidr": "10.0.0.0/8|10.1.2.3/24|::/0|2001:db8::1/64|1.2.3.4/032|01.2.3.4/8|::ffff:1.2.3.4/99",
    "mac": "01:23:45:67:89:ab|01-23-45-67-89-AB-cd-ef|0123.4567.89ab|" + ":".join(["0a"] * 20),
    "uuid": f"{_UUID.format(1, 'b')}|{_UUID.format(1, 0).upper().replace('-', '')}",
    **{f"uuid{n}": f"{_UUID.format(n, 'b')}|{_UUID.format(n, 'c')}" for n in (3, 4, 5)},
    "isbn": "0321751043|978-0321751041",
    "isbn10": "0321751043|0-8044-2957-X|0 321 75104 3",
    "isbn13": "978-0321751041|978 0 321 75104 1",
    "creditcard": "4111 1111 1111 1111|5500-0000-0000-0004|378282246310005|1234567812345670",
    "ssn": "111-11-1111|111 11 1111|111111111",
    "hexcolor": "#fff|A0b1C2|#a0b1c2",
    "rgbcolor": "rgb(0,10,255)|rgb( 1 , 2 , 256 )|rgb(01,2,3)",
    "byte": "YQ==|YWI=|YWJj||+/+/|-_-_|YR==",
    "password": "a|",
    "date": "2020-02-29|2021-02-28|0001-01-01|2020-12-31|0000-01-01",
    "date-time": "2020-02-29T23:59:59Z|2020-01-01t01:02:03.123456789z|2020-01-01T00:00:00+05:30"
    "|2020-01-01T00:00:00|2020-01-01T00:00:60Z|1999-12-31T10:00:00.5-23:00",
    "duration": "1h30m|1.5s|-2ms|0|3 days|1w2d|10 µs|2 hours ago|1ns|5 Minutes|P1D|1 milli",
    "k8s-short-name": f"a|a-1|1a|{'a' * 63}",
    "k8s-long-name": f"a.b|a-1.c|{'a' * 64}",
    "quantity": "1|1.5Gi|500m|1000m|1e3|-2k|0|1.0|9223372036854775807|10E|1n|0.1Ki|8Ei|+1M|.5|1e-2",
    "semver": "1.2.3|1.0.0-alpha.1|1.0.0-1+b.2|v1.2|01.02.03|1|0.0.0|2.0.0-rc|1.0.0+x|1.2-a",
    "number": "1|-1|+2|1.5|1e3|0x10|true|T|9223372036854775808|NaN|inf|1_0|.5|1e999",
    "text": '|a|abc|a,b,,c|Hello World| pad\t|é☃x|a1b22|aaa|a\nb|%|k8s.io/name|\x07"\\|a-',
    "pattern": r"a|^a.*$|[0-9]+|(a)(b)?|\d*||(?i)HELLO|\pL|a{2}|\s|[|(?=a)",
}
_CHARACTERS = '019afzAZ:./-_+=%@ ,#?[]<"é\n'


def text(rng: Random, form: str, damage: float = 0.4) -> str:
    """Return a sample of a format. `damage` is the chance of each further small edit."""
    found = rng.choice(SAMPLES[form].split("|"))
    while rng.random() < damage:
        at = rng.randint(0, len(found))
        found = (
            found[:at] + rng.choice(("", rng.choice(_CHARACTERS))) + found[at + rng.randrange(2) :]
        )
    return found
