"""Decides under which names the images of an archive are stored. Pure."""

from __future__ import annotations

from collections.abc import Sequence

import attrs

from k8slite.kubelet.images.archive import BadArchive, ImageSource
from k8slite.kubelet.images.reference import Reference, parse_reference


def name_images(images: Sequence[ImageSource], name: str) -> list[ImageSource]:
    """Return the images to load, with their full names. Raises BadArchive or InvalidReference.

    `name`, unless empty, replaces the names of an archive's only image. Of several images it names
    the only one that has no name, or else selects the one with the same name or tag.
    """
    if name:
        images = _given(images, parse_reference(name))
    for image in images:
        if not image.names:
            tag = image.tags[0] if image.tags else "TAG"
            has = f"only the tag {tag!r}" if image.tags else "no name"
            raise BadArchive(f"an image in it has {has}; name it with --as NAME:{tag}")
    return [
        attrs.evolve(image, names=tuple(str(parse_reference(text)) for text in image.names))
        for image in images
    ]


def _given(images: Sequence[ImageSource], name: Reference) -> list[ImageSource]:
    def named(image: ImageSource) -> ImageSource:
        return attrs.evolve(image, names=(str(name),))

    if len(images) == 1 or sum(not image.names for image in images) == 1:
        return [image if image.names and len(images) > 1 else named(image) for image in images]
    for image in images:
        if name.tag in image.tags or str(name) in (
            str(parse_reference(text)) for text in image.names
        ):
            return [named(image)]
    known = ", ".join((*image.names, *image.tags, image.id[:19])[0] for image in images)
    raise BadArchive(
        f"it has {len(images)} images ({known}), and --as names one; "
        "select it by its name or tag, or save it alone"
    )
