"""CEL, the expression language of rules and policies, with Kubernetes' functions.

An expression passes through `lexer`, `parser` (with `macros`), `checker` and `evaluator`. They are
imported when the first expression is compiled, because the syntax tree needs protobuf.

Compilation is limited to 100,000 characters, 100,000 syntax tree nodes after macro expansion, and a
proportional number of type inference steps. When an expression is written, it gets the static types
of its schema and the checks in `strict`. When it is evaluated, its variables are dynamic and those
checks are skipped, so an expression that an earlier release stored keeps working.
An update can keep such an expression, but cannot add one. A stored ResourceClaimTemplate with an
invalid selector cannot create new claims.

These quirks of Kubernetes are not copied: `==` can miss a renamed unknown field, a set of type
`number` that contains `1` is not equal to itself, a rule fails on an integer that is written as
`2.0`, and the fields of an optional `oldSelf` keep their JSON names and types.

program.py library.py             compile and evaluate an expression in an environment; start here

Parsing and checking:
lexer.py parser.py macros.py builder.py syntax.py
                                  from text to a syntax tree
checker.py inference.py static_types.py signatures.py
                                  type checking
strict.py issues.py               the checks for newly written expressions, and error messages
cost.py call_costs.py limits.py   estimate the maximum cost

Evaluating:
evaluator.py values.py            closures that evaluate a tree, and their values
budget.py runtime_cost.py         count and limit the cost
functions.py standard.py          the table of functions, and CEL's operators
strings.py formatting.py lists.py times.py addresses.py quantities.py urls.py versions.py formats.py
                                  one library of functions each

Uses in Kubernetes:
rules.py rule_checks.py schema_types.py type_table.py names.py
                                  the validation rules of custom resources
policy_types.py patches.py authorizer.py
                                  admission policies and webhooks
device_selectors.py               dynamic resource allocation
"""

from k8slite.api.cel.program import CompileError, EvaluationError, Program, compile_expression

__all__ = ["CompileError", "EvaluationError", "Program", "compile_expression"]
