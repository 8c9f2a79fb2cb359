package daemon

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"

	"rmqbench/internal/dirlock"
	"rmqbench/internal/i18n"
	"rmqbench/profiles"
	"rmqbench/profiles/faults"
	"rmqbench/profiles/target"
)

var (
	errNotUp       = i18n.Errorf("no cluster is up: start one, for example with `rmqbench cluster up go-controller`")
	errUnreachable = i18n.Errorf("does not respond")
)

// Client controls the cluster whose state is in Dir.
type Client struct{ Dir string }

// PID returns the process ID of the daemon that last published a cluster in Dir, or 0.
func (c Client) PID() int {
	if u, err := readEndpoint(c.Dir); err == nil {
		return u.PID
	}
	return 0
}

// Status returns the current role of each node.
func (c Client) Status(ctx context.Context) (*Status, error) {
	status := new(Status)
	return status, c.call(ctx, "status", nil, status)
}

// Fault injects a fault or repairs one. With wait, it returns only when the fault is over.
func (c Client) Fault(ctx context.Context, f faults.Fault, wait bool) (*profiles.Effect, error) {
	path := "fault"
	effect := new(profiles.Effect)
	if wait {
		path += "?wait"
	}
	return effect, c.call(ctx, path, f, effect)
}

// Down stops the cluster, and returns when Dir is free for the next one. If the daemon had been killed,
// Down removes its state and data instead, and reports that.
func (c Client) Down(ctx context.Context) (wasKilled bool, err error) {
	err = c.call(ctx, "down", nil, nil)
	if !errors.Is(err, errNotUp) && !errors.Is(err, errUnreachable) {
		return false, err
	}
	if info, statErr := os.Stat(c.Dir); statErr != nil || !info.IsDir() {
		return false, err
	}

	lock, busy := lockDir(ctx, c.Dir)
	switch {
	case busy != nil && errors.Is(err, errUnreachable): // it is running on another machine
		return false, err
	case busy != nil:
		return false, busy
	}
	defer lock.Close()

	var leftovers []string
	if data := filepath.Join(c.Dir, dataDir); dirlock.IsAbandoned(data) {
		leftovers = append(leftovers, data)
	}
	if errors.Is(err, errUnreachable) {
		leftovers = append(leftovers, filepath.Join(c.Dir, stateFile))
	}
	if len(leftovers) == 0 {
		return false, err
	}

	for _, path := range leftovers {
		if err := os.RemoveAll(path); err != nil {
			return false, i18n.Errorf("cleaning up after a killed cluster: %w", err)
		}
	}

	return true, nil
}

// call sends a request to the daemon, and decodes the response into out unless that is nil.
func (c Client) call(ctx context.Context, path string, in, out any) error {
	u, err := readEndpoint(c.Dir)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return target.UsageError(errNotUp)
	case err != nil:
		return usagef("reading the cluster's state: %w", err)
	case !u.isReachable(ctx):
		return usagef("the cluster in %s %w: %s", c.Dir, errUnreachable, u.whyUnreachable())
	}

	response, err := u.post(ctx, path, in)
	if err != nil {
		return i18n.Errorf("sending a request to the cluster: %w", err)
	}
	defer response.Body.Close()

	if response.StatusCode != http.StatusOK {
		text, _ := io.ReadAll(io.LimitReader(response.Body, 1<<20))
		var m i18n.Message
		if json.Unmarshal(text, &m) != nil { // not from writeError
			m = i18n.Plain(strings.TrimSpace(string(text)))
		}

		err := m.Err()
		if response.StatusCode == http.StatusBadRequest {
			return target.UsageError(err)
		}
		return err
	}

	if out == nil {
		return nil
	}
	return json.NewDecoder(response.Body).Decode(out)
}

func (u *endpoint) post(ctx context.Context, path string, in any) (*http.Response, error) {
	body, err := json.Marshal(in)
	if err != nil {
		return nil, err
	}

	r, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+u.Control+"/"+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}

	r.Header.Set("Authorization", "Bearer "+u.Token)
	r.Close = true
	return http.DefaultClient.Do(r)
}

// whyUnreachable explains why the daemon does not respond. The directory may be shared with other machines, and
// a daemon is reachable only from its own.
func (u *endpoint) whyUnreachable() i18n.Message {
	if here, _ := os.Hostname(); u.Host != "" && u.Host != here {
		return i18n.Sprintf("it was started on %s, and this is %s; run the command there, or name another directory with --dir",
			u.Host, here)
	}
	return i18n.Sprintf("its rmqbench process (%d) has exited; `rmqbench cluster down` removes the leftovers", u.PID)
}

// isReachable reports whether the daemon accepts connections.
func (u *endpoint) isReachable(ctx context.Context) bool {
	d := net.Dialer{Timeout: 10 * time.Second}
	conn, err := d.DialContext(ctx, "tcp", u.Control)
	if err == nil {
		conn.Close()
	}
	return err == nil
}
