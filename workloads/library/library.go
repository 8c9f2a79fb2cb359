// Package library has the built-in workloads.
package library

import "embed"

// Files has one YAML file for each built-in workload, under its name.
//
//go:embed *.yaml
var Files embed.FS
