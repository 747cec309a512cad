"""Reads scenarios from files, and finds those that ship with k8slite."""

from __future__ import annotations

import contextlib
import difflib
import functools
import logging
import os
import shlex
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, Final

import attrs

from k8slite.cluster.settings.cluster_kind import KIND_OPTIONS, without_kind
from k8slite.grammar.documents import FILE_BYTES_MAX, BadFile, Document, read_documents
from k8slite.grammar.fields import TEXT, Invalid, at, choice, list_of, mapping
from k8slite.grammar.spelling import with_text_as_written
from k8slite.lab.base.table import extended
from k8slite.lab.base.user_code import as_invalid, is_ours
from k8slite.lab.checkers.table import CHECKERS
from k8slite.lab.objects.manifests import SUFFIXES, ManifestFile, UnrenderedChart, read_files
from k8slite.lab.scenario.format import scenario_from
from k8slite.lab.scenario.headers import hide_headers
from k8slite.lab.scenario.manifests import written_title
from k8slite.lab.scenario.parameters import Parameters, text_of
from k8slite.lab.scenario.plugins import admit, load_plugins
from k8slite.lab.scenario.values import Scenario, WantedCluster
from k8slite.lab.scenario.written import TEXT_FIELDS, check_steps

SHIPPED: Final = Path(__file__).resolve().parent / "shipped"
SHIPPED_PREFIX: Final = "shipped:"
"""Names the manifests of shipped scenarios, so that a copy of one runs in any directory."""

log = logging.getLogger(__name__)


def shipped() -> dict[str, Path]:
    """The files of the scenarios that ship with k8slite, by name."""
    return {path.stem: path for path in sorted(SHIPPED.glob("*.yaml"))}


def _files_in(directory: Path) -> list[Path]:
    try:
        return sorted(path for path in directory.iterdir() if path.suffix.lower() in SUFFIXES)
    except OSError:
        return []


def _nearest(name: str, known: list[str]) -> str:
    near = difflib.get_close_matches(name, known, n=1)
    return f": did you mean {near[0]!r}?" if near else "."


def find_file(name: str | Path) -> Path:
    """The file with this path, or else the shipped scenario with this name. Raises BadFile."""
    path = Path(name)
    names = shipped()
    # The directory of an earlier report often has the name of its scenario.
    if str(name) in names and not os.path.isfile(path):
        return names[str(name)]
    if os.path.isdir(path):
        raise BadFile(f"{name} is a directory: name its files, such as {path / '*.yaml'}")
    if not os.path.exists(path):
        hint = _nearest(str(name), [*names, *map(str, _files_in(path.parent))])
        raise BadFile(
            f"there is no file or shipped scenario {str(name)!r}{hint} `k8slite chaos scenarios` "
            "lists the shipped scenarios."
        )
    return path


def include_from(
    directory: Path, name: str, read: Callable[[Any], Any], parameters: Parameters | None = None
) -> list[Any]:
    """Apply `read` to each manifest in a file or directory. Raises Invalid or BadFile."""
    found: list[Any] = []
    for file in read_files(directory, resolve_shipped(name)):
        if isinstance(file.error, BadFile):
            raise file.error
        if isinstance(file.error, UnrenderedChart):
            command = f"run: helm install app {chart_argument(file, directory)} --wait"
            raise Invalid(f"{file.error}: install it with a setup command, such as `{command}`")
        if problem := why_unusable(file, name):
            raise Invalid(problem)
        for warning in file.warnings:
            log.warning("warning: %s", warning)
        found += _included(file, read, parameters)
    if not found:
        raise Invalid(f"there is no manifest in {directory / os.path.expanduser(name)}")
    return found


def resolve_shipped(name: str) -> str:
    """Return the path of `shipped:NAME`, and any other name unchanged. Raises Invalid."""
    if not name.startswith(SHIPPED_PREFIX):
        return name
    paths = {SHIPPED_PREFIX + path.stem: path for path in _files_in(SHIPPED / "manifests")}
    return str(paths[choice(*paths).read(name)])


def chart_argument(chart: ManifestFile, directory: Path) -> str:
    """Return a chart's path for a helm command that runs in `directory`."""
    path = chart.name.removeprefix(f"{directory}/").removesuffix("Chart.yaml")
    return shlex.quote(os.path.join(".", path))


def why_unusable(file: ManifestFile, name: str) -> str:
    """Explain the error of a file that was found under `name`, or return "" if it has none."""
    match file.error:
        case FileNotFoundError():
            beside = [Path(name).parent / path.name for path in _files_in(Path(file.name).parent)]
            return f"there is no file {file.name}{_nearest(name, list(map(str, beside)))}"
        case OSError() as error:
            return f"{error.filename or file.name} cannot be read: {error.strerror}"
        case BadFile() as error:
            return error.headline
        case None if file.is_built and not file.documents:
            return f"the kustomization {file.name} builds no object"
    return str(file.error or "")


def _included(
    file: ManifestFile, read: Callable[[Any], Any], parameters: Parameters | None
) -> Iterator[Any]:
    for document in file.documents:
        data = document.data
        if file.is_built:
            try:
                yield read(parameters.fill(data, lambda _: False) if parameters else data)
            except ValueError as error:
                raise Invalid(f"{file.name}, {written_title(data)}: {error}") from None
        else:
            with document.located():
                yield read(parameters.fill(data, document.is_quoted) if parameters else data)


def _spec_of(data: Any) -> Mapping[str, Any]:
    spec = data.get("spec") if isinstance(data, Mapping) else None
    return spec if isinstance(spec, Mapping) else {}


def scenario_in(
    directory: Path,
    data: Any,
    name: str = "scenario",
    extensions: Sequence[type] = (),
    settings: Mapping[str, str] | None = None,
) -> Scenario:
    """The scenario of a document whose files are in a directory. This runs its plugins.

    `data` is a Document or plain data, and `settings` has values for its parameters.
    Raises Invalid, BadFile.
    """
    document = data if isinstance(data, Document) else None
    spec = _spec_of(document.as_written() if document else data)
    if "extends" in spec:
        return _extending(directory, data, name, extensions, settings or {})
    parameters = Parameters.of(spec.get("parameters"), settings or {}, WantedCluster)
    if document:
        document = with_text_as_written(document, TEXT_FIELDS)
        data = parameters.fill_scenario(document.data, document.is_quoted)
    else:
        data = parameters.fill_scenario(data, lambda path: False)
    with at("spec", "plugins"), extended(extensions):
        named = list_of(TEXT).read(_spec_of(data).get("plugins"))
        # With whole paths, a copy of the scenario in another directory still finds its plugins.
        plugins = tuple(str(directory.absolute() / os.path.expanduser(each)) for each in named)
        classes = [*extensions, *load_plugins(plugins)]
    with extended(classes), as_invalid():
        if document:
            check_steps(_spec_of(data))
        include = functools.partial(include_from, directory, parameters=parameters)
        scenario = scenario_from(data, name=name, include=include)
        parameters.check_used()
        scenario = attrs.evolve(scenario, passwords=parameters.passwords())
        with at("spec", "load"):
            brought = [type(each) for load in scenario.loads for each in load.checkers()]
            classes += admit([cls for cls in brought if not is_ours(cls)], CHECKERS)
    place = str(directory.absolute())
    return attrs.evolve(scenario, directory=place, plugins=plugins, extensions=tuple(classes))


def _extending(
    directory: Path,
    data: Any,
    name: str,
    extensions: Sequence[type],
    settings: Mapping[str, str],
    visited: Sequence[Path] = (),
) -> Scenario:
    """The scenario of a document with `extends`, whose `parameters` are values as for --set.

    `visited` has the files through which this document was reached.
    """
    spec = _spec_of(data.as_written() if isinstance(data, Document) else data)
    with at("spec", "parameters"):
        values = {key: text_of(each) for key, each in mapping(spec.get("parameters")).items()}
    with at("spec", "extends"):
        path = _extended_file(directory, spec["extends"])
        try:
            documents = read_documents(path)
        except OSError as error:
            raise Invalid(f"{path} cannot be read: {error.strerror}") from None
        if len(documents) != 1:
            raise Invalid(f"{path} must have exactly one scenario")
        if path.resolve() in visited:
            raise Invalid(f"{path} extends itself: the chain needs a file that extends no other")
    if any(key in settings for key in (*KIND_OPTIONS, "upstream", "upstreamDir")):
        values = without_kind(values)
    document, settings = documents[0], {**values, **settings}
    with document.located():
        if "extends" in _spec_of(document.data):
            visited = (*visited, path.resolve())
            base = _extending(path.parent, document, name, extensions, settings, visited)
        else:
            base = scenario_in(path.parent, document, name, extensions, settings)
    with extended(base.extensions), as_invalid():
        include = functools.partial(include_from, directory)
        own = data
        if isinstance(data, Document):
            own = with_text_as_written(data, TEXT_FIELDS).data
            check_steps(_spec_of(own))
        return scenario_from(own, name=name, include=include, base=base)


def _extended_file(directory: Path, written: Any) -> Path:
    """The file that `extends` names. Of a list of places, it is the first that exists."""
    is_list = isinstance(written, list | tuple)
    names: Sequence[str] = (
        list_of(TEXT, at_least=1).read(written) if is_list else [TEXT.read(written)]
    )
    paths = [directory / os.path.expanduser(each) for each in names]
    if len({path.name for path in paths}) > 1:
        raise Invalid(
            "a scenario extends only one file: a list gives alternative paths to that file"
        )
    return next((path for path in paths if path.is_file()), shipped().get(names[0], paths[-1]))


def read_scenarios(
    name: str | Path, extensions: Sequence[type] = (), settings: Mapping[str, str] | None = None
) -> list[tuple[Scenario, Document]]:
    """The scenarios of a file, each with its document, for the lines of later refusals.

    `name` can also be that of a shipped scenario. Raises BadFile.
    """
    path = find_file(name)
    try:
        return _scenarios_of(path, extensions, settings)
    except BadFile as error:
        # The message quotes the file, which has not been read far enough to know its passwords.
        with contextlib.suppress(OSError):
            if path.is_file():
                with path.open(errors="replace") as file:
                    error.args = (hide_headers(str(error), file.read(FILE_BYTES_MAX)),)
        raise


def _scenarios_of(
    path: Path, extensions: Sequence[type], settings: Mapping[str, str] | None
) -> list[tuple[Scenario, Document]]:
    try:
        documents = read_documents(path)
    except OSError as error:
        raise BadFile(f"{path} cannot be read: {error.strerror}") from None
    if not documents:
        example = "`k8slite chaos scenarios leader-kill` prints an example"
        raise BadFile(f"{path}:1: the file has no scenario; {example}")
    found = []
    for document in documents:
        with document.located():
            scenario = scenario_in(path.parent, document, path.stem, extensions, settings)
            found.append((scenario, document))
    return found


def read_scenario(
    name: str | Path, extensions: Sequence[type] = (), settings: Mapping[str, str] | None = None
) -> Scenario:
    """The only scenario of a file, or the shipped scenario with this name. Raises BadFile."""
    (scenario, _), *others = read_scenarios(name, extensions, settings)
    if others:
        raise BadFile(f"{name}: the file has {len(others) + 1} scenarios, not one")
    return scenario
