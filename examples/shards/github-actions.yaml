# A nightly search in four shards. Copy it to .github/workflows, beside your app.yaml, and set
# K8SLITE_URL. examples/github-actions/chaos.yaml explains the steps.
name: search
on:
  schedule: [{cron: "0 2 * * *"}]
  workflow_dispatch:
env:
  K8SLITE_URL: git+https://github.com/OWNER/k8slite@v2.0.0
jobs:
  shard:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix: {shard: [1, 2, 3, 4]}
    steps:
    - uses: actions/checkout@v5
    - uses: actions/setup-python@v6
      with: {python-version: "3.12"}
    - run: sudo apt-get update && sudo apt-get install -y iptables nftables busybox-static
    - run: command -v runc || sudo apt-get install -y runc
    - run: python -m pip install "k8slite[kubectl,clients] @ $K8SLITE_URL"
    - name: Search
      continue-on-error: true   # the last job merges the shards and gives the verdict
      run: >-
        sudo env "PATH=$PATH" k8slite chaos search app.yaml --for 40m
        --seed ${{ github.run_number }} --shard ${{ matrix.shard }}/4 --report out/${{ matrix.shard }}
    - if: always()
      run: if [ -d out ]; then sudo chown -R "$(id -u):$(id -g)" out; fi
    - uses: actions/upload-artifact@v6
      if: always()
      with:   # pod logs and volumes can contain secrets, so they are left out
        name: shard-${{ matrix.shard }}
        include-hidden-files: true
        path: |
          out
          !out/**/logs/**
          !out/**/volumes/**
  verdict:
    needs: shard
    if: always()
    runs-on: ubuntu-24.04
    steps:
    - uses: actions/checkout@v5
    - uses: actions/setup-python@v6
      with: {python-version: "3.12"}
    - run: python -m pip install "k8slite @ $K8SLITE_URL"
    - uses: actions/download-artifact@v7
      with: {pattern: shard-*, path: out, merge-multiple: true}
    - run: k8slite chaos report out
    - uses: actions/upload-artifact@v6
      if: always()
      with:
        name: report
        include-hidden-files: true
        path: |
          out
          !out/**/logs/**
          !out/**/volumes/**
