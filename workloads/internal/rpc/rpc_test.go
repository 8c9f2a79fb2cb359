package rpc

import (
	"context"
	"errors"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"rmqbench/internal/i18n"
)

const (
	double Method[int, int]       = "double"
	echo   Method[[]byte, []byte] = "echo"
	wait   Method[None, None]     = "wait"
)

func connect(t *testing.T) (a, b *Conn) {
	x, y := net.Pipe()
	a = New(x)
	b = New(y)
	t.Cleanup(a.Close)
	t.Cleanup(b.Close)

	wait.Handle(b, func(ctx context.Context, _ None) (None, error) {
		<-ctx.Done()
		return None{}, nil
	})
	return a, b
}

func TestHandlerCallsBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := connect(t)
		double.Handle(a, func(_ context.Context, n int) (int, error) { return 2 * n, nil })

		echo.Handle(b, func(ctx context.Context, raw []byte) ([]byte, error) {
			n, err := double.Call(ctx, b, len(raw))
			return append(raw, byte(n)), err
		})

		time.Sleep(10 * IdleTimeout) // heartbeats keep it open
		if got, err := echo.Call(t.Context(), a, []byte{0xff, 0}); err != nil || string(got) != "\xff\x00\x04" {
			t.Errorf("got %q, %v", got, err)
		}
	})
}

func TestErrorsStayTranslatable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := connect(t)
		if _, err := double.Call(t.Context(), a, 1); err == nil || errors.Is(err, ErrClosed) {
			t.Errorf("without a handler: %v", err)
		}

		double.Handle(b, func(_ context.Context, n int) (int, error) { return 0, i18n.Errorf("%d is odd", n) })
		_, err := double.Call(t.Context(), a, 3)
		if m := i18n.MessageOf(err); m.Code != "%d is odd" || m.Text != "3 is odd" || len(m.Args) != 1 {
			t.Errorf("got %#v", m)
		}
	})
}

func TestCallEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := connect(t)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()

		if _, err := wait.Call(ctx, a, None{}); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("after the deadline: %v", err)
		}

		wait.Handle(b, func(context.Context, None) (None, error) {
			b.Close()
			synctest.Wait()
			return None{}, nil
		})

		if _, err := wait.Call(t.Context(), a, None{}); !errors.Is(err, ErrClosed) {
			t.Errorf("after the other end has closed: %v", err)
		}
	})
}

func TestSilentPeerIsGone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x, y := net.Pipe()
		go func() { _, _ = io.Copy(io.Discard, y) }()
		begin := time.Now()
		if _, err := wait.Call(t.Context(), New(x), None{}); !errors.Is(err, ErrClosed) || time.Since(begin) != IdleTimeout {
			t.Errorf("after %s: %v", time.Since(begin), err)
		}
	})
}
