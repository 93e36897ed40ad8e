# Publishes the commit of a tag vX.Y.Z. If a registry fails, use "Re-run failed jobs".
#
# Set up once:
# - Create the environment `release`, and limit it to the tags `v*`.
# - On npm (five packages) and PyPI, add this file and that environment as a trusted publisher.
# - Maven Central has no trusted publishing. Add these secrets to the environment:
#   MAVEN_CENTRAL_USERNAME and MAVEN_CENTRAL_PASSWORD (a user token of the Central Portal),
#   MAVEN_GPG_KEY (an armored private key) and MAVEN_GPG_PASSPHRASE.
name: Release

on:
  push:
    tags: ["v[0-9]+.[0-9]+.[0-9]+"]

permissions:
  contents: read

jobs:
  build:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v6
      - uses: actions/setup-node@v6
        with:
          node-version: 24
          package-manager-cache: false
      - run: node client/packages/version.mjs --check "$GITHUB_REF_NAME"
      - run: npm ci && npm run packages
      # A broken image must fail the release before anything is published.
      - run: docker build -f server/deploy/Dockerfile -t tuplet . && docker run --rm tuplet --version
      - uses: actions/upload-artifact@v6
        with:
          name: packages
          path: |
            build/packages/*.tgz
            build/packages/*.whl

  test:
    needs: build
    uses: ./.github/workflows/ci.yml

  # A released version never changes. This job fails if the tag already has a release, for example
  # after the tag was moved, and then nothing is published.
  release:
    needs: test
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v6
      - uses: actions/download-artifact@v7
        with:
          name: packages
          path: dist
      - run: |
          awk '/^## / { section++; next } section == 1' CHANGELOG.md > notes.md
          gh release create "$GITHUB_REF_NAME" --verify-tag --notes-file notes.md dist/*
        env:
          GH_TOKEN: ${{ github.token }}

  npm:
    needs: release
    runs-on: ubuntu-24.04
    environment: release
    permissions:
      id-token: write
    # One job for each package, so that a second attempt skips those that are published.
    strategy:
      max-parallel: 1
      matrix:
        package: [tuplet-proto, tuplet-client, tuplet-postgres, tuplet]
    steps:
      - uses: actions/download-artifact@v7
        with:
          name: packages
      - uses: actions/setup-node@v6
        with:
          node-version: 24
          registry-url: https://registry.npmjs.org
      - run: npm publish --provenance "./${{ matrix.package }}-${GITHUB_REF_NAME#v}.tgz"

  pypi:
    needs: release
    runs-on: ubuntu-24.04
    environment: release
    permissions:
      id-token: write
    steps:
      - uses: actions/download-artifact@v7
        with:
          name: packages
      - run: mkdir dist && mv ./*.whl dist
      - uses: pypa/gh-action-pypi-publish@release/v1

  maven:
    needs: release
    runs-on: ubuntu-24.04
    environment: release
    steps:
      - uses: actions/checkout@v6
      - uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: 17
          server-id: central
          server-username: MAVEN_CENTRAL_USERNAME
          server-password: MAVEN_CENTRAL_PASSWORD
      - run: mvn --batch-mode -f client/java -P release -DskipTests deploy
        env:
          MAVEN_CENTRAL_USERNAME: ${{ secrets.MAVEN_CENTRAL_USERNAME }}
          MAVEN_CENTRAL_PASSWORD: ${{ secrets.MAVEN_CENTRAL_PASSWORD }}
          MAVEN_GPG_KEY: ${{ secrets.MAVEN_GPG_KEY }}
          MAVEN_GPG_PASSPHRASE: ${{ secrets.MAVEN_GPG_PASSPHRASE }}

  image:
    needs: release
    runs-on: ubuntu-24.04
    environment: release
    permissions:
      contents: read
      packages: write
      id-token: write
      attestations: write
    steps:
      - uses: actions/checkout@v6
      # Registries accept only lowercase names.
      - run: echo "IMAGE=ghcr.io/${GITHUB_REPOSITORY,,}" >> "$GITHUB_ENV"
      - uses: docker/login-action@v3
        with:
          registry: ghcr.io
          username: ${{ github.actor }}
          password: ${{ github.token }}
      - id: push
        run: |
          name="$IMAGE:${GITHUB_REF_NAME#v}"
          docker build -f server/deploy/Dockerfile --build-arg "COMMIT=$GITHUB_SHA" -t "$name" .
          docker push "$name"
          pushed=$(docker inspect --format '{{index .RepoDigests 0}}' "$name")
          echo "digest=${pushed#*@}" >> "$GITHUB_OUTPUT"
      - uses: actions/attest-build-provenance@v3
        with:
          subject-name: ${{ env.IMAGE }}
          subject-digest: ${{ steps.push.outputs.digest }}
          push-to-registry: true

  chart:
    needs: image
    runs-on: ubuntu-24.04
    environment: release
    permissions:
      contents: read
      packages: write
    steps:
      - uses: actions/checkout@v6
      # The published chart uses the published image.
      - run: |
          image="ghcr.io/${GITHUB_REPOSITORY,,}"
          sed -i "s|^  repository: tuplet$|  repository: $image|" server/deploy/chart/values.yaml
          helm package server/deploy/chart
          helm registry login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<< "$TOKEN"
          helm push "tuplet-${GITHUB_REF_NAME#v}.tgz" "oci://$image/charts"
        env:
          TOKEN: ${{ github.token }}
