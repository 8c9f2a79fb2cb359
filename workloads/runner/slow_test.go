//go:build e2e

package runner

import (
	"net/http/httptest"
	"strings"
	"testing"
)

func TestPeerAtWrongPort(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(nil)
	defer server.Close()
	address := server.Listener.Addr().String()
	job, err := Prepare(Options{Workload: "quick", Profile: "artemis-external", Set: []string{"endpoint=" + address}, Out: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := job.Run(t.Context(), nil); err == nil || !strings.Contains(err.Error(), address+" accepts connections") {
		t.Errorf("got %v", err)
	}
}
