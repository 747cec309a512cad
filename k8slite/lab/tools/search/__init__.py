"""Searches for a sequence of faults that breaks an application: `k8slite chaos search`.

The search works like property-based testing. It generates a *schedule* of faults, turns it into
the steps of an ordinary scenario, and runs that against a fresh application. One such run is a
*trial*. A trial fails if it violates safety, for example by losing a write, or if the application
does not recover. The failing schedule is then shrunk, and reported as a *finding*.

       +--------- passed or inconclusive ---------+
       v                                          |
    planner --> schedule --> worker process --> trial
                   ^                              |
                   +-------- shrinker <-- failed -+
                                |
                                v
                     failure.yaml, report.html

Two things make this harder than testing a function. A trial takes tens of seconds, so the order in
which faults are tried matters, and each trial packs in many faults. And real processes are not
deterministic, so a single pass proves little.

The planner and the shrinker are pure and keep no state. They derive each decision from the finished
and running trials, and from the seed. So `search.json` needs little more than the trials to resume
a search, and tests can replace the workers with a model. Because schedules depend on measurements,
such as the failover time, only a simulated search repeats exactly.


Choosing the next trial (planner.py)
------------------------------------

The first run has no faults, to show that the application works. After that, each free worker gets
one of four types of schedule: random faults, a survey, faults at crash points, or maintenance.
Each type has a weight, and the type with the least `time used / weight` goes next, as in weighted
fair queueing. There are three exceptions:

1. A trial that did not recover within a shortened timeout is first repeated with the full timeout.
2. Runs that others depend on come next: the first surveys, and each of the user's maintenance
   tasks without faults. After two surveys, they alternate with trials.
3. When trials run in parallel, one worker stays on the first four random schedules, which find
   the simplest bugs.

With `--keep-going`, a kind of fault that breaks the application regardless of timing is not used
again. With `--until-covered`, there are only four random schedules and no maintenance schedules.


Random faults (generator.py, trial_stats.py)
--------------------------------------------

The first schedules have 1, 2, 4 and 8 faults, so that a simple bug needs little shrinking. Later
schedules have up to 50 faults in about 50 s. Each uses a random subset of the fault kinds (swarm
testing), starting with kinds that no trial has used. For each fault, the generator draws:

- a target: the leader, a follower, all followers, a minority, a majority, all pods, the pods of an
  earlier fault, or the shape of a partition;
- a start: during the previous fault, just after that is healed, or after a recovery;
- a duration. A fault on the leader usually lasts until a new leader is elected.

It draws eight candidates and keeps the best. As in a coverage-guided fuzzer, a candidate scores
well if it has rarely been tried, alone or after the previous fault, or if it has led to new states
or new kinds of log lines.

Faults that even a correct system cannot survive on every replica, such as disk loss, are called
*unfair*. In each trial they hit only one minority. A single pod with little traffic gets at most
one partition and one delay per schedule, because its clients run in its network namespace.


Crash points (surveys.py, point_map.py, ranking.py, point_schedules.py)
-----------------------------------------------------------------------

Many storage bugs need a crash between two particular syscalls, where a random fault rarely lands.
Take a database whose task `compact` renames log.new to log:

    crash point    a syscall on certain files        rename log.new to log
    occasion       what the program is doing         running the task compact
    failure mode   what is injected at the point     kill before the syscall

A point can be reached on several occasions, and each such pair is an injection `Site`. The goal is
to try every failure mode at every point, at any one of its sites.

A *survey* is a run that traces syscalls to discover the points. The first surveys trace 12 s of
load, a crash recovery, and each task. Later ones trace 45 s of load, a replica catching up, a
shutdown and, last, the first start. Anything rarer is not discovered. Numbers and random letters
in file names are masked (lab/base/path_patterns.py), and eight or more files that are handled alike
count as one.

The failure modes are a kill or a power loss, before or after the syscall, and an I/O error. Only
a restart shows what reached the files, so an I/O error ends with a kill, or with a power loss if
a sync failed. For points on the request path, all file writes are blocked briefly before the crash,
so that a background flush cannot hide an early acknowledgement.

Faults are tried in rounds, about ten per trial, in the order of `ranking.Rank`:

1. One crash at each point, starting with the files that requests and tasks change. Points that the
   load reaches also get their other likely faults now, such as a failed sync.
2. The remaining failure modes.
3. The points of the first start, which need a whole trial for each fault.
4. Repeats, which vary the target, the occurrence of the syscall, and how long its thread is held.
   Until then all pods are hit together, so that no replica can make up for another's loss.

A fault that misses its point is retried at the start of a trial, because a program passes some
points only while it is new. After two misses it counts as unreachable.


Maintenance (task_schedules.py)
-------------------------------

Each task, such as a compaction or an eviction, first runs alone, which measures its duration. Later
trials inject a fault during the task or just after it, or run the task during a fault.


Shrinking (shrinker.py, candidates.py)
--------------------------------------

A run reproduces a failure if the same check fails with the same cause. Within its time budget,
the shrinker does the following, and starts over whenever it accepts a new schedule:

1. It tries schedules with fewer faults, starting with the faults nearest to the violation. One
   failure is enough to accept such a schedule.
2. It tries simpler faults: narrower targets, shorter times, or a kill instead of a power loss.
   These must fail twice in a row, so that a reliable schedule is not traded for a flaky one.
3. It runs the result five more times to measure the failure rate. Earlier runs do not count,
   because they were selected for having failed.
4. It shows that each fault is needed, with *control* runs. Each control already runs once before
   step 2, because a control that fails is a smaller schedule.

A control replaces one fault with a wait, and keeps the load running just as long. Removing a fault
can change which pod leads, so one control aims the other faults at the same roles, and another at
the same pods. A third has no faults; if it fails, the finding says "without any fault".

A control could pass by luck. So it is repeated until a schedule with the measured failure rate
would have at most a 5% chance of passing that often. By Laplace's rule of succession, this takes
two passes after 5 failures in 5 runs, and five passes after 3 in 5. The limit is 12. A finding
whose controls are incomplete is still reported, but not as minimal.

To save time, these runs wait only a few times as long as a recovery usually takes. That cannot
prove an outage, so a failure to recover must be reproduced once with the full `recoveryTimeout`,
even if this exceeds the budget. If a run violates safety instead, that failure is shrunk.

With `--keep-going`, a failure is dropped as a duplicate if an earlier finding has the same
violation, and either the same exit error or similar faults on the same file (findings.py).


Where to make changes
---------------------

    use another fault       set `search_profile` on its class in lab/faults/kinds
    tune priorities         weights.py, which also says how to measure the effect
    options and startup     run.py, subject.py
    running trials          loop.py, workers.py, trial_runner.py
    verdict and output      results.py, findings.py, terminal.py, page.py

`search.json` is `results.Part` as JSON, so renaming a field of any class inside it changes the
stored format (see directory.py). Adding or reordering random draws changes what a seed produces.

Modules:
run.py subject.py                   validate the options, and find the faults that are allowed
loop.py workers.py trial_runner.py  the main loop, and the workers that run trials
space.py fault_kinds.py schedule.py planned_fault.py
                                    the search space, and one schedule in it
planner.py generator.py weights.py trial_stats.py task_schedules.py
                                    choose the next schedule
surveys.py point_map.py alike_files.py scope.py
                                    discover crash points, and select those to cover
ranking.py point_schedules.py coverage.py
                                    order them, aim faults at them, and measure the coverage
trials.py run_summary.py            condense a run into its result
shrinker.py candidates.py           shrink a failing schedule
results.py directory.py seeds.py    the saved state and the verdict, also of `chaos run --seeds`
findings.py failure_file.py private_files.py
                                    describe a failure, and save what reproduces it
terminal.py page.py                 progress, and the HTML report
"""
