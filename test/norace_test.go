//go:build !race

package test

var buildFlags []string

const interruptibleDriver = "client-go"
