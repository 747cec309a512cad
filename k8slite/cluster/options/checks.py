"""Checks the files and lists that `up` is given, before anything is started."""

from __future__ import annotations

import argparse
import contextlib
import logging
import os
from collections.abc import Iterator
from pathlib import Path

import attrs

from k8slite.cluster.options.flags import flag_of
from k8slite.cluster.settings.option_types import FILE
from k8slite.cluster.settings.spec import ADMISSION_PLUGINS, APISERVER_FILES
from k8slite.cluster.settings.up_options import PLUGIN_DIRECTORIES, UpOptions
from raftkv.base.text_files import read_yaml_text

log = logging.getLogger(__name__)


class BadConfiguration(Exception):
    """A file or list cannot be used; the message is for the user."""


def check_configuration(arguments: argparse.Namespace) -> None:
    """Reject a configuration up front if components would reject it. Raises BadConfiguration."""
    for field in attrs.fields(UpOptions):
        path = getattr(arguments, field.name) if field.metadata["type"] is FILE else None
        if path is not None and (why := _why_unreadable(path)):
            raise BadConfiguration(f"{flag_of(field.name)} {path}: the file {why}")
    with _warnings_shown():
        _check_contents(arguments)


def _why_unreadable(path: Path) -> str:
    if not os.path.exists(path):
        return "does not exist"
    if path.is_dir():
        return "is a directory"
    if path.is_fifo():
        return "is a pipe, but is read again whenever a component starts: save it first"
    return "" if os.access(path, os.R_OK) else "cannot be read"


@contextlib.contextmanager
def _warnings_shown() -> Iterator[None]:
    """Print the config readers' warnings, which would otherwise appear only in component logs."""
    handler = logging.StreamHandler()
    handler.setFormatter(logging.Formatter("warning: %(message)s"))
    logging.getLogger("k8slite").addHandler(handler)
    try:
        yield
    finally:
        logging.getLogger("k8slite").removeHandler(handler)


@contextlib.contextmanager
def _explained(path: Path) -> Iterator[None]:
    """Turn the errors of a YAML file's reader into a ValueError that a user can act on."""
    try:
        yield
    except (AttributeError, TypeError, KeyError) as error:  # the readers trust the file's shape
        raise ValueError(
            f"{path}: a field is missing or has the wrong type ({error}): check dashes and "
            "indentation"
        ) from error
    except ValueError as error:
        words = str(error).removeprefix(f"{path}: ")
        hint = _invisible_mistake(read_yaml_text(path)) if words.startswith("yaml: ") else ""
        raise ValueError(f"{path}: {words}{hint}") from error


def _invisible_mistake(text: str) -> str:
    for number, line in enumerate(text.split("\n"), 1):
        if line.lstrip(" ").startswith("\t"):
            return f"; line {number} has a tab: indent with spaces"
        if "\N{NO-BREAK SPACE}" in line:
            return f"; line {number} has a no-break space: type a plain one"
    return ""


def _check_contents(arguments: argparse.Namespace) -> None:
    flag = "--token-auth-file"
    try:
        if arguments.token_auth_file is not None:
            from k8slite.apiserver.auth.token_file import read_token_file

            if not read_token_file(str(arguments.token_auth_file)):
                log.warning("%s has no tokens", arguments.token_auth_file)
        flag = "--scheduler-config"
        if arguments.scheduler_config is not None:
            from k8slite.scheduler.loader import check_configuration as check_scheduler

            with _explained(arguments.scheduler_config):
                check_scheduler(str(arguments.scheduler_config))
        for setting in APISERVER_FILES:
            flag, path = flag_of(setting), getattr(arguments, setting)
            if path is not None:
                from k8slite.apiserver.checks import check_file

                with _explained(path):
                    check_file(setting, read_yaml_text(path))
        flag = "--cni-conf"
        if arguments.cni_conf is not None:
            from k8slite.network.cni.files import load_conf

            where = arguments.cni_bin_dir or PLUGIN_DIRECTORIES
            load_conf(arguments.cni_conf, where, pod_cidr="10.244.1.0/24", data_directory="")
        for setting in ADMISSION_PLUGINS:
            flag, given = flag_of(setting), getattr(arguments, setting)
            if given:
                from k8slite.apiserver.admission_plugins import check_names, names_in

                check_names(names_in(given), ())
        flag = "--feature-gates"
        if arguments.feature_gates:
            from k8slite.apiserver.features import enabled_by

            enabled_by(arguments.feature_gates)
        flag = "--controllers"
        if arguments.controllers:
            from k8slite.controllers.table import selected

            selected(arguments.controllers.split(","))
    except OSError as error:
        reason = ": ".join(filter(None, (error.filename and str(error.filename), error.strerror)))
        raise BadConfiguration(f"{flag}: {reason or error}") from error
    except ValueError as error:
        raise BadConfiguration(f"{flag}: {error}") from error
