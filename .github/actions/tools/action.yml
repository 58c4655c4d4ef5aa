name: Tools
description: Installs the compilers that the gate and the release need. The runners have rustup and Maven.
runs:
  using: composite
  steps:
    - uses: actions/setup-python@v7
      with: { python-version: "3.15" }
    - uses: actions/setup-node@v7
      with: { node-version: 26 }
    - uses: actions/setup-go@v7
      with: { go-version: "1.27", cache: false }
    - uses: actions/setup-java@v6
      with: { distribution: temurin, java-version: 25 }
    # The runners have an older Maven.
    - run: |
        mvn --batch-mode --quiet dependency:unpack -Dartifact=org.apache.maven:apache-maven:3.10.3:tar.gz:bin \
          -DoutputDirectory="$RUNNER_TEMP" -DmarkersDirectory="$RUNNER_TEMP/maven-markers"
        echo "$RUNNER_TEMP/apache-maven-3.10.3/bin" >> "$GITHUB_PATH"
      shell: bash
    - uses: mamba-org/setup-micromamba@v3
      with: { init-shell: none }
    - run: rustup toolchain install 1.100 --profile minimal --component clippy,rustfmt && rustup default 1.100
      shell: bash
    # The builds need more disk space than a runner has free.
    - run: sudo rm -rf /usr/share/dotnet /usr/local/lib/android
      shell: bash
    # Ubuntu's package of Prometheus lacks promtool.
    - run: sudo apt-get update && sudo apt-get install --yes promtool
      shell: bash
