//go:build (e2e || java || soak) && race

package main

const raceEnabled = true
