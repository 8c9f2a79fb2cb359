package fleet

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"rmqbench/workloads/internal/build"
	"rmqbench/workloads/internal/rpc"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func writeFile(t *testing.T, dir, name, text string) string {
	t.Helper()
	path := filepath.Join(dir, name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// awaitFleet starts to await n generators with the token "secret", and returns the address and the result.
func awaitFleet(t *testing.T, n int) (*Fleet, string, <-chan error) {
	t.Helper()

	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	fleet := New(n, false)
	done := make(chan error, 1)
	t.Cleanup(fleet.Close)
	go func() { done <- fleet.Await(t.Context(), listener, "secret", nil) }()
	return fleet, listener.Addr().String(), done
}

func TestFleetAdmitsOnlyItsToken(t *testing.T) {
	t.Parallel()

	fleet, address, awaited := awaitFleet(t, 1)
	if err := ServeGenerator(t.Context(), GeneratorOptions{Coordinator: address, Token: "guess"}); err == nil {
		t.Fatal("a generator with another token was admitted")
	}

	served := make(chan error)
	go func() { served <- ServeGenerator(t.Context(), GeneratorOptions{Coordinator: address, Token: "secret"}) }()
	if err := errors.Join(<-awaited, fleet.Err()); err != nil {
		t.Fatal(err)
	}

	fleet.Close()
	if err := <-served; err != nil || fleet.Err() == nil {
		t.Errorf("after the end the generator says %v, and the fleet %v", err, fleet.Err())
	}
}

func TestFleetRejectsGenerators(t *testing.T) {
	t.Parallel()

	own := build.Identify()
	older := build.Identify()
	older.Version = "v0.0.1"
	older.Commit = "abc"

	for want, hellos := range map[string][]hello{
		"generator 0 (pod) is rmqbench v0.0.1":  {{0, "pod", older}},
		"generator 2 (pod) was not expected":    {{2, "pod", own}},
		"generator 1 (second) was not expected": {{1, "first", own}, {1, "second", own}},
	} {
		_, address, awaited := awaitFleet(t, 2)
		config, err := newTLSConfig("secret")
		if err != nil {
			t.Fatal(err)
		}

		for _, h := range hellos {
			stream, err := tls.Dial("tcp", address, config)
			if err != nil {
				t.Fatal(err)
			}
			conn := rpc.New(stream)
			t.Cleanup(conn.Close)
			_, _ = helloMethod.Call(t.Context(), conn, h) // it is the coordinator that reports the error
		}

		if err := <-awaited; err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestLocalGeneratorThatExits(t *testing.T) {
	t.Parallel()
	fleet := New(2, false)
	defer fleet.Close()
	if err := fleet.StartLocal(t.Context(), []string{"sh", "-c", "exit 3"}); err == nil ||
		!strings.Contains(err.Error(), "exit status 3") {
		t.Errorf("got %v", err)
	}
}

// A generator that has left while others were awaited is replaced by the next one.
func TestGeneratorJoinsAgain(t *testing.T) {
	t.Parallel()

	listener := must(net.Listen("tcp", "127.0.0.1:0"))
	joined := make(chan int)
	fleet := New(2, true)
	onJoin := func(index int, _ string) { joined <- index }
	defer fleet.Close()

	awaited := make(chan error)
	go func() { awaited <- fleet.Await(t.Context(), listener, "secret", onJoin) }()

	join := func(ctx context.Context) int {
		go func() {
			_ = ServeGenerator(ctx, GeneratorOptions{Coordinator: listener.Addr().String(), Token: "secret", Index: AnyIndex})
		}()
		return <-joined
	}

	ctx, leave := context.WithCancel(t.Context())
	first := join(ctx)
	leave()
	<-fleet.generators[first].Conn.Context().Done()
	if again, second := join(t.Context()), join(t.Context()); first != 0 || again != 0 || second != 1 {
		t.Fatalf("the generators got the indexes %d, %d and %d", first, again, second)
	}
	if err := errors.Join(<-awaited, fleet.Err()); err != nil {
		t.Error(err)
	}
}
