"""Runs one shard of `chaos run --seeds`, and saves it in a form that `chaos report` can merge."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path

from k8slite.grammar.documents import BadFile
from k8slite.lab.experiments.experiment import plan
from k8slite.lab.experiments.sweep import Sweep
from k8slite.lab.journal.verdict import Result
from k8slite.lab.report.directory import check_report
from k8slite.lab.scenario.files import read_scenarios
from k8slite.lab.tools.search.directory import STATE, save_part
from k8slite.lab.tools.search.results import Part
from k8slite.lab.tools.search.run import identity_of
from k8slite.lab.tools.search.schedule import Schedule
from k8slite.lab.tools.search.trials import Trial, Use


def run_shard(
    file: str,
    settings: Mapping[str, str],
    seeds: range,
    shard: tuple[int, int],
    report: Path,
    as_json: bool,
    jobs: int | None = None,
) -> Result:
    """Simulate every Nth seed, starting with the Kth. Raises BadFile and OSError."""
    (scenario, document), *others = read_scenarios(file, settings=settings)
    if others:
        raise BadFile(f"{file}: the file has {len(others) + 1} scenarios, and --shard needs one")
    with document.located():
        experiment = plan(scenario, file, simulate=True)
        files = check_report(report)
        files.check(STATE)
        files.remove(STATE)  # a shard that is interrupted must count as missing
        sweep = Sweep(experiment, seeds[shard[0] - 1 :: shard[1]], report, as_json, jobs)
        result, verdicts, shrunk = sweep.perform()
    trials = (
        Trial(
            number=each.seed or 0,
            seed=each.seed or 0,
            schedule=Schedule(0.0),
            use=Use.TRIAL,
            result=each.result,
            reason="" if each.result is Result.PASS else each.reason,
            seconds=each.duration,
            elapsed=each.duration,
            leniencies=tuple(each.leniencies),
            failovers=tuple(
                (change.role, change.total) for change in each.failovers if change.ended
            ),
        )
        for each in verdicts
    )
    part = Part(
        name=scenario.name,
        identity=identity_of(scenario, seeds.start, seeds.stop),
        shard=shard,
        unit="seed",
        is_simulated=True,
        cluster="fast" if scenario.cluster.fast else "realistic",
        trials=tuple(trials),
        file=shrunk.file.name if shrunk else "",
        flags="--simulate",
        is_finished=True,
    )
    save_part(part, report)
    return result
