package usage

import (
	"errors"
	"testing"
)

func TestWithoutFlags(t *testing.T) {
	t.Parallel()

	for text, want := range map[string]string{
		"add --set tls=true --set tlsKey=FILE":            "add the setting tls=true the setting tlsKey=FILE",
		"--set namesrv=h:1: no":                           "the setting namesrv=h:1: no",
		"add --namesrv HOST:PORT, or --endpoint h:1":      "add the setting namesrv=HOST:PORT, or the setting endpoint=h:1",
		"a cluster with --namesrv, or use --on local":     "a cluster with the setting namesrv, or use a local Fleet",
		"in the environment variable RMQBENCH_SECRET_KEY": "in Options.Credentials.SecretKey",
		"kubectl --context=a get":                         "kubectl --context=a get",
		"run without them (--set 'broker={}')":            "run without them (the setting 'broker={}')",
		"kubectl --output json: /tmp/--out/a--set failed": "kubectl --output json: /tmp/--out/a--set failed",
	} {
		if err := WithoutFlags(Wrap(errors.New(text))); err.Error() != want || !errors.Is(err, Err) {
			t.Errorf("got %q, want the usage error %q", err, want)
		}
	}
}
