# The archives of a release. To build them into bin/release without publishing anything:
#   goreleaser release --snapshot --clean -f deploy/goreleaser.yaml
version: 2
project_name: rmqbench
dist: bin/release
builds:
  - &program
    id: rmqbench
    binary: rmqbench
    main: ./cmd/rmqbench
    env: [CGO_ENABLED=0]
    targets: [linux_amd64, linux_arm64, darwin_amd64, darwin_arm64]
    flags: [-trimpath, -buildvcs=true] # Go takes the version from the tag, as it does in the image
    ldflags: [-s -w]
    mod_timestamp: "{{ .CommitTimestamp }}"
  - {<<: *program, id: refbroker, binary: refbroker, main: ./cmd/refbroker}
  - {<<: *program, id: mqadmin, binary: mqadmin, main: ./cmd/mqadmin}
archives:
  - files: [LICENSE, README*.md, CHANGELOG.md, deploy/role*.yaml, deploy/refbroker/*]
release:
  prerelease: auto
