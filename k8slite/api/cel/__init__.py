"""CEL, the expression language of rules and policies, with Kubernetes' functions.

An expression passes through `lexer`, `parser` (with `macros`), `checker` and `evaluator`. They are
imported when the first expression is compiled, because the syntax tree needs protobuf.
"""

from k8slite.api.cel.program import CompileError, EvaluationError, Program, compile_expression

__all__ = ["CompileError", "EvaluationError", "Program", "compile_expression"]
