# Tests the project file, posts its plan on each pull request, and applies it after the merge.
# Each night, it checks that the broker still matches the file.
# README.md lists the variables and secrets that the repository needs.
name: Millrace

on:
  pull_request:
  push:
    branches: [main]
  schedule:
    - cron: '17 3 * * *'

# Merges run one at a time, so a later one waits for the running rollout. GitHub keeps only one
# waiting run of a group, so other events must not share theirs.
concurrency:
  group: millrace-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: false

permissions:
  contents: read

env:
  MILLRACE_SERVER: ${{ vars.MILLRACE_SERVER }}
  MILLRACE_TARBALL: ${{ vars.MILLRACE_TARBALL }}

defaults:
  run:
    shell: bash

jobs:
  test:
    runs-on: ubuntu-24.04
    # A plugin's version is its digest, so another compiler would make it a new version.
    container: rust:1.100-bookworm
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - &install
        name: Install Millrace
        run: |
          curl -fsSL "$MILLRACE_TARBALL" | tar -xz --strip-components 1 -C "$RUNNER_TEMP"
          echo "$RUNNER_TEMP" >>"$GITHUB_PATH"
      - name: Build the plugin
        run: |
          apt-get update
          apt-get install --yes clang wasi-libc libclang-rt-dev-wasm32
          millrace plugin build mask-card
      - run: millrace test
      - uses: actions/upload-artifact@v4
        with:
          name: mask-card
          path: mask-card/*.wasm

  plan:
    # Not for forks: even the counts of a backtest reveal something about the orders.
    if: github.event.pull_request.head.repo.full_name == github.repository
    needs: test
    runs-on: ubuntu-24.04
    permissions:
      contents: read
      pull-requests: write
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - *install
      - &download
        uses: actions/download-artifact@v4
        with:
          name: mask-card
          path: mask-card
      - run: millrace plan --env prod --output markdown >plan.md
        env:
          MILLRACE_TOKEN: ${{ secrets.MILLRACE_PLAN_TOKEN }}
      - name: Post the plan
        # Also if it has found a conflict or an exceeded guard, which fails the job.
        if: ${{ !cancelled() }}
        run: test ! -s plan.md || gh pr comment "$NUMBER" --body-file plan.md --edit-last --create-if-none
        env:
          GH_TOKEN: ${{ github.token }}
          NUMBER: ${{ github.event.pull_request.number }}

  apply:
    if: github.event_name == 'push'
    needs: test
    runs-on: ubuntu-24.04
    environment: prod
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - *install
      - *download
      - name: Find the head of main
        id: head
        run: |
          sha=$(gh api "repos/$GITHUB_REPOSITORY/git/ref/heads/main" --jq .object.sha)
          echo "sha=$sha" >>"$GITHUB_OUTPUT"
          [[ $sha == "$GITHUB_SHA" ]] || echo "::warning::Not applied: main is now at $sha."
        env:
          GH_TOKEN: ${{ github.token }}
      - name: Apply, with the commit's subject as the reason
        # A late or repeated run of an older commit would undo the newer ones.
        if: steps.head.outputs.sha == github.sha
        run: millrace apply --env prod --reason="${MESSAGE%%$'\n'*}"
        env:
          MILLRACE_TOKEN: ${{ secrets.MILLRACE_APPLY_TOKEN }}
          # In the environment, because the shell would run a message that is pasted into the script.
          MESSAGE: ${{ github.event.head_commit.message }}

  drift:
    if: github.event_name == 'schedule'
    needs: test
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - *install
      - *download
      - run: millrace plan --env prod --check
        env:
          MILLRACE_TOKEN: ${{ secrets.MILLRACE_PLAN_TOKEN }}
