"""`chaos run --load-image`."""

import shlex

import pytest

from k8slite.cli.main import main
from k8slite.lab.experiments import batch_runs


@pytest.mark.parametrize(
    ("flags", "words"),
    [
        (["absent.tar"], "there is no such file"),
        (["/dev/null"], "not a pipe"),
        ([__file__, "--simulate"], "does not apply to a simulation"),
    ],
)
def test_an_image_that_cannot_be_loaded_is_refused_at_once(flags, words, capsys):
    assert main(["chaos", "run", "leader-kill", "--load-image", *flags]) == 2
    assert words in capsys.readouterr().err


def test_a_run_loads_the_image_first_and_its_command_repeats_that(tmp_path, monkeypatch):
    jobs = []
    monkeypatch.setattr(
        batch_runs, "run_batch", lambda batch, files: jobs.extend(batch.jobs_for(files)) or 0
    )
    monkeypatch.chdir(tmp_path)
    (tmp_path / "my app.tar").touch()
    flags = ["--set", "runtime=process", "--allow-egress", "--load-image", "app:1=my app.tar"]
    assert main(["chaos", "run", "leader-kill", *flags]) == 0
    experiment = jobs[0].experiment
    (load,) = experiment.scenario.image_loads
    assert shlex.split(load.command)[2:6] == ["load", str(tmp_path / "my app.tar"), "--as", "app:1"]
    assert experiment.command.endswith(" --load-image 'app:1=my app.tar'")
