"""Published and estimated round-trip times between AWS, Google Cloud and Azure regions.

The figures are in `published/`, in milliseconds, with one direction of each pair.
"""

from __future__ import annotations

import csv
import functools
import math
import re
from importlib import resources
from typing import Final, NamedTuple

SOURCES: Final = {
    "aws": "pings between AWS's regions by the fantoch project, 5 June 2020",
    "google": "pings between Google Cloud's regions by the fantoch project, 7 August 2019",
    "azure": "Microsoft's Azure network round-trip latency statistics, medians of June 2025",
}
ESTIMATED: Final = "estimated from the distance"
ZONES: Final = "assumed for zones of one region"
ZONE_SECONDS: Final = 0.002
BASE_SECONDS, SECONDS_PER_KM = 0.005, 0.000015
"""The straight line that estimates a round trip from a distance, fitted to the published ones."""
EARTH_KM: Final = 6371

# The latitude and longitude of a city or state, and the sites that are in or near it.
_PLACES: Final = """
39.0 -77.5 us-east-1 us-east4 washington
37.4 -79.4 eastus
36.7 -78.4 eastus2
33.2 -80.0 us-east1
40.0 -83.0 us-east-2 us-east5
41.9 -87.6 northcentralus
41.6 -93.6 centralus
41.3 -95.9 us-central1
32.8 -96.8 us-south1 dallas
29.4 -98.5 southcentralus
33.4 -112.1 westus3
36.2 -115.1 us-west4
40.8 -111.9 us-west3
34.1 -118.2 us-west2
37.4 -122.0 us-west-1 westus
45.7 -120.5 us-west-2 us-west1
47.2 -119.9 westus2
51.0 -114.1 ca-west-1
43.7 -79.4 canadacentral northamerica-northeast2 toronto
45.5 -73.6 ca-central-1 northamerica-northeast1
46.8 -71.2 canadaeast
20.6 -100.4 mx-central-1 mexicocentral
-23.6 -46.6 sa-east-1 southamerica-east1 brazilsouth sao-paulo
-33.4 -70.7 southamerica-west1
53.3 -6.3 eu-west-1 northeurope
51.5 -0.1 eu-west-2 europe-west2 uksouth london
51.5 -3.2 ukwest
48.9 2.4 eu-west-3 europe-west9 francecentral
50.5 3.8 europe-west1
52.4 4.9 westeurope
53.4 6.8 europe-west4
50.1 8.7 eu-central-1 europe-west3 germanywestcentral frankfurt
52.5 13.4 europe-west10
47.4 8.5 eu-central-2 europe-west6 switzerlandnorth
45.5 9.2 eu-south-1 europe-west8 italynorth
41.6 -0.9 eu-south-2
40.4 -3.7 europe-southwest1 spaincentral
52.2 21.0 europe-central2 polandcentral
59.3 18.1 eu-north-1
60.7 17.1 swedencentral
59.9 10.8 norwayeast
60.6 27.2 europe-north1
32.1 34.8 il-central-1 me-west1 israelcentral
26.1 50.6 me-south-1
25.3 51.5 me-central1 qatarcentral
25.2 55.3 me-central-1 uaenorth
-33.9 18.4 af-south-1
-26.2 28.0 africa-south1 southafricanorth
19.1 72.9 ap-south-1 asia-south1
18.5 73.9 centralindia
17.4 78.5 ap-south-2
13.1 80.3 southindia
28.6 77.2 asia-south2
1.4 103.8 ap-southeast-1 asia-southeast1 southeastasia
-6.2 106.8 ap-southeast-3 asia-southeast2
22.3 114.2 ap-east-1 asia-east2 eastasia
24.1 120.5 asia-east1
37.6 127.0 ap-northeast-2 asia-northeast3 koreacentral
34.7 135.5 ap-northeast-3 asia-northeast2 japanwest
35.7 139.7 ap-northeast-1 asia-northeast1 japaneast tokyo
-33.9 151.2 ap-southeast-2 australia-southeast1 australiaeast sydney
-37.8 145.0 ap-southeast-4 australia-southeast2 australiasoutheast
"""
LOCATIONS: Final = {
    site: (math.radians(float(latitude)), math.radians(float(longitude)))
    for latitude, longitude, *sites in map(str.split, _PLACES.strip().splitlines())
    for site in sites
}


class RoundTrip(NamedTuple):
    seconds: float
    source: str


def region_of(site: str) -> str:
    """The region of a site such as us-east-1, us-east-1a, us-east4-b or east-us; "" if none."""
    names = (site, re.sub(r"(?<=\d)-?[a-f]$", "", site), site.replace("-", ""))
    return next((name for name in names if name in LOCATIONS), "")


@functools.cache
def round_trip(a: str, b: str) -> RoundTrip | None:
    """The round trip between two different sites; None unless both are regions or their zones."""
    first = region_of(a)
    second = region_of(b)
    if not (first and second):
        return None
    if first == second:
        return RoundTrip(ZONE_SECONDS, ZONES)
    found = published().get(frozenset((first, second)))
    return found or RoundTrip(estimate(first, second), ESTIMATED)


def estimate(a: str, b: str) -> float:
    """The seconds between two regions, by their distance on a great circle."""
    (north_a, east_a), (north_b, east_b) = LOCATIONS[a], LOCATIONS[b]
    cosine = math.sin(north_a) * math.sin(north_b)
    cosine += math.cos(north_a) * math.cos(north_b) * math.cos(east_a - east_b)
    return round(BASE_SECONDS + SECONDS_PER_KM * EARTH_KM * math.acos(min(cosine, 1.0)), 3)


@functools.cache
def published() -> dict[frozenset[str], RoundTrip]:
    """The published round trips, by the set of the two regions."""
    found = {}
    for cloud, source in SOURCES.items():
        text = (resources.files(__package__) / "published" / f"{cloud}.csv").read_text("ascii")
        for row in csv.DictReader(text.splitlines()):
            region = row.pop("")
            for other, cell in row.items():
                if cell:
                    found[frozenset((region, other))] = RoundTrip(float(cell) / 1000, source)
    return found
