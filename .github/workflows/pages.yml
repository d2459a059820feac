# Publishes the book and the playground to GitHub Pages. In the repository's settings, the source for Pages must be
# "GitHub Actions", and the `github-pages` environment must allow tags. Only releases are published, because a shared link
# relies on the version to detect that its run may have changed.
name: Pages

on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions:
  contents: read

concurrency: pages

jobs:
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
        with: {persist-credentials: false}
      - uses: mamba-org/setup-micromamba@v2
        with:
          environment-name: book
          create-args: --channel conda-forge mdbook>=0.5
      - run: micromamba run --name book cargo xtask book
      - run: rustup target add wasm32-unknown-unknown
      - run: cargo xtask playground
      - uses: actions/upload-pages-artifact@v3
        with: {path: target/book}

  deploy:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      id-token: write
      pages: write
    environment:
      name: github-pages
      url: ${{ steps.deploy.outputs.page_url }}
    steps:
      - id: deploy
        uses: actions/deploy-pages@v4
