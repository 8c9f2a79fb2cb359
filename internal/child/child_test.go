package child

import (
	"slices"
	"testing"
)

func TestSecretsAreWithheld(t *testing.T) {
	for _, tt := range []struct {
		name              string
		plain, withLogins bool // whether the child gets the variable
	}{
		{"RMQBENCH_SECRET_KEY", false, false},
		{"RMQBENCH_SECRET_KEY_0", false, false},
		{"RMQBENCH_TOKEN", false, false},
		{"AWS_SECRET_ACCESS_KEY", false, true},
		{"GITHUB_TOKEN", false, true},
		{"PASSWORD", false, true},
		{"RMQBENCH_CALIBRATION", true, true},
		{"JAVA_TOOL_OPTIONS", true, true},
		{"PWD", true, true},
	} {
		t.Setenv(tt.name, "x")
		plain := slices.Contains(Command(t.Context(), "p").Environ(), tt.name+"=x")
		withLogins := slices.Contains(CommandWithLogins(t.Context(), "p").Environ(), tt.name+"=x")
		if plain != tt.plain || withLogins != tt.withLogins {
			t.Errorf("got %t and %t, want %+v", plain, withLogins, tt)
		}
	}
}
