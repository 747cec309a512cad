"""Judges journals of real operators again. Most of their log lines have been removed."""

from tests.accuracy.databases.test_recorded import verdict_of


def causes_of(verdict, check):
    return [diagnosis.cause for diagnosis in verdict.check(check).violation.diagnoses]


def test_cloudnativepg_without_its_isolation_check_fails_over_but_has_a_split_brain():
    verdict = verdict_of("cloudnativepg-partition")
    assert verdict.result == "fail"
    assert verdict.check("failover/data").result == "pass"
    assert causes_of(verdict, "data") == ["unfencedPrimary"]
    assert "spec.postgresql.synchronous" in verdict.check("data").violation.diagnoses[0].fix


def test_a_service_that_the_redis_operator_leaves_empty_fails_although_sentinel_fails_over():
    verdict = verdict_of("redis-operator-node")
    assert verdict.result == "fail"
    assert "db-master" in verdict.check("failover/data").violation.text
    assert causes_of(verdict, "failover/data") == ["staleService"]
    assert verdict.check("data").result == "fail"
