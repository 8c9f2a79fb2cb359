package access

import (
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"

	"rmqbench/profiles"
	"rmqbench/refbroker/remoting"
	"rmqbench/workloads/driver"
)

func TestExplainAuthError(t *testing.T) {
	t.Parallel()

	plain := &profiles.Access{}
	encrypted := &profiles.Access{TLS: true}
	for _, tt := range []struct {
		err    error
		access *profiles.Access
		want   string
	}{
		{driver.ErrForbidden, plain, "docs/reference/security.md lists the permissions"},
		{remoting.ErrClosed, plain, "if it requires TLS, add --set tls=true"},
		{fmt.Errorf("%w: %w", remoting.ErrConnect, io.EOF), encrypted, "omit tls=true"},
		{x509.UnknownAuthorityError{}, encrypted, "no authority in tlsCA"},
		{remoting.ErrClosed, encrypted, "connection closed"},
		{errors.New("x"), plain, "x"},
	} {
		if got := Explain(tt.err, &profiles.Profile{Access: *tt.access}); !errors.Is(got, tt.err) ||
			!strings.Contains(got.Error(), tt.want) {
			t.Errorf("%v: %v", tt.err, got)
		}
	}
}
