"""Collects the fixes of a suite's failed tests into a component, and a command that tries it."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

import attrs

from k8slite.lab.journal.fixes import AddFlag, AddObject, Change, ObjectChange, change_to_json
from k8slite.lab.suites.shared.clusters import SuiteClusters
from k8slite.lab.suites.shared.patches import combined, extended, files_of, manifest_of
from k8slite.lab.suites.shared.results import FIXES, Offer


def offer_for(changes: Mapping[str, Sequence[Change]], clusters: SuiteClusters) -> Offer:
    """`changes` are those of each failed test, by its name."""
    flags = clusters.flags
    proposed = [change for own in changes.values() for change in own]
    patchable = combined(c for c in proposed if isinstance(c, ObjectChange))
    patchable = [change for change in patchable if _can_patch(change, clusters)]
    added = list(dict.fromkeys(c for c in proposed if isinstance(c, AddFlag)))
    words = [word for change in added for word in (change.flag, change.value)]
    if flags.report is None:
        text = "To get these fixes as a kustomize component, add --report DIR."
        return Offer(text=text if patchable else "")
    component = extended(clusters.component, patchable, clusters.objects, flags.namespace)
    directory = flags.report / FIXES
    files = files_of(component)
    is_new = component.files != clusters.component.files
    if not (is_new or words):
        return Offer(directory, files)
    text = "To repeat the failed tests with the suggested flags"
    if is_new:
        text = f"The patches are in the kustomize component {directory}. "
        text += "To repeat the failed tests with them"
    if is_new and flags.name:
        text += ", apply them to your manifests, deploy those, and run:"
    else:
        text += ", pipe the same manifests to:" if clusters.has_piped_input else ", run:"
    fixes = directory if files and not flags.name else None
    words += ["--report", str(flags.report)]
    command = attrs.evolve(flags, fixes=fixes).command(list(changes), clusters.passwords, words)
    return Offer(directory, files, text, command)


def _can_patch(change: ObjectChange, clusters: SuiteClusters) -> bool:
    """Whether the user's own files or commands define the target, and no password is involved."""
    value = change_to_json(change)["new"]
    if change.target.owner or clusters.passwords.hide_data(value) != value:
        return False
    deployment = clusters.deployment
    if isinstance(change, AddObject) or deployment is None:
        return True
    is_in_files = manifest_of(change.target, clusters.objects) is not None
    return is_in_files or deployment.may_have_installed(change.target)
