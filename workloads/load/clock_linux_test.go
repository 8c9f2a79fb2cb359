//go:build linux && !portable

package load
