package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"net/http"
	"os"
	"path/filepath"
)

// isProfiled reports whether -pprof applies to the target. An older commit may have no pprof endpoint.
func (t *target) isProfiled() bool { return t.name == goName && t.bench.pprof != "" }

// startProfiles profiles each server for the length of a measurement, if the target is profiled. await returns when all profiles
// are saved, as ROW.ROUND.NODE.pprof.
func (t *target) startProfiles(ctx context.Context) (await func() error) {
	if !t.isProfiled() {
		return func() error { return nil }
	}
	servers := t.servers()
	done := make(chan error, len(servers))
	for _, n := range servers {
		go func() { done <- t.saveProfile(ctx, n.Name) }()
	}
	return func() (err error) {
		for range servers {
			err = errors.Join(err, <-done)
		}
		return err
	}
}

func (t *target) saveProfile(ctx context.Context, node string) error {
	url := fmt.Sprintf("http://localhost/debug/pprof/profile?seconds=%.0f", math.Ceil((leadIn + t.bench.duration).Seconds()))
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	dial := func(context.Context, string, string) (net.Conn, error) { return t.cluster.DialPprof(node) }
	resp, err := (&http.Transport{DialContext: dial, DisableKeepAlives: true}).RoundTrip(req)
	if err != nil {
		return fmt.Errorf("profiling %s: %w", node, err)
	}
	defer resp.Body.Close()
	profile, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = errors.New(string(profile))
	}
	if err = errors.Join(err, os.MkdirAll(t.bench.pprof, 0o755)); err != nil {
		return fmt.Errorf("profiling %s: %w", node, err)
	}
	return os.WriteFile(filepath.Join(t.bench.pprof, t.label+"."+node+".pprof"), profile, 0o644)
}
