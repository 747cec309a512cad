"""Recognizes the quirks of kube-apiserver 1.34 that k8slite does not copy. Pure.

Each rule needs evidence in both the writes and the answers, so that it excuses nothing else.
This is the whole list of known quirks. The generated trials reach only some of them, and
docs/evidence/limitations.md names those that can mislead a user.

- An apply removes the last contents of a map or list that must stay. kube-apiserver: The value
  becomes null, which is then refused, or replaced by its default. k8slite: It stays as `{}` or
  `[]`, as in Kubernetes 1.36.
- An apply of a set whose items are maps or lists. kube-apiserver: Fails with 500. k8slite: Accepts
  it.
- An apply while another manager uses a CRD version that lacks one of the object's fields, or gives
  it another type. kube-apiserver: Fails with 500. k8slite: Accepts it.
- A create or update whose owners cannot be computed: in the two cases above, or with a wrong type
  in an ignored `status`. kube-apiserver: Drops all `managedFields`. k8slite: Keeps track of the
  owners.
- An update of a custom resource that only writes `1.0` over `1`, or an apply that only adds empty
  metadata to an embedded resource. kube-apiserver: Increases the generation. k8slite: Changes
  nothing.
- An update that writes `3.0` over a stored `3`, where the schema now forbids that value or its
  list. kube-apiserver: Validates it as a change, and refuses it. k8slite: Accepts it as unchanged
  (validation ratcheting). `quirk_of` does not recognize this, so it is reported as unexplained.
- A create or update with both `1` and `1.0` in a set, or as a list's keys. kube-apiserver: Stores
  `1` twice. k8slite: Refuses the duplicate.
- An invalid write to a `/status` that is a list. kube-apiserver: Names the field `status.[0]`.
  k8slite: Names it `status[0]`.
- A merge patch that puts a list over a map. kube-apiserver: Keeps nulls in the list's maps, or
  warns of them as unknown fields. k8slite: Drops them, as in any other list.
- A write that gets a CRD's default with a null in a free-form field. kube-apiserver: Drops the
  field, but the writer owns it. k8slite: Drops it without an owner.
- A list in a string field that has a `format`. kube-apiserver: Can accept it. k8slite: Refuses it.
- 19.99 with `multipleOf: 0.01`. kube-apiserver: Refuses it. k8slite: Accepts it.
- An integer from 2**63 to 2**64 - 1. kube-apiserver: Rounds it. k8slite: Keeps it.
- A role with `rules: []`. kube-apiserver: The writer owns the empty list, so applying it can
  conflict. k8slite: The empty list has no owner.
- A CertificateSigningRequest. kube-apiserver: Records no owners for the spec. k8slite: Records
  them.
- A client sets a pod's `qosClass`, or applies `selfLink` or `deletionTimestamp`. kube-apiserver:
  Keeps the value. k8slite: Ignores it.
- An applied Secret with invalid base64, an applied `/status` that embeds a resource whose `kind`
  or `apiVersion` is null, or a Service update with a duplicate node port. kube-apiserver: Fails
  with 500. k8slite: Fails with 400 or 422.
"""

from __future__ import annotations

import re
from collections.abc import Mapping

from tests.differential.generated.trials import Trial, at, leaves, places

Answer = Mapping[str, str]
Path = tuple[str | int, ...]
OWNERS = ".owners."


def quirk_of(trial: Trial, expected: Answer, found: Answer) -> str:
    """Return the name of the quirk that explains a difference in the last write, or ""."""
    different = expected.keys() ^ found.keys()
    refusal = expected.get("status 500", "")
    if re.search("an element that's a map type|with lists as elements", refusal):
        return "set of maps or lists"
    if refusal and "typed patch" not in refusal and _uses_both(trial):
        return "field that does not fit another manager's version"
    if _refuses_embedded_status_with_400(trial, refusal, found):
        return "malformed resource in an applied status"
    has_owners = any(fact.startswith(OWNERS) for fact in expected)
    is_update = trial.writes[-1].verb not in ("apply", "force")
    if is_update and not has_owners and all(fact.startswith(OWNERS) for fact in different):
        return "owners of an object that cannot be typed"
    if all(fact.startswith(".generation") for fact in different) and _whole_floats(trial):
        return "generation after 1.0"
    if all(fact.startswith(".generation") for fact in different) and _has_empty_metadata(trial):
        return "generation after empty metadata"
    if "status 422" not in expected and _refuses_only_whole_floats(trial, found):
        return "1 and 1.0 in one list"
    if {fact.replace("status.[", "status[") for fact in expected} == found.keys():
        return "path in a status that is a list"
    if _refuses_list_in_formatted_string(trial, expected, found):
        return "list in a string with a format"
    if _shows_null_of_list_over_map(trial, expected, found):
        return "nulls in a merge patch's list"
    if _owns_null_of_default(trial, expected, found):
        return "owner of a default's null"
    for path in _emptied(trial):
        if _shows_null(expected, found) or _shows_default(trial, path, expected, found):
            return "emptied by apply"
    return ""


def _uses_both(trial: Trial) -> bool:
    return len({write.version for write in trial.writes}) > 1


def _refuses_embedded_status_with_400(trial: Trial, refusal: str, found: Answer) -> bool:
    """Return whether k8slite gives the reason of kube-apiserver's 500, but with the code 400."""
    last = trial.writes[-1]
    is_applied_status = last.verb in ("apply", "force") and last.part == "/status"
    is_about_type = re.match(r"status\S*\.(apiVersion|kind): Invalid value", refusal) is not None
    return is_applied_status and is_about_type and found.get("status 400", "").endswith(refusal)


def _has_empty_metadata(trial: Trial) -> bool:
    """Return whether the last write applies metadata, or a field of it, that Go omits."""
    last = trial.writes[-1]
    paths = (path for path in places(last.fields) if "metadata" in path)
    return last.verb in ("apply", "force") and not all(at(last.fields, path) for path in paths)


def _refuses_list_in_formatted_string(trial: Trial, expected: Answer, found: Answer) -> bool:
    """Return whether that is why only k8slite refuses the write, or its only further error."""
    facts = expected.keys() ^ found.keys() if "status 422" in expected else ["status 422"]
    is_list = all('string: "array"' in found.get(fact, "") for fact in facts)
    return '"format"' in trial.dumps() and is_list


def _whole_floats(trial: Trial) -> set[int]:
    fields = trial.writes[-1].fields
    values = (at(fields, path) for path in places(fields))
    return {int(value) for value in values if isinstance(value, float) and value.is_integer()}


def _refuses_only_whole_floats(trial: Trial, found: Answer) -> bool:
    """Return whether every error is a duplicate of a number that was written like 1.0."""
    numbers = {str(number) for number in _whole_floats(trial)}
    causes = [text for fact, text in found.items() if fact != "status 422"]
    return bool(causes) and all(
        text.startswith("Duplicate value") and numbers & set(re.findall(r"-?\d+", text))
        for text in causes
    )


def _shows_null_of_list_over_map(trial: Trial, expected: Answer, found: Answer) -> bool:
    """Return whether only kube-apiserver stored such a null, or pruned it with a warning."""
    *earlier, last = trial.writes
    lists = [
        path
        for path in places(last.fields)
        if isinstance(at(last.fields, path), list)
        and any(isinstance(at(write.fields, path), dict) for write in earlier)
    ]
    nulls = [
        ".".join(map(str, inner))
        for path in lists
        for inner in places(at(last.fields, path), path)
        if at(last.fields, inner) is None
    ]
    theirs = [re.sub(r"\[(\d+)]", r".\1", fact) for fact in expected if fact not in found]
    return last.verb == "merge" and any(
        fact == f".{null} = None" or f'unknown field \\"{null}\\"' in fact
        for fact in theirs
        for null in nulls
    )


def _owns_null_of_default(trial: Trial, expected: Answer, found: Answer) -> bool:
    """Return whether only kube-apiserver has owners for fields that are null in a default."""
    nulls = tuple(
        f".f:{path[-1]} = {{}}"
        for schema in trial.versions
        for path in places(schema)
        if "default" in path and at(schema, path) is None
    )
    return all(
        fact in expected and fact.startswith(OWNERS) and fact.endswith(nulls)
        for fact in expected.keys() ^ found.keys()
    )


def _emptied(trial: Trial) -> list[Path]:
    """Return the maps and lists whose contents the last write drops, if it is an apply."""
    *earlier, last = trial.writes
    filled = [
        path
        for write in earlier
        if write.manager == last.manager and write.verb in ("apply", "force")
        for path in places(write.fields)
        if isinstance(old := at(write.fields, path), dict | list) and old
    ]
    # The items of a list with keys may have moved.
    patterns = set(map(_without_indexes, filled))
    moved = [
        path
        for path in places(last.fields)
        if at(last.fields, path) in ({}, []) and _without_indexes(path) in patterns
    ]
    emptied = [path for path in (*filled, *moved) if not at(last.fields, path)]
    return emptied if last.verb in ("apply", "force") else []


def _without_indexes(path: Path) -> Path:
    return tuple(key if isinstance(key, str) else 0 for key in path)


def _shows_default(trial: Trial, path: Path, expected: Answer, found: Answer) -> bool:
    """Return whether the answers differ only at a path where kube-apiserver put its default."""
    schema = trial.versions[int(trial.writes[-1].version[1:]) - 1]
    for key in path:
        below = "items" if isinstance(key, int) else "additionalProperties"
        schema = at(schema, ("properties", key)) or at(schema, (below,))
    default = at(schema, ("default",))
    prefix = "".join(f".{key}" for key in path)
    different = expected.keys() ^ found.keys()
    effects = (f"{prefix}.", f"{prefix} = ", ".generation = ")
    is_confined = all(fact.startswith(effects) for fact in different)
    return bool(default) and is_confined and set(leaves(default, prefix)) <= expected.keys()


def _shows_null(expected: Answer, found: Answer) -> bool:
    """Return whether only kube-apiserver saw a null, or only k8slite an empty map or list."""
    theirs = [f"{fact} {text}" for fact, text in expected.items() if fact not in found]
    ours = [fact for fact in found if fact not in expected]
    has_null = any('"null"' in fact or "= None" in fact for fact in theirs)
    return has_null or any(
        found[fact] == "Required value"
        or (fact.endswith(("= {}", "= []")) and not fact.startswith(OWNERS))
        for fact in ours
    )
