name: CI
on:
  push:
  workflow_dispatch:
  schedule:
    - cron: "0 3 29 2 *"
jobs:
  test:
    runs-on: linux
    steps:
      - uses: actions/checkout@v4
      - run: echo "${{ github.actor }} pushed '$(cat change.txt)'; the key has ${#KEY} characters"
        env:
          KEY: ${{ secrets.DEPLOY_KEY }}
