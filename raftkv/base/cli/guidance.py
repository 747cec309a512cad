"""Words a parser's usage line and examples, and its suggestions for mistyped commands and flags."""

from __future__ import annotations

import argparse
import difflib
import textwrap
from collections.abc import Iterable, Mapping, Sequence
from typing import Final

EXAMPLES: Final = "examples:\n"
SIMILARITY_MIN: Final = 0.65
WIDTH: Final = 100


def _suggestion(word: str, known: Iterable[str]) -> str:
    """Return a question such as ". Did you mean `status`?", or "" if no known word is similar."""
    # The dashes would make any two flags look alike.
    by_stem = {name.lstrip("-").lower(): name for name in known}
    stem = word.lstrip("-").lower()
    similar = difflib.get_close_matches(stem, by_stem, 1, SIMILARITY_MIN)
    longer = [name for name in by_stem if len(stem) > 1 and name.startswith(stem)]
    return "".join(f". Did you mean `{by_stem[name]}`?" for name in [*longer, *similar][:1])


def invalid_choice(action: argparse.Action, value: object, advice: str = "") -> str:
    choices = [str(choice) for choice in action.choices or ()]
    suggestion = f". {advice}" if advice else _suggestion(str(value), choices)
    if isinstance(action, argparse._SubParsersAction):
        return f"unknown command {value!r}{suggestion}"
    problem = f"invalid choice: {value!r} (choose from {', '.join(choices)}){suggestion}"
    return str(argparse.ArgumentError(action, problem))


def unknown_arguments(parser: argparse.ArgumentParser, words: Sequence[str]) -> str:
    shown = (action for action in parser._actions if action.help != argparse.SUPPRESS)
    flags = [flag for action in shown for flag in action.option_strings if flag.startswith("--")]
    mistyped = (word.partition("=")[0] for word in words if word.startswith("-"))
    suggestions = filter(None, (_suggestion(word, flags) for word in mistyped))
    return f"unrecognized arguments: {' '.join(words)}{next(suggestions, '')}"


def command_in(parser: argparse.ArgumentParser, words: Sequence[str]) -> argparse.ArgumentParser:
    """Return the parser of the innermost subcommand that a command line names."""
    for word in words:
        for action in parser._actions:
            if isinstance(action, argparse._SubParsersAction):
                parser = action.choices.get(word, parser)
    return parser


def short_usage(parser: argparse.ArgumentParser) -> str:
    """Return a usage line with only the positional and the required arguments."""
    formatter = argparse.HelpFormatter(parser.prog)

    def spelled(action: argparse.Action) -> str:
        name = action.dest.upper() if action.option_strings else action.dest
        value = formatter._format_args(action, name) if action.nargs != 0 else ""
        return " ".join(filter(None, [*action.option_strings[:1], value]))

    shown = [action for action in parser._actions if action.help != argparse.SUPPRESS]
    required = [spelled(action) for action in shown if action.option_strings and action.required]
    for group in parser._mutually_exclusive_groups:
        if group.required:
            required.append(f"({' | '.join(map(spelled, group._group_actions))})")
    positional = [spelled(action) for action in shown if not action.option_strings]
    return " ".join([parser.prog, *required, "[options]", *positional]).replace("%", "%%")


def add_examples(parser: argparse.ArgumentParser, arguments: Mapping[str, Sequence[str]]) -> None:
    """Add examples to the help of subcommands, given the `arguments` for each, as in "user add"."""
    for action in parser._actions:
        if not isinstance(action, argparse._SubParsersAction):
            continue
        purposes = {choice.dest: choice.help or "" for choice in action._choices_actions}
        for word, purpose in purposes.items():
            command = action.choices[word]
            command.description = command.description or f"{purpose[:1].upper()}{purpose[1:]}."
            if examples := arguments.get(command.prog.partition(" ")[2]):
                _show_examples(command, examples)
            add_examples(command, arguments)


def _show_examples(parser: argparse.ArgumentParser, examples: Sequence[str]) -> None:
    if parser.formatter_class is argparse.HelpFormatter:  # It would join the examples' lines.
        parser.formatter_class = argparse.RawDescriptionHelpFormatter
        parser.description = textwrap.fill(parser.description or "", WIDTH)
    lines = "\n".join(f"  {parser.prog} {words}".rstrip() for words in examples)
    parser.epilog = f"{EXAMPLES}{lines}\n\n{parser.epilog or ''}".rstrip()


def examples_first(description: str | None, epilog: str | None) -> tuple[str, str]:
    """Move the examples from the end of a help text to just after its first paragraph."""
    opening = (description or "").strip("\n").split("\n\n")
    closing = (epilog or "").strip("\n").split("\n\n")
    examples = [text for text in [*opening, *closing] if text.startswith(EXAMPLES)]
    purpose, *details = [text for text in opening if text not in examples] or [""]
    rest = (text for text in closing if text not in examples)
    return "\n\n".join([purpose, *examples, *details]), "\n\n".join(rest)
