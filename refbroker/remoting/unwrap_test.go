package remoting

import (
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"testing/synctest"
)

// A client that begins another protocol and then is silent does not block the server.
func TestUnwrapDeadline(t *testing.T) {
	t.Parallel()

	synctest.Test(t, func(t *testing.T) {
		ours, theirs := net.Pipe()
		defer ours.Close()
		defer theirs.Close()

		go io.WriteString(theirs, "PRI * ")
		nc, err := Unwrap(ours, TLSPermissive, nil)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := io.ReadFull(nc, make([]byte, 24)); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("%v, want %v", err, os.ErrDeadlineExceeded)
		}
	})
}
