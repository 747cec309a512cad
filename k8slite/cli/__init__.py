"""The `k8slite` command line.

Each module implements a command or a command group, and `command.py` assembles them.

Modules are imported when a command needs them, so that commands start quickly.

main.py command.py                        the entry point, and the parser with its error handling
verdict_commands.py                       keeps a crash from exiting with a verdict's code
common.py output.py help_groups.py spellings.py completion.py examples.py
                                          shared flags, tables, help, aliases and tab completion

Clusters:
up.py reconfigure.py end.py               up, start, stop and down
status.py describe.py logs.py doctor.py version.py
                                          inspect a cluster or the host
operate.py repair.py backup.py cloud.py   scale, restart, repair, back up, and delete machines
node.py proxy.py store.py executing.py    reach into a node or the store
images.py image_build.py image_pull.py pulling.py image_store.py
                                          the `image` commands
kind/ kind_launcher.py envtest.py         stand-ins for kind and for envtest's programs

Chaos:
chaos.py                                  registers the subcommands
chaos_faults.py target_help.py fault_examples.py
                                          inject and heal single faults, and the help for that
chaos_run.py chaos_report.py chaos_check.py
                                          run scenarios, and judge journals and histories
chaos_service.py chaos_leader.py chaos_database.py
                                          the ready-made suites
chaos_suites.py cluster_flags.py          their shared flags
chaos_search.py chaos_operator.py fault_matrix.py
                                          generate faults to look for bugs
dashboard.py trash.py demo.py bench.py    the commands of these names
"""
