package kubernetes

import (
	"context"
	"io"
	"sync"

	"rmqbench/internal/kubectl"
)

const (
	maxQuotedBytes = 400      // bytes at the end of a process's output that an error message quotes
	maxStderr      = 16 << 10 // enough for kubectl's log lines, which are recognized by their beginning
)

// attachment is the standard input and output of a pod, through `kubectl attach`.
type attachment struct {
	io.Reader
	io.Writer
	close  func() // ends kubectl and waits for it; idempotent
	stderr tail   // of kubectl and of the pod; may be read after close
}

func attachToPod(c kubectl.Client, pod string) (a *attachment, err error) {
	cmd := c.Command(context.Background(), "attach", pod, "--container="+containerName, "--stdin", "--quiet")
	a = new(attachment)
	cmd.Stderr = &a.stderr
	if a.Writer, err = cmd.StdinPipe(); err != nil {
		return nil, err
	}
	if a.Reader, err = cmd.StdoutPipe(); err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}

	a.close = sync.OnceFunc(func() {
		_ = cmd.Process.Kill() // it may have exited already
		_ = cmd.Wait()         // stderr has the reason
	})
	return a, nil
}

// Close implements io.Closer.
func (a *attachment) Close() error {
	a.close()
	return nil
}

// tail is a writer that keeps the last maxStderr bytes.
type tail []byte

func (t *tail) Write(p []byte) (int, error) {
	*t = append(*t, p...)
	*t = (*t)[max(0, len(*t)-maxStderr):]
	return len(p), nil
}
