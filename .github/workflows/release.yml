# Publishes the commit of a tag such as v1.2.3 or v1.2.3-rc.1. Nothing is published until all tests
# have passed, and the GitHub release comes last. If a registry fails, use "Re-run failed jobs".
# Before the first release, follow "Set up publishing" in CONTRIBUTING.md.
name: Release

on:
  push:
    tags: ["v[0-9]+.[0-9]+.[0-9]+", "v[0-9]+.[0-9]+.[0-9]+-rc.[0-9]+"]

permissions:
  contents: read

jobs:
  build:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v6
      - uses: actions/setup-node@v6
        with:
          node-version: 26
          package-manager-cache: false
      - uses: actions/setup-python@v6
        with:
          python-version: "3.15"
      - run: node client/packages/version.mjs --check "$GITHUB_REF_NAME"
      - name: A released version never changes
        run: |
          published=$(npm view "tuplet@${GITHUB_REF_NAME#v}" version 2> /dev/null || true)
          if [ -n "$published" ] || gh release view "$GITHUB_REF_NAME" > /dev/null 2>&1; then
            echo "::error::$GITHUB_REF_NAME is already released: set a higher version"
            exit 1
          fi
        env:
          GH_TOKEN: ${{ github.token }}
      - name: Trusted publishing on npm needs existing packages
        run: |
          for name in @tuplet/client tuplet; do
            npm view "$name" name || {
              echo "::error::$name is not on npm: see 'Set up publishing' in CONTRIBUTING.md"
              exit 1
            }
          done
      - run: npm ci && npm run packages && ls build/packages/*.whl
      - uses: actions/upload-artifact@v6
        with:
          name: packages
          path: |
            build/packages/*.tgz
            build/packages/*.whl

  # The job `image` pushes exactly the images that are tested here.
  build-image:
    strategy:
      matrix:
        include:
          - { arch: amd64, runner: ubuntu-24.04 }
          - { arch: arm64, runner: ubuntu-24.04-arm }
    runs-on: ${{ matrix.runner }}
    env:
      ARCH: ${{ matrix.arch }}
    steps:
      - uses: actions/checkout@v6
      - run: docker build -f server/deploy/Dockerfile --build-arg "COMMIT=$GITHUB_SHA" -t "tuplet:$ARCH" .
      - name: A write survives a kill
        run: |
          docker run -d --name tuplet --read-only -e TUPLET_INSECURE=true -v tuplet:/data "tuplet:$ARCH"
          docker exec tuplet tuplet write hello
          docker restart --signal KILL tuplet
          docker exec tuplet tuplet take hello
      - run: docker save --output "$ARCH.tar" "tuplet:$ARCH"
      - uses: actions/upload-artifact@v6
        with:
          name: image-${{ matrix.arch }}
          path: ${{ matrix.arch }}.tar

  test:
    needs: [build, build-image]
    uses: ./.github/workflows/ci.yml

  npm:
    needs: test
    runs-on: ubuntu-24.04
    environment: release
    permissions:
      id-token: write
    # One job for each package, so that a second attempt skips those that are published.
    strategy:
      max-parallel: 1
      matrix:
        package: [tuplet-client, tuplet]
    steps:
      - uses: actions/download-artifact@v7
        with:
          name: packages
      - uses: actions/setup-node@v6
        with:
          node-version: 26
          registry-url: https://registry.npmjs.org
      - run: npm publish --provenance --tag "$DIST_TAG" "./${{ matrix.package }}.tgz"
        env:
          DIST_TAG: ${{ contains(github.ref_name, '-rc.') && 'next' || 'latest' }}

  pypi:
    needs: test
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
    needs: test
    runs-on: ubuntu-24.04
    environment: release
    steps:
      - uses: actions/checkout@v6
      - uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: 25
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
    needs: test
    runs-on: ubuntu-24.04
    environment: release
    permissions:
      contents: read
      packages: write
      id-token: write
      attestations: write
    steps:
      - uses: actions/download-artifact@v7
        with:
          pattern: image-*
          merge-multiple: true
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
          for arch in amd64 arm64; do
            docker load --input "$arch.tar"
            docker tag "tuplet:$arch" "$name-$arch"
            docker push "$name-$arch"
          done
          docker buildx imagetools create --tag "$name" "$name-amd64" "$name-arm64"
          digest=$(docker buildx imagetools inspect "$name" --format '{{json .Manifest}}' | jq -r .digest)
          echo "digest=$digest" >> "$GITHUB_OUTPUT"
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

  release:
    needs: [npm, pypi, maven, chart]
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
          gh release create "$GITHUB_REF_NAME" --verify-tag --prerelease="$IS_CANDIDATE" --notes-file notes.md dist/*
        env:
          GH_TOKEN: ${{ github.token }}
          IS_CANDIDATE: ${{ contains(github.ref_name, '-rc.') }}
