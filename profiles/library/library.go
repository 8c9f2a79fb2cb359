// Package library has the built-in profiles.
package library

import "embed"

// Files has one YAML file for each built-in profile, under its name.
//
//go:embed *.yaml
var Files embed.FS
