"""Completion for bash, zsh and fish, by argcomplete.

On TAB, the script that `completion` prints runs the program with the command line in its
environment. The program then calls `answer` with its parser, instead of running a command.
"""

from __future__ import annotations

import argparse
import os
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any, Final

Values = Callable[[str, argparse.Action, str, argparse.Namespace], Iterable[str] | None]
"""Lists the values of an argument, given its command (`chaos run`), the argument, the word that is
being typed, and the arguments before it. None leaves it to the rules of `answer`."""

DESCRIPTION: Final = """\
Print a shell completion script for {0}'s commands, flags and values.

To install it, add one line to your shell's startup file, and start a new shell:
  ~/.bashrc                     source <({0} completion bash)
  ~/.zshrc, after compinit      source <({0} completion zsh)
  ~/.config/fish/config.fish    {0} completion fish | source

Or save it where your shell looks on the first TAB, so that the shell starts no slower:
  mkdir -p ~/.local/share/bash-completion/completions
  {0} completion bash > ~/.local/share/bash-completion/completions/{0}
  {0} completion zsh > "${{fpath[1]}}/_{0}"
  {0} completion fish > ~/.config/fish/completions/{0}.fish
"""
BASH: Final = """
# Bash itself completes redirections, and paths with variables.
_{0}() {{
    [[ $2 == *\\$* || $3 == *[\\<\\>] ]] && compopt -o default && return
    _python_argcomplete "$@"
}}
complete -o nospace -o bashdefault -F _{0} {0}
"""


def add_command(commands: Any, program: str) -> None:
    """Add the command `completion` to a program."""

    def run(arguments: argparse.Namespace) -> int:
        from argcomplete.shell_integration import shellcode

        script = shellcode([program], shell=arguments.shell)
        print(script + (BASH.format(program) if arguments.shell == "bash" else ""), end="")
        return 0

    parser = commands.add_parser(
        "completion",
        help="print a shell completion script for bash, zsh or fish",
        description=DESCRIPTION.format(program),
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("shell", choices=("bash", "zsh", "fish"), help="the shell that you use")
    parser.set_defaults(run=run)


def is_asked() -> bool:
    """Whether a shell has started this process for a TAB."""
    return "_ARGCOMPLETE" in os.environ


def typed_command() -> str:
    """Return the subcommand on the line being completed, or "" if it is still being typed."""
    from argcomplete.lexers import split_line

    _, _, _, words, _ = split_line(os.environ["COMP_LINE"], int(os.environ["COMP_POINT"]))
    return "".join(words[1:2])


def answer(program: argparse.ArgumentParser, values: Values) -> None:
    """Send the completions for the current command line to the shell, and exit.

    Besides commands, flags and `choices`, it offers what `values` lists, and else what a metavar
    says: files for FILE, directories for DIR, and the words of {a,b}.
    """
    import argcomplete

    def complete(
        prefix: str, action: argparse.Action, parser: argparse.ArgumentParser, parsed_args: Any
    ) -> list[str]:
        own = parser.prog.partition(" ")[2]
        metavar = str(action.metavar)
        if (found := values(own, action, prefix, parsed_args)) is not None:
            return [*found]
        if metavar.startswith("{"):
            return metavar.strip("{}").split(",")
        if metavar in ("DIR", "DIRS") or action.dest == "dir":
            return paths(prefix, ())
        is_file = metavar in ("FILE", "PATH", "MANIFEST") or action.type is Path
        return paths(prefix) if is_file else []

    _convert_nothing(program)
    completer: Any = complete
    argcomplete.autocomplete(program, always_complete_options=False, default_completer=completer)


def _convert_nothing(parser: argparse.ArgumentParser) -> None:
    """Disable argument type converters, since some read stdin or create directories."""
    for action in parser._actions:
        if isinstance(action, argparse._SubParsersAction):
            for command in action.choices.values():
                _convert_nothing(command)
        elif action.type not in (int, Path):
            action.type = None


def paths(prefix: str, suffixes: tuple[str, ...] = ("",)) -> list[str]:
    """The directories, and the files with one of the suffixes, whose paths start with `prefix`."""
    import glob

    start = os.path.expanduser(prefix)
    return [
        prefix + path.removeprefix(start) + "/" * os.path.isdir(path)
        for path in sorted(glob.glob(glob.escape(start) + "*"))
        if os.path.isdir(path) or path.lower().endswith(suffixes)
    ]
