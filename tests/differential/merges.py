"""Seeded sequences of applies and patches by several managers, on lists, sets and maps. Pure."""

from __future__ import annotations

from collections.abc import Iterator
from random import Random
from typing import Any

import orjson

from k8slite.api.meta import Obj
from tests.differential.requests import MEDIA, Request

SEEDS, STEPS = 150, 6
COLLECTION = "/api/v1/namespaces/default/podtemplates"


def merges() -> Iterator[Request]:
    for seed in range(SEEDS):
        rng = Random(seed)
        for step in range(STEPS):
            how = rng.choice(("apply", "apply", "apply", "strategic", "merge")) if step else "apply"
            query = f"fieldManager={how}-{rng.choice('ab')}"
            if how == "apply" and rng.random() < 0.7:
                query += "&force=true"
            body = _object(rng, f"t{seed}")
            title = f"{seed}.{step} {query} {orjson.dumps(body).decode()}"
            yield Request(title, "PATCH", f"{COLLECTION}/t{seed}?{query}", body, MEDIA[how])


def _object(rng: Random, name: str) -> Obj:
    def keys() -> list[str]:
        return rng.sample("abcde", rng.randrange(5))

    def some(**fields: Any) -> Obj:
        return {
            k: v if rng.random() < 0.9 else None for k, v in fields.items() if rng.random() < 0.5
        }

    container = some(
        env=[{"name": key, **some(value=rng.choice("xy"))} for key in keys()],
        args=keys(),
        securityContext=some(runAsUser=rng.randrange(2), capabilities=some(add=keys())),
    )
    metadata = some(
        labels={key: rng.choice("xy") for key in keys()},
        finalizers=[f"a.org/{key}" for key in keys()],
    )
    return {
        "apiVersion": "v1",
        "kind": "PodTemplate",
        "metadata": {"name": name, **metadata},
        "template": {"spec": {"containers": [{"name": "c", "image": "i", **container}]}},
    }
