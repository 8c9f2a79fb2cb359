package conf

import "testing"

// TestMisspelledSecrets: a password stays hidden if its key is not one that the node knows.
func TestMisspelledSecrets(t *testing.T) {
	t.Parallel()
	got := formatPublic(map[string]string{
		"initAuthenticationUsr": `{"username":"a","password":"x"}`, "innerClientCredentials": `{"accessKey":"a","secretKey":"x"}`,
		"secretKey": "x", "tls.server.keypassword": "x", "storePathRootDir": "/srv/password-service",
	})
	if want := "storePathRootDir=/srv/password-service\n"; got != want {
		t.Errorf("%q, want %q", got, want)
	}
}
