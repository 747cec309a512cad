"""`k8slite chaos kill | partition | delay | ...`, and `list`, `resume` and `heal`.

The command of each fault is derived from the declaration of its options.
"""

from __future__ import annotations

import argparse
import contextlib
import inspect
import math
import signal
import sys
import time
from collections.abc import Callable, Sequence
from typing import Any, Final, TypeVar

import attrs

from k8slite.cli.common import add_name, ask, running
from k8slite.cli.fault_examples import with_examples
from k8slite.cli.output import CommandFailed, print_json, print_table
from k8slite.cli.target_help import narrowed, targets_help
from k8slite.cluster.control_socket.messages import Json, Request, to_json
from k8slite.cluster.control_socket.requests import Status
from k8slite.cluster.health.reasons import fault_words, listed
from k8slite.grammar.fields import Invalid, duration_text
from k8slite.lab.faults.effects import Effect, Killed, ShutDown
from k8slite.lab.faults.injection import Injection
from k8slite.lab.faults.kinds.calls import awaited_moment
from k8slite.lab.faults.options import OFFSET, Option, options_of
from k8slite.lab.faults.scripted import ScriptedFault
from k8slite.lab.faults.values import Fault
from k8slite.lab.faults.vocabulary import (
    FAULTS,
    help_of,
    make_fault,
    write_step,
)
from k8slite.lab.injection import requests as r
from k8slite.lab.injection.processes.remote import RemoteFaults, is_unknown_target, no_such_target
from k8slite.lab.targets.notation import TARGET, TARGETS_HELP, parse_target
from raftkv.base.cli.parser import UsageError

T = TypeVar("T")

LOOK_AGAIN_SECONDS: Final = 0.2


def add_commands(actions: Any) -> None:
    for cls in FAULTS.values():
        _add_fault(actions, cls)
    _add(actions, "list", "List the active faults and their effects so far.", _list)
    words = "Resume paused targets, and restart killed targets."
    resume = _add(actions, "resume", words, _resume, epilog=TARGETS_HELP)
    resume.add_argument("target", metavar="TARGET", help="the components or pods to resume")
    words = "Undo all faults, or only the faults on TARGET."
    heal = _add(actions, "heal", words, _heal, epilog=TARGETS_HELP)
    which = heal.add_mutually_exclusive_group()
    which.add_argument("target", metavar="TARGET", nargs="?", help="undo all faults on this target")
    which.add_argument(
        "--id", type=int, metavar="N", help="undo the fault with this ID in `chaos list`"
    )


def _add(
    actions: Any, action: str, words: str, run: Callable[[argparse.Namespace], int], **more: Any
) -> argparse.ArgumentParser:
    first = words.splitlines()[0]
    parser: argparse.ArgumentParser = actions.add_parser(
        action,
        help=f"{first[0].lower()}{first[1:]}".removesuffix(".").replace("%", "%%"),
        description=with_examples(words, action),
        formatter_class=argparse.RawDescriptionHelpFormatter,
        **more,
    )
    add_name(parser)
    parser.add_argument(
        "-o",
        "--output",
        choices=("text", "json"),
        default="text",
        help="output format (default: text)",
    )
    parser.set_defaults(run=run, action=action)
    return parser


def _add_fault(actions: Any, cls: type[Fault]) -> None:
    words = inspect.getdoc(cls) or help_of(cls)
    epilog = None if "target" not in attrs.fields_dict(cls) else targets_help(cls)
    parser = _add(actions, cls.kind, words, _inject, aliases=cls.aliases, epilog=epilog)
    for option in options_of(cls):
        dest = f"fault_{option.attribute}"
        text = _help_of(option, cls).replace("%", "%%")
        if option.is_positional and option.type is TARGET:
            count = "*" if option.key == "peers" else None if option.required else "?"
            name = "PEER" if option.key == "peers" else "TARGET"
            parser.add_argument(dest, metavar=name, nargs=count, default=None, help=text)
        elif option.is_positional:
            parser.add_argument(dest, metavar=option.key.upper(), help=text)
        elif option.type.schema.get("type") == "boolean":
            action = argparse.BooleanOptionalAction
            parser.add_argument(option.flag, dest=dest, action=action, help=text)
        else:
            parser.add_argument(
                option.flag,
                dest=dest,
                action="append" if option.is_list else "store",
                metavar=_metavar(option),
                required=option.required,
                help=text,
            )
    words = (
        "stay in the foreground until the fault ends, and heal it if this command is interrupted "
        "or killed"
    )
    parser.add_argument("--hold", action="store_true", help=words)
    if cls.ends_leaders:
        words = "do not wait for a new leader to take over"
        parser.add_argument("--no-wait", action="store_true", help=words)


def _help_of(option: Option, cls: type[Fault]) -> str:
    if option.key == "for":
        return cls.for_help
    if option.key == "target":
        return narrowed(option.help, cls)
    if option.key == "direction" and cls.kind == "delay":
        return f"{option.help} (default: to for pods, otherwise both)"
    if option.key == "direction" and cls.kind == "reset":
        return "must be both, because a reset ends both directions of a connection"
    text = option.help + (" (repeatable)" if option.is_list else "")
    if option.type is OFFSET:
        return f"{text}, as in --{option.key}=-30s"
    if option.default and not option.required and not option.is_positional:
        return f"{text} (default: {option.type.write(option.default)})"
    return text


def _metavar(option: Option) -> str:
    if "enum" in option.type.schema:
        return f"{{{','.join(map(str, option.type.schema['enum']))}}}"
    if option.type.schema.get("items") == TARGET.schema:
        return "TARGET"
    return {"s": "TIME", "B/s": "RATE"}.get(option.type.unit, option.flag[2:].upper())


# --- injecting -----------------------------------------------------------------------------------


def fault_of(arguments: argparse.Namespace) -> Fault:
    """The fault of a command line.

    Raises UsageError, or CommandFailed for an unknown target, as for one that a cluster lacks.
    """
    options = {each.key: each for each in options_of(FAULTS[arguments.action])}
    given = {key: getattr(arguments, f"fault_{each.attribute}") for key, each in options.items()}
    try:
        values = {options[key].attribute: value for key, value in given.items() if value != []}
        return make_fault(arguments.action, **values)
    except Invalid as error:
        key = str(error.path[1]) if len(error.path) > 1 else ""
        _fail_if_unknown_target(arguments, error)
        if key not in options or options[key].is_positional:
            raise UsageError(f"{arguments.action}: {error.message}") from None
        flag, value = options[key].flag, given[key]
        shown = f"{flag} {value}" if isinstance(value, str) else flag
        raise UsageError(f"{shown}: {error.message}") from None


def _fail_if_unknown_target(arguments: argparse.Namespace, error: Invalid) -> None:
    if is_unknown_target(error):
        status = ask(arguments.name, to_json(Status(memory=False)))
        raise CommandFailed(no_such_target(error, status)) from None


def _inject(arguments: argparse.Namespace) -> int:
    fault = fault_of(arguments)
    is_text = arguments.output == "text"
    if isinstance(fault, ScriptedFault):
        return _act(arguments, fault)
    with contextlib.closing(RemoteFaults(running(arguments.name).socket)) as faults:
        if arguments.hold:
            _ask(arguments, r.ListFaults())  # for its messages if the cluster cannot
        owner = faults.connect() if arguments.hold else None
        answer = _ask(arguments, r.InjectFault(write_step(fault), owner=owner, replace=True))
        if is_text:
            _print_injected(arguments, fault, answer)
        later = _follow(arguments, answer.injection)
    if not is_text:
        fields = to_json(answer) | to_json(later)
        print_json({key: fields[key] for key in fields if key not in ("done", "faults")})
    return 0


def _follow(arguments: argparse.Namespace, injection: Injection) -> dict[str, Any]:
    """Wait for a fault's effects, print them, and return them as additional output fields."""
    fault = injection.fault
    is_text = arguments.output == "text"
    later = dict[str, Any]()
    waits = not (getattr(arguments, "no_wait", False) or injection.is_armed)
    is_momentary = waits and injection.seconds == 0 and fault.effect != Killed()
    try:
        if fault.ends_leaders and waits:
            sys.stdout.flush()
            later["takeovers"] = _ask(arguments, r.WaitForTakeovers(injection.id)).takeovers
            for takeover in later["takeovers"] if is_text else ():
                print(_takeover_words(takeover))
        if not (arguments.hold or is_momentary):
            return later
        sys.stdout.flush()
        while _ask(arguments, r.Inspect(injection.id, evidence=False)).injection.active:
            time.sleep(LOOK_AGAIN_SECONDS)
    except KeyboardInterrupt:
        if not arguments.hold:
            raise
    healed = _ask(arguments, r.HealFaults(injection.id))
    if is_text:
        print(f"{'Healed' if arguments.hold else 'Done'}: {healed.injections[0].evidence.text}")
    return {**later, "injection": healed.injections[0]}


def _act(arguments: argparse.Namespace, fault: ScriptedFault) -> int:
    """Run a scripted fault until it ends, since its code runs in this process."""
    import trio

    from k8slite.lab.journal import JournalWriter
    from k8slite.lab.runner.nemesis import open_nemesis
    from k8slite.lab.world import CannotInject, WorldError
    from k8slite.lab.worlds.processes.world import open_process_world

    async def act() -> Injection:
        with (
            open_process_world(running(arguments.name)) as world,
            trio.open_signal_receiver(signal.SIGINT, signal.SIGTERM) as signals,
        ):
            async with open_nemesis(world, JournalWriter(None, trio.current_time)) as nemesis:
                begun = await nemesis.begin(fault)
                print(f"{fault.label()} has begun; Ctrl-C heals it.", file=sys.stderr)
                while begun.id in nemesis.active:
                    with trio.move_on_after(LOOK_AGAIN_SECONDS):
                        await anext(signals)
                        break
        return begun.injection

    try:
        injection = trio.run(act)
    except (CannotInject, WorldError) as error:
        raise CommandFailed(str(error)) from error
    if not injection.evidence.took_effect:
        raise CommandFailed(f"{fault.kind} had no effect: {injection.evidence.text}")
    if arguments.output == "json":
        print_json({"injection": injection.to_json()})
    else:
        print(f"Healed: {injection.evidence.text}")
    return 0


def _ask(arguments: argparse.Namespace, request: Request[T]) -> T:
    return request.read_answer(ask(arguments.name, to_json(request)))


def _takeover_words(takeover: dict[str, Any]) -> str:
    role, seconds = takeover["role"], takeover["seconds"]
    after = f"{seconds * 1000:.0f} ms" if seconds < 1 else f"{seconds:.1f} s"
    term = f" (term {takeover['term']})" if takeover["term"] else ""
    if takeover["to"] is None:
        return f"nobody has taken over as {role}: {takeover['reason']}"
    if takeover["to"] == takeover["from"]:
        return f"{takeover['to']} is {role} again after {after}{term}"
    return f"{takeover['to']} took over as {role} after {after}{term}"


def _print_injected(arguments: argparse.Namespace, fault: Fault, answer: r.Injected) -> None:
    done, seconds = answer.done, answer.seconds
    if done and "component" in done[0]:
        for each in done:
            words = _process_words(fault.effect, each, seconds)
            is_repeated = each.get("was") == fault.kind and not arguments.hold
            print(words + (" (this replaces the earlier time)" if is_repeated else ""))
    else:
        print(*dict.fromkeys(map(fault_words, done)), sep="\n")
        until = "until Ctrl-C." if arguments.hold else "until `k8slite chaos heal`."
        if awaited_moment(fault):
            print("The fault waits for that moment. `k8slite chaos list` shows when it has fired.")
        elif answer.injection.is_armed:
            print(
                "The fault waits for that syscall. `k8slite chaos list` shows the calls seen so "
                "far."
            )
        elif seconds != 0:
            print("This lasts " + (until if math.isinf(seconds) else f"{seconds:g} s."))
    for note in answer.notes:
        print(f"note: {note}")
    own = answer.injection.id
    if any(each.get("id") != own for each in answer.faults):
        _print_active(answer.faults)


def _process_words(effect: Effect | None, done: Json, seconds: float) -> str:
    """Describe what was done to a process. No effect means that it was resumed."""
    component = done["component"]
    where = f"pid {done['pid']}" if done["pid"] else ""
    where = f"in {done['inside']}" if "inside" in done else where
    when = f"after {seconds:g} s" if seconds else "at once"
    when = "only by `k8slite chaos resume`" if math.isinf(seconds) else when
    if isinstance(effect, Killed | ShutDown):
        fate = "is killed" if isinstance(effect, Killed) else "is shutting down"
        was = f"{component} ({where}) {fate}" if where else f"{component} was not running"
        return f"{was}; it restarts {when}"
    if not where:
        return f"{component} was not running" + ("" if effect else "; it is started")
    ends = f" for {seconds:g} s" if math.isfinite(seconds) else ""
    return f"{component} ({where}) is {'paused' if effect else 'resumed'}{ends}"


def _print_active(faults: Sequence[Json]) -> None:
    lines = {fault_words(each): _left(each["seconds"]) for each in faults}
    if lines:
        print("Now in effect:")
    for words, left in lines.items():
        print(f"  {words} ({left})")


def _left(seconds: float | None) -> str:
    return "until healed" if seconds is None else f"{seconds:.0f} s more"


# --- listing and healing -------------------------------------------------------------------------


def _list(arguments: argparse.Namespace) -> int:
    found = _ask(arguments, r.ListFaults(evidence=True)).injections
    if arguments.output == "json":
        print_json({"injections": to_json(found)})
    elif not found:
        print("There are no faults.")
    else:
        rows = [
            (
                injection.id,
                injection.fault.label(),
                listed(injection.targets) if injection.targets else "-",
                duration_text(math.ceil(left)) if math.isfinite(left) else "-",
                injection.evidence.text,
            )
            for injection, left in ((each.injection, each.seconds_left) for each in found)
        ]
        print_table(("ID", "FAULT", "HIT", "LEFT", "EVIDENCE"), rows)
    return 0


def _target(arguments: argparse.Namespace) -> str:
    try:
        parse_target(arguments.target)
    except Invalid as error:
        _fail_if_unknown_target(arguments, error)
        raise UsageError(error.message) from None
    return str(arguments.target)


def _resume(arguments: argparse.Namespace) -> int:
    answer = _ask(arguments, r.Resume(_target(arguments)))
    if arguments.output == "json":
        print_json(to_json(answer))
        return 0
    for each in answer.done:
        print(_process_words(None, each, math.inf))
    for pod in answer.pods:
        print(f"{pod} is resumed")
    if not (answer.done or answer.pods):
        print(f"No process of {arguments.target} was paused or killed.")
    _print_active(answer.faults)
    return 0


def _heal(arguments: argparse.Namespace) -> int:
    target = arguments.target and _target(arguments)
    if arguments.id is not None:
        _ask(arguments, r.Inspect(arguments.id))  # an earlier release would heal everything
    answer = _ask(arguments, r.HealFaults(arguments.id, (target,) if target else ()))
    if arguments.output == "json":
        print_json({"injections": to_json(answer.injections)})
        return 0
    for words in dict.fromkeys(map(fault_words, answer.done)):
        print(f"healed: {words}")
    if not answer.done and arguments.id is not None:
        print(f"Fault {arguments.id} has already ended.")
    elif not answer.done:
        print("There were no faults" + (f" of {target}." if target else "."))
    _print_active(answer.faults)
    return 0
