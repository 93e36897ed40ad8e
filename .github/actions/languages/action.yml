name: Languages
description: Installs Node.js, Go, Java and Maven. Those of Debian are too old.

runs:
  using: composite
  steps:
    - uses: actions/setup-node@v6
      with:
        node-version: 26
    - uses: actions/setup-go@v6
      with:
        go-version-file: server/test/linearizable/checker/go.mod
        cache: false
    - uses: actions/setup-java@v5
      with:
        distribution: temurin
        java-version: 25
    - shell: bash
      env:
        VERSION: 3.10.3
      run: |
        releases=https://repo.maven.apache.org/maven2/org/apache/maven/apache-maven
        curl -fsS "$releases/$VERSION/apache-maven-$VERSION-bin.tar.gz" | tar -xz -C /opt
        echo "/opt/apache-maven-$VERSION/bin" >> "$GITHUB_PATH"
