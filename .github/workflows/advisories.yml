name: Advisories

on:
  schedule:
    - cron: 17 5 * * *
  pull_request:
    paths: [Cargo.lock, .cargo/audit.toml]
  workflow_dispatch:

permissions:
  contents: read

jobs:
  advisories:
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v3
      - run: make advisories
